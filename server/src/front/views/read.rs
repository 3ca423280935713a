//! Reads a `system_views` table without a CQL client: for the admin port and for other nodes.

use std::time::Duration;

use api::{MissingNode, View};
use bytes::Bytes;
use plan::{ClientDriver, LocalRows, Plan, PlanError};
use schema::access::{Actor, Rights};
use serde_json::Value as Json;
use sql::Name;
use types::{Consistency, CqlType, Value};
use wire::{ErrorKind, ErrorReply, QueryParams};

use super::gathered::Coverage;
use crate::front::Front;
use crate::front::statement::parse;

/// The time limit of [`Front::view`].
const VIEW_TIME: Duration = Duration::from_secs(2);
/// No further page is read once there are this many rows.
const VIEW_ROWS: usize = 10_000;

/// The serialized rows of a view.
pub(super) struct RawView {
    pub(super) columns: Vec<(&'static str, CqlType)>,
    pub(super) rows: Vec<Vec<Option<Bytes>>>,
    /// Whether pages were left unread.
    pub(super) has_more: bool,
    pub(super) coverage: Coverage,
}

impl Front {
    /// Returns the result of `SELECT * FROM system_views.name`, or `None` if there is no such
    /// table. The view shows what `actor` may see, or everything if that is `None`.
    ///
    /// # Errors
    /// The error that a CQL client would get.
    pub async fn view(
        &self,
        name: &str,
        actor: Option<&Actor>,
    ) -> Result<Option<View>, ErrorReply> {
        self.view_where(name, &[], actor).await
    }

    /// Like [`Self::view`], but each of `filters` restricts a text column to some values.
    pub async fn view_where(
        &self,
        name: &str,
        filters: &[(String, Vec<String>)],
        actor: Option<&Actor>,
    ) -> Result<Option<View>, ErrorReply> {
        let Some(view) = self.read_view(name, filters, actor, VIEW_TIME).await? else {
            return Ok(None);
        };
        let RawView { columns, rows, has_more, coverage } = view;
        let object = |row: Vec<Option<Bytes>>| {
            let cells = columns.iter().zip(row).map(|((name, ty), cell)| {
                let value = cell.and_then(|bytes| Value::decode(ty, &bytes).ok());
                ((*name).to_owned(), value.as_ref().map_or(Json::Null, Value::to_json))
            });
            cells.collect()
        };
        Ok(Some(View {
            columns: columns.iter().map(|(name, _)| (*name).to_owned()).collect(),
            rows: rows.into_iter().map(object).collect(),
            is_complete: !has_more && coverage.limits.is_empty(),
            missing: coverage.missing.iter().map(MissingNode::from).collect(),
            warnings: coverage.warnings(),
        }))
    }

    /// Reads pages of a view until it ends, or `time_max` or the row limit is reached.
    pub(super) async fn read_view(
        &self,
        name: &str,
        filters: &[(String, Vec<String>)],
        actor: Option<&Actor>,
        time_max: Duration,
    ) -> Result<Option<RawView>, ErrorReply> {
        let Some((name, _, columns)) = plan::views().find(|(known, ..)| *known == name) else {
            return Ok(None);
        };
        let names: Vec<&str> = columns.iter().map(|(name, _)| *name).collect();
        // Quote the names, because some are CQL keywords.
        let quoted = format!("\"{}\"", names.join("\", \""));
        let clause = where_clause(filters);
        let select = parse(&format!("SELECT {quoted} FROM system_views.{name}{clause}"))?;
        let until = self.parts.clock.now() + time_max;
        let (mut rows, mut paging_state) = (Vec::new(), None);
        loop {
            let (page, coverage) = self.page_of_view(&select, paging_state, actor).await?;
            rows.extend(page.rows);
            paging_state = page.paging_state;
            let has_more = paging_state.is_some();
            if !has_more || rows.len() >= VIEW_ROWS || self.parts.clock.now() >= until {
                return Ok(Some(RawView { columns, rows, has_more, coverage }));
            }
        }
    }

    async fn page_of_view(
        &self,
        select: &sql::Statement,
        paging_state: Option<Bytes>,
        actor: Option<&Actor>,
    ) -> Result<(LocalRows, Coverage), ErrorReply> {
        let params = QueryParams { paging_state, ..QueryParams::at(Consistency::One) };
        let snapshot = self.snapshot()?;
        let prepared = plan::prepare(select, None, &snapshot)?;
        // Without a role, the admin port or the requesting node has checked its client.
        let all = Rights::anonymous();
        let rights = actor.map_or(Ok(&all), |actor| snapshot.rights.of(actor));
        let rights = rights.map_err(PlanError::from)?;
        let request = self.bind_context(&params, ClientDriver::Other, &snapshot, rights);
        match prepared.bind(&params.values, &request)? {
            Plan::Rows(rows) => Ok((rows, Coverage::default())),
            Plan::Node(query) => self.query_view(*query).await,
            Plan::Conflicts(op) => Ok((self.scan_conflicts(*op).await?, Coverage::default())),
            _ => Err(ErrorKind::Server.into()),
        }
    }
}

/// Formats restrictions of text columns. Names and values are quoted as CQL requires.
fn where_clause(filters: &[(String, Vec<String>)]) -> String {
    let relation = |(column, values): &(String, Vec<String>)| {
        let values: Vec<_> = values.iter().map(|it| Value::Text(it.clone()).to_string()).collect();
        format!("{} IN ({})", Name::new(column), values.join(", "))
    };
    let relations: Vec<_> = filters.iter().map(relation).collect();
    if relations.is_empty() { String::new() } else { format!(" WHERE {}", relations.join(" AND ")) }
}
