//! SHOW EVENTS, SHOW HINTS, SHOW INDEXES and SHOW REPAIR, which cover all nodes.
//!
//! A role that may read only the per-node view gets that of the connected node, with a warning.

use driver::{ExecuteError, Request, Row, ServerErrorKind};
use serde_json::{Map, Value as Json};
use types::Value;

use super::statement::{Showing, report_metadata};
use super::{Shell, ShellError};
use crate::common::print::Format;
use crate::common::repair_pairs::{Pair, layout};
use crate::common::screen::note;

/// The pending hints for each target, summed over the nodes that store them.
const CLUSTER_HINTS: &str = "SELECT address, port, state, sum(pending) AS pending, \
    sum(delivered) AS delivered, max(is_stuck) AS is_stuck, max(seconds_left) AS seconds_left \
    FROM system_views.cluster_hints GROUP BY host_id";
const NODE_HINTS: &str = "SELECT address, port, state, pending, delivered, is_stuck, seconds_left \
    FROM system_views.hints";
const INDEX_COLUMNS: &str = "keyspace_name, index_name, is_building, progress, entry_count";
/// The columns of SHOW REPAIR if it covers only the connected node.
const REPAIR_COLUMNS: &str = "keyspace_name, table_name, address, port, partitions, complete, \
    oldest_seconds, differences, failure";
const EVENTS: &str = "SELECT time, subject, description, seen_by FROM system_views.events";
const PAIRS: &str = "SELECT * FROM system_views.repair_pairs";

impl Shell {
    /// Executes SHOW EVENTS, for one kind or for all.
    pub(super) async fn show_events(&mut self, kind: Option<String>) -> Result<(), ShellError> {
        let clause =
            kind.map(|it| format!(" WHERE kind = {}", Value::Text(it))).unwrap_or_default();
        self.statement(&format!("{EVENTS}{clause}")).await
    }

    /// Executes SHOW HINTS.
    pub(super) async fn show_hints(&mut self) -> Result<(), ShellError> {
        self.last = Some("SHOW HINTS".to_owned());
        let shown = self.statement_as(CLUSTER_HINTS, Showing::Nodes).await;
        self.or_of_node(shown, NODE_HINTS).await
    }

    /// Executes SHOW INDEXES.
    pub(super) async fn show_indexes(&mut self) -> Result<(), ShellError> {
        let select = format!("SELECT node, {INDEX_COLUMNS} FROM system_views.cluster_indexes");
        self.last = Some("SHOW INDEXES".to_owned());
        let shown = self.statement_as(&select, Showing::Nodes).await;
        self.or_of_node(shown, &format!("SELECT {INDEX_COLUMNS} FROM system_views.indexes")).await
    }

    /// Executes SHOW REPAIR, for the table with this name or for all.
    pub(super) async fn show_repair(&mut self, table: Option<&str>) -> Result<(), ShellError> {
        let clause = match table {
            Some(table) => self.table_clause(table).await?,
            None => String::new(),
        };
        let of_node = format!("SELECT {REPAIR_COLUMNS} FROM system_views.repair{clause}");
        let shown = if self.output.is_watched() && self.format == Format::Table {
            let shown = self.show_pairs(&format!("{PAIRS}{clause}")).await;
            self.last = Some(table.map_or("SHOW REPAIR".into(), |it| format!("SHOW REPAIR {it}")));
            shown
        } else {
            self.statement(&format!("{PAIRS}{clause}")).await
        };
        self.or_of_node(shown, &of_node).await
    }

    async fn show_pairs(&mut self, select: &str) -> Result<(), ShellError> {
        let answer = self.session.execute(Request::from(select).idempotent()).await?;
        report_metadata(&answer, &mut self.home);
        let pairs: Result<Vec<Pair>, _> = answer.rows.iter().map(pair).collect();
        let text = layout(&pairs.map_err(std::io::Error::from)?, &self.node_names().await);
        Ok(self.output.data(&text)?)
    }

    /// Runs `select` on a per-node view if the role may not read the cluster-wide view.
    pub(super) async fn or_of_node(
        &mut self,
        shown: Result<(), ShellError>,
        select: &str,
    ) -> Result<(), ShellError> {
        let Err(ShellError::Execute(ExecuteError::Server(error))) = &shown else { return shown };
        if error.kind != ServerErrorKind::Unauthorized {
            return shown;
        }
        self.statement(select).await?;
        note(&format!("warning: The result covers only the connected node: {}", error.message));
        Ok(())
    }

    /// Returns the WHERE clause that selects a view's rows about the table with this name.
    pub(super) async fn table_clause(&mut self, named: &str) -> Result<String, ShellError> {
        let unknown = || ShellError::NothingFits { kind: "table" };
        // Parse the name using the grammar of TRUNCATE, which takes only a table.
        let Ok(sql::Statement::Truncate(table)) = sql::parse(&format!("TRUNCATE {named}")) else {
            return Err(unknown());
        };
        let keyspace = table.keyspace.map(|name| name.text).or_else(|| self.session.keyspace());
        let (keyspace, table) = (keyspace.ok_or(ShellError::NoKeyspace)?, table.name.text);
        if self.session.table_key(&keyspace, &table).is_none() {
            self.session.refresh().await?;
            self.session.table_key(&keyspace, &table).ok_or_else(unknown)?;
        }
        let [keyspace, table] = [keyspace, table].map(Value::Text);
        Ok(format!(" WHERE keyspace_name = {keyspace} AND table_name = {table}"))
    }
}

/// Reads a row in the form that the admin port sends.
fn pair(row: &Row) -> serde_json::Result<Pair> {
    let cells = row.columns().iter().enumerate().map(|(place, column)| {
        let value = row.value(place).ok().flatten();
        (column.name.clone(), value.as_ref().map_or(Json::Null, Value::to_json))
    });
    serde_json::from_value(Json::Object(cells.collect::<Map<_, _>>()))
}
