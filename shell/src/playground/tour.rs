//! The playground's welcome tour: five lines that create a conflict and resolve it.

use std::net::Ipv4Addr;

use crate::common::host::ADMIN_PORT;

/// Returns the five lines, ready to paste.
fn lines(nodes: usize) -> [String; 5] {
    let copies = nodes.min(3);
    [
        format!(
            "CREATE KEYSPACE tour WITH replication = \
             {{'class': 'SimpleStrategy', 'replication_factor': {copies}}};"
        ),
        "CREATE TABLE tour.cart (id int PRIMARY KEY, items set<text>) \
         WITH conflict = 'siblings';"
            .to_owned(),
        "CAUSAL OFF; INSERT INTO tour.cart (id, items) VALUES (1, {'milk'}); \
         INSERT INTO tour.cart (id, items) VALUES (1, {'bread'}); CAUSAL ON;"
            .to_owned(),
        "SELECT * FROM tour.cart WHERE id = 1;".to_owned(),
        "INSERT INTO tour.cart (id, items) VALUES (1, {'bread', 'milk'});".to_owned(),
    ]
}

/// Returns the text shown before the first prompt.
pub(super) fn banner(nodes: usize, first: Ipv4Addr) -> String {
    format!(
        "\n{nodes} real node{plural}. To create a conflict between two writes and resolve it, \
         paste these lines:\n\n  {tour}\n\nThe fourth line shows both carts, and the fifth \
         resolves them.\n\\node lists the nodes, \\node kill 1 crashes one, and \\node cut 1 cuts \
         it off; see HELP \\node.\ndocs/tutorial.md shows quorums, partitions and repair in ten \
         minutes.\nhttp://{first}:{ADMIN_PORT} shows the cluster in a browser.\nLeaving the shell \
         stops the nodes; their data is kept.\n",
        plural = if nodes == 1 { "" } else { "s" },
        tour = lines(nodes).join("\n  "),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::input::Pending;

    #[test]
    fn the_tour_is_made_of_statements_and_commands() {
        let mut pending = Pending::default();
        let items: Vec<_> = lines(3).iter().flat_map(|line| pending.push(line).unwrap()).collect();
        assert_eq!(items.len(), 8);
        assert_eq!(items[5], "CAUSAL ON", "the tour restores the default");
        assert!(pending.is_empty());
        for item in items {
            match Command::parse(&item) {
                Some(command) => assert!(command.is_ok(), "{item}"),
                None => assert!(sql::parse(&item).is_ok(), "{item}"),
            }
        }
    }

    #[test]
    fn a_small_playground_keeps_as_many_copies_as_it_has_nodes() {
        assert!(lines(2)[0].contains("'replication_factor': 2}"));
        assert!(lines(9)[0].contains("'replication_factor': 3}"));
    }
}
