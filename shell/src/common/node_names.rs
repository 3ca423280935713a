//! Puts the names of nodes beside their addresses, as in `north1 (172.18.0.2)`.

use std::net::{IpAddr, SocketAddr};

use driver::Row;
use types::Value;

use crate::common::print::{Cell, Page, text_of};

/// The internode address and the name of each node. A name may be empty.
#[derive(Debug, Default)]
pub struct NodeNames(Vec<(SocketAddr, String)>);

impl NodeNames {
    /// Reads the rows of `system_views.nodes`, or those of `system_views.replicas`.
    pub(crate) fn of(nodes: &[Row]) -> Self {
        let entry = |row: &Row| {
            let address = internode_address(row).or_else(|| parse(&text_of(row, "node")))?;
            Some((address, text_of(row, "name")))
        };
        Self(nodes.iter().filter_map(entry).collect())
    }

    /// Adds a name to each word of `text` that is the address of a named node.
    pub(crate) fn label(&self, text: &str) -> String {
        let label_word = |word: &str| {
            let address = word.trim_end_matches([' ', ',', ';', ':', '.']);
            match self.name(address) {
                Some(name) => format!("{name} ({address}){}", &word[address.len()..]),
                None => word.to_owned(),
            }
        };
        text.split_inclusive(' ').map(label_word).collect()
    }

    /// Labels the values of a page's columns `node` and `address`.
    pub(crate) fn label_columns(&self, page: &mut Page) {
        let cells = page.lines.iter_mut().flat_map(|it| it.cells.iter_mut().zip(&page.columns));
        for (cell, column) in cells {
            if let (Cell::Value(value), "node" | "address") = (cell, column.name.as_str()) {
                *value = Value::Text(self.label(&value.plain().to_string()));
            }
        }
    }

    /// The port matters only among nodes that share an IP address.
    fn name(&self, address: &str) -> Option<&str> {
        let address = parse(address)?;
        let mut nodes: Vec<_> = self.0.iter().filter(|(it, _)| it.ip() == address.ip()).collect();
        if nodes.len() > 1 {
            nodes.retain(|(it, _)| *it == address);
        }
        nodes.first().map(|(_, name)| name.as_str()).filter(|name| !name.is_empty())
    }
}

/// Reads the columns `address` and `port` of a system view.
pub(crate) fn internode_address(row: &Row) -> Option<SocketAddr> {
    let ip = text_of(row, "address").parse().ok()?;
    Some(SocketAddr::new(ip, text_of(row, "port").parse().ok()?))
}

/// Parses an address. A missing port becomes 0.
fn parse(address: &str) -> Option<SocketAddr> {
    address.parse().or_else(|_| address.parse().map(|ip: IpAddr| (ip, 0).into())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_unambiguous_addresses_of_named_nodes_are_labeled() {
        let nodes = [("1.1.1.1:7", "a"), ("2.2.2.2:7", ""), ("[::1]:7", "b"), ("[::1]:8", "c")];
        let names = NodeNames(nodes.map(|(at, name)| (parse(at).unwrap(), name.into())).into());
        let labeled = names.label("1.1.1.1, 1.1.1.1:9: [::1]:8");
        assert_eq!(labeled, "a (1.1.1.1), a (1.1.1.1:9): c ([::1]:8)");
        let others = "1.1.1.11 '1.1.1.1' 2.2.2.2 ::1";
        assert_eq!(names.label(others), others);
    }
}
