//! Which nodes have built a materialized view: `system.built_views` and
//! `system_distributed.view_build_status`.

use ring::HostId;
use types::Value;

use super::gathered::NodeRows;
use super::indexes::{IndexStats, in_key_order};
use super::table::{NodeTable, Record, Rows, SystemTable, clustering, partition, regular, text};

pub(super) const SYSTEM: &[SystemTable] = &[SystemTable {
    keyspace: "system",
    name: "built_views",
    comment: "the materialized views that this node has built",
    columns: &[
        partition("keyspace_name", "text"),
        clustering("view_name", "text"),
        regular("status_replicated", "boolean"),
    ],
    rows: Rows::Node(NodeTable::BuiltViews),
}];

pub(super) const DISTRIBUTED: &[SystemTable] = &[SystemTable {
    keyspace: "system_distributed",
    name: "view_build_status",
    comment: "the build status of each materialized view on each node",
    columns: &[
        partition("keyspace_name", "text"),
        partition("view_name", "text"),
        clustering("host_id", "uuid"),
        regular("status", "text"),
    ],
    rows: Rows::Node(NodeTable::ViewBuildStatus),
}];

/// A row of `system.built_views` for each view whose build has finished.
pub fn built_views(stats: &[IndexStats]) -> Vec<Record> {
    let record = |view: &IndexStats| {
        vec![
            ("keyspace_name", text(&view.keyspace)),
            ("view_name", text(&view.index)),
            ("status_replicated", Value::Boolean(true)),
        ]
    };
    in_key_order(stats).filter(|it| it.column.is_none() && !it.is_building).map(record).collect()
}

/// A row of `view_build_status` for each view in each node's rows of `system_views.indexes`.
pub fn view_build_status(nodes: &[(HostId, NodeRows)]) -> Vec<Record> {
    let mut builds = Vec::new();
    for (host, NodeRows { columns, rows, .. }) in nodes {
        for row in rows {
            let cell = |name: &str| row.get(columns.iter().position(|it| it == name)?)?.as_deref();
            if let [Some(keyspace), Some(view), None, Some(is_building)] =
                ["keyspace_name", "index_name", "column_name", "is_building"].map(cell)
            {
                builds.push((keyspace, view, *host, matches!(is_building, [0])));
            }
        }
    }
    builds.sort_unstable();
    let record = |(keyspace, view, host, is_built): (&[u8], &[u8], HostId, bool)| {
        vec![
            ("keyspace_name", text(String::from_utf8_lossy(keyspace))),
            ("view_name", text(String::from_utf8_lossy(view))),
            ("host_id", Value::Uuid(host.0)),
            ("status", text(if is_built { "SUCCESS" } else { "STARTED" })),
        ]
    };
    builds.into_iter().map(record).collect()
}
