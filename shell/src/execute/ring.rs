//! SHOW RING: the owners of the ring partitions, in full or summarized by node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use driver::{Request, Row};
use types::Value;

use super::statement::report_metadata;
use super::{Shell, ShellError};
use crate::common::node_names::{NodeNames, internode_address};
use crate::common::print::{Format, Table, harmless_lines, percentage, text_of};

/// The owner of each ring partition, and the nodes that it is moving to.
const RING: &str = "SELECT partition, end_token, address, port, data_center, rack, state, moves_to \
                    FROM system_views.ring";

/// One node's part of the ring.
#[derive(Debug, Default)]
struct Share {
    datacenter: String,
    rack: String,
    state: String,
    /// The number of ring partitions that the node owns.
    owned: usize,
    /// The number of ring partitions that are being streamed to it.
    incoming: usize,
    /// The part of all rows that it stores.
    data: Option<f64>,
    rack_warning: Option<String>,
}

impl Shell {
    /// Prints a line for each node on a terminal. Scripts get a row for each ring partition.
    pub(super) async fn show_ring(&mut self) -> Result<(), ShellError> {
        if !self.output.is_watched() || self.format != Format::Table {
            return self.show_whole_ring().await;
        }
        self.last = Some("SHOW RING".to_owned());
        let answer = self.session.execute(Request::from(RING).idempotent()).await?;
        report_metadata(&answer, &mut self.home);
        let mut shares = shares(&answer.rows);
        // A role may be allowed to read only the ring. The shares of the data are then unknown.
        let nodes = self.nodes().await;
        add_data(&mut shares, &nodes);
        Ok(self.output.data(&summary(&shares, &NodeNames::of(&nodes)))?)
    }

    /// Prints a row for each ring partition.
    pub(super) async fn show_whole_ring(&mut self) -> Result<(), ShellError> {
        self.statement(RING).await
    }
}

fn shares(rows: &[Row]) -> BTreeMap<SocketAddr, Share> {
    let mut shares: BTreeMap<SocketAddr, Share> = BTreeMap::new();
    for row in rows {
        if let Some(address) = internode_address(row) {
            let share = shares.entry(address).or_default();
            share.datacenter = text_of(row, "data_center");
            share.rack = text_of(row, "rack");
            share.state = text_of(row, "state");
            share.owned += 1;
        }
        if let Ok(Some(Value::Set(targets))) = row.find("moves_to") {
            for target in targets.iter().filter_map(|it| it.plain().to_string().parse().ok()) {
                shares.entry(target).or_default().incoming += 1;
            }
        }
    }
    shares
}

fn add_data(shares: &mut BTreeMap<SocketAddr, Share>, nodes: &[Row]) {
    for row in nodes {
        if let Some(share) = internode_address(row).and_then(|address| shares.get_mut(&address)) {
            share.data = text_of(row, "data_share").parse().ok();
            share.rack_warning = Some(text_of(row, "rack_warning")).filter(|it| !it.is_empty());
        }
    }
}

fn summary(shares: &BTreeMap<SocketAddr, Share>, names: &NodeNames) -> String {
    let columns =
        ["node", "data_center", "rack", "state", "partitions", "owns", "incoming", "data"];
    let mut table = Table::new(columns);
    for (node, share) in shares {
        let near = shares.values().filter(|other| other.datacenter == share.datacenter);
        table.line([
            names.label(&node.to_string()).as_str(),
            &share.datacenter,
            &share.rack,
            // A node that owns nothing yet appears only as the target of moves.
            if share.owned == 0 { "joining" } else { share.state.as_str() },
            &share.owned.to_string(),
            &percentage(share.owned, near.map(|other| other.owned).sum()),
            &share.incoming.to_string(),
            &share.data.map_or_else(|| "-".to_owned(), |part| format!("{:.1}%", 100.0 * part)),
        ]);
    }
    (4..8).for_each(|column| table.align_right(column));
    let warnings = shares.values().filter_map(|share| share.rack_warning.as_ref());
    let warnings: BTreeSet<String> = warnings.map(|it| format!("warning: {it}\n")).collect();
    let warnings: String = warnings.into_iter().collect();
    format!(
        "{}{}(SHOW RING ALL lists every ring partition)\n",
        table.text(),
        harmless_lines(&warnings)
    )
}

#[cfg(test)]
mod tests {
    use types::CqlType;

    use super::*;
    use crate::common::print::row_of;

    fn partition(owner: &str, moves_to: &[&str]) -> Row {
        let text = |text: &str| Value::Text(text.to_owned());
        let targets = Value::Set(moves_to.iter().copied().map(text).collect());
        row_of(&[
            ("address", CqlType::Inet, Value::Inet(owner.parse().unwrap())),
            ("port", CqlType::Int, Value::Int(7000)),
            ("data_center", CqlType::Text, text("dc")),
            ("rack", CqlType::Text, text("r")),
            ("state", CqlType::Text, text("up")),
            ("moves_to", CqlType::Set(CqlType::Text.into()), targets),
        ])
    }

    #[test]
    fn the_summary_counts_owned_and_incoming_partitions() {
        let rows = [
            partition("10.0.0.2", &["10.0.0.10:7000"]),
            partition("10.0.0.1", &[]),
            partition("10.0.0.2", &["10.0.0.10:7000", "10.0.0.1:7000"]),
        ];
        let text = summary(&shares(&rows), &NodeNames::default());
        let expected = [
            " 10.0.0.1:7000  | dc          | r    | up      |          1 | 33.3% |        1 |    -",
            " 10.0.0.2:7000  | dc          | r    | up      |          2 | 66.7% |        0 |    -",
            " 10.0.0.10:7000 |             |      | joining |          0 |  0.0% |        2 |    -",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>()[2..5], expected);
    }
}
