//! SHOW RING: the owners of the ring partitions, in full or summarized by node.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use driver::{Request, Row};
use types::Value;

use super::statement::report_metadata;
use super::{Shell, ShellError};
use crate::common::print::{Format, Table, percentage};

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
        Ok(self.output.data(&summary(&shares(&answer.rows)))?)
    }

    /// Prints a row for each ring partition.
    pub(super) async fn show_whole_ring(&mut self) -> Result<(), ShellError> {
        self.statement(RING).await
    }
}

fn shares(rows: &[Row]) -> BTreeMap<SocketAddr, Share> {
    let mut shares: BTreeMap<SocketAddr, Share> = BTreeMap::new();
    for row in rows {
        let value = |column| row.find(column).ok().flatten();
        let text = |column| value(column).map(|it| it.plain().to_string()).unwrap_or_default();
        if let (Ok(ip), Ok(port)) = (text("address").parse(), text("port").parse()) {
            let share = shares.entry(SocketAddr::new(ip, port)).or_default();
            (share.datacenter, share.rack) = (text("data_center"), text("rack"));
            share.state = text("state");
            share.owned += 1;
        }
        if let Some(Value::Set(targets)) = value("moves_to") {
            for target in targets.iter().filter_map(|it| it.plain().to_string().parse().ok()) {
                shares.entry(target).or_default().incoming += 1;
            }
        }
    }
    shares
}

fn summary(shares: &BTreeMap<SocketAddr, Share>) -> String {
    let mut table =
        Table::new(["node", "data_center", "rack", "state", "partitions", "owns", "incoming"]);
    for (node, share) in shares {
        let near = shares.values().filter(|other| other.datacenter == share.datacenter);
        table.line([
            node.to_string().as_str(),
            &share.datacenter,
            &share.rack,
            // A node that owns nothing yet appears only as the target of moves.
            if share.owned == 0 { "joining" } else { share.state.as_str() },
            &share.owned.to_string(),
            &percentage(share.owned, near.map(|other| other.owned).sum()),
            &share.incoming.to_string(),
        ]);
    }
    (4..7).for_each(|column| table.align_right(column));
    format!("{}(SHOW RING ALL lists every ring partition)\n", table.text())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use driver::Column;
    use types::CqlType;

    use super::*;

    fn partition(owner: &str, moves_to: &[&str]) -> Row {
        let text = |text: &str| Value::Text(text.to_owned());
        let targets = Value::Set(moves_to.iter().copied().map(text).collect());
        let cells = [
            ("address", CqlType::Inet, Value::Inet(owner.parse().unwrap())),
            ("port", CqlType::Int, Value::Int(7000)),
            ("data_center", CqlType::Text, text("dc")),
            ("rack", CqlType::Text, text("r")),
            ("state", CqlType::Text, text("up")),
            ("moves_to", CqlType::Set(CqlType::Text.into()), targets),
        ];
        let columns: Arc<[Column]> = cells
            .iter()
            .map(|(name, kind, _)| Column { name: (*name).to_owned(), kind: Some(kind.clone()) })
            .collect();
        let values = cells.iter().map(|(_, kind, value)| Some(value.encode(kind).unwrap().into()));
        Row::new(columns, values.collect())
    }

    #[test]
    fn the_summary_counts_owned_and_incoming_partitions() {
        let rows = [
            partition("10.0.0.2", &["10.0.0.10:7000"]),
            partition("10.0.0.1", &[]),
            partition("10.0.0.2", &["10.0.0.10:7000", "10.0.0.1:7000"]),
        ];
        let text = summary(&shares(&rows));
        let expected = [
            " 10.0.0.1:7000  | dc          | r    | up      |          1 | 33.3% |        1",
            " 10.0.0.2:7000  | dc          | r    | up      |          2 | 66.7% |        0",
            " 10.0.0.10:7000 |             |      | joining |          0 |  0.0% |        2",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>()[2..5], expected);
    }
}
