//! The `system_views.cluster_*` tables: the rows of a per-node view from all members.
//!
//! Such a table has the columns of its per-node view, and `node` as its last clustering column. So
//! GROUP BY on the view's own key aggregates over the nodes.
//!
//! To add one, add a line to [`TABLES`]. The server needs no change.

use std::net::SocketAddr;

use super::table::{Cells, NodeTable, Part, Rows, SystemColumn, SystemTable, clustering};
use super::{activity, change_logs, indexes, locks, views};

/// Defines the cluster-wide table of a per-node view.
macro_rules! of_all_nodes {
    ($view:literal, $comment:literal) => {
        SystemTable {
            keyspace: "system_views",
            name: concat!("cluster_", $view),
            comment: $comment,
            columns: &const { with_node::<{ columns_of($view).len() + 1 }>(columns_of($view)) },
            rows: Rows::Node(NodeTable::Cluster($view)),
        }
    };
}

pub(super) const TABLES: &[SystemTable] = &[
    of_all_nodes!("change_logs", "the size and the oldest entry of each change log on each node"),
    of_all_nodes!("clients", "the CQL connections of each node"),
    of_all_nodes!("conflicts", "rows that have siblings or hidden values, by replica"),
    of_all_nodes!("disk_usage", "approximate disk usage of each table on each node"),
    of_all_nodes!("hints", "hints that each node stores, by target node"),
    of_all_nodes!("indexes", "the build progress and size of each secondary index on each node"),
    of_all_nodes!("locks", "the locks and decisions of transactions, by replica"),
    of_all_nodes!("memory", "the parts of each node's memory budget"),
    of_all_nodes!("repair", "when each node last repaired its rows with each other replica"),
    of_all_nodes!("requests", "client requests on each node: totals, rates for the last minute"),
    of_all_nodes!("statements", "the statements that have been running for at least 200 ms"),
];

/// Where the per-node views are defined.
const SOURCES: &[&[SystemTable]] =
    &[views::TABLES, activity::TABLES, change_logs::TABLES, indexes::VIEWS, locks::TABLES];

/// The internode address of the node that a row comes from.
const NODE: SystemColumn = clustering("node", "text");

/// One node's rows of a per-node view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRows {
    /// The node's internode address.
    pub node: SocketAddr,
    /// The column names. A node of another release may have other columns.
    pub columns: Vec<String>,
    /// The serialized values of each row, one per column.
    pub rows: Vec<Vec<Option<Vec<u8>>>>,
}

/// Whether a per-node view has a cluster-wide table.
pub fn is_gathered(view: &str) -> bool {
    TABLES.iter().any(|it| matches!(it.rows, Rows::Node(NodeTable::Cluster(of)) if of == view))
}

/// Combines the rows of all nodes into rows of `table`. Rows with the same key are adjacent, and
/// are ordered by node. A column that a node lacks is null.
pub(super) fn combine(table: &SystemTable, mut nodes: Vec<NodeRows>) -> Vec<Cells> {
    nodes.sort_by_key(|it| it.node);
    let mut combined: Vec<Cells> = Vec::new();
    for NodeRows { node, columns, rows } in nodes {
        let place = |column: &SystemColumn| columns.iter().position(|name| name == column.name);
        let places: Vec<_> = table.columns.iter().map(place).collect();
        let node = node.to_string().into_bytes();
        for mut row in rows {
            let cell = |(column, place): (&SystemColumn, &Option<usize>)| {
                if column.name == NODE.name {
                    return Some(node.clone());
                }
                row.get_mut((*place)?)?.take()
            };
            combined.push(table.columns.iter().zip(&places).map(cell).collect());
        }
    }
    let key_len = table.columns.iter().take_while(|column| column.name != NODE.name).count();
    combined.sort_by(|one, other| one[..key_len].cmp(&other[..key_len]));
    combined
}

/// Inserts [`NODE`] behind the key columns, which come first. `N` is the new number of columns.
const fn with_node<const N: usize>(columns: &[SystemColumn]) -> [SystemColumn; N] {
    let (mut all, mut at) = ([NODE; N], 0);
    while at < columns.len() {
        let is_key = !matches!(columns[at].part, Part::Regular);
        all[if is_key { at } else { at + 1 }] = columns[at];
        at += 1;
    }
    all
}

/// Looks up the columns of a per-node view at compile time.
const fn columns_of(view: &str) -> &'static [SystemColumn] {
    let mut group = 0;
    while group < SOURCES.len() {
        let mut at = 0;
        while at < SOURCES[group].len() {
            let table = &SOURCES[group][at];
            if table.name.as_bytes().eq_ignore_ascii_case(view.as_bytes()) {
                return table.columns;
            }
            at += 1;
        }
        group += 1;
    }
    panic!("the view is not in SOURCES")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Plan;
    use crate::fixture::{Fixture, shown};

    fn disk_usage(node: &str, columns: &[&str], rows: &[&[&[u8]]]) -> NodeRows {
        let row = |row: &&[&[u8]]| row.iter().map(|cell| Some(cell.to_vec())).collect();
        NodeRows {
            node: node.parse().unwrap(),
            columns: columns.iter().map(|name| (*name).to_owned()).collect(),
            rows: rows.iter().map(row).collect(),
        }
    }

    fn select(text: &str) -> Vec<String> {
        let [two, five] = [2, 5].map(i64::to_be_bytes);
        let nodes = vec![
            disk_usage(
                "10.0.0.10:7000",
                &["keyspace_name", "table_name", "mebibytes"],
                &[&[b"k", b"b", &two], &[b"k", b"a", &two]],
            ),
            // Other releases have more or fewer columns, in another order.
            disk_usage(
                "10.0.0.9:7000",
                &["mebibytes", "new", "table_name", "keyspace_name"],
                &[&[&five, b"?", b"a", b"k"]],
            ),
            disk_usage("10.0.0.11:7000", &["keyspace_name", "table_name"], &[&[b"k", b"b"]]),
        ];
        let Ok(Plan::Node(query)) = Fixture::new().plan(text) else { panic!("{text}") };
        let rows = query.answer_of_nodes(nodes).unwrap();
        shown(&rows.columns, |out| rows.write(out)).texts()
    }

    #[test]
    fn the_rows_of_all_nodes_are_matched_by_column_name_and_sorted_by_key() {
        let expected = [
            "k | a | 10.0.0.9:7000 | 5",
            "k | a | 10.0.0.10:7000 | 2",
            "k | b | 10.0.0.10:7000 | 2",
            "k | b | 10.0.0.11:7000 | null",
        ];
        assert_eq!(select("SELECT * FROM system_views.cluster_disk_usage"), expected);
    }

    #[test]
    fn grouping_by_the_key_of_the_view_aggregates_over_the_nodes() {
        let text = "SELECT table_name, sum(mebibytes) FROM system_views.cluster_disk_usage \
                    GROUP BY keyspace_name, table_name";
        assert_eq!(select(text), ["a | 7", "b | 2"]);
    }
}
