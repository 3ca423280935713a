//! Plans `SELECT … USING CHANGES AFTER`, which reads one page of a table's change stream.
//!
//! The server reads the logs, and `answer` turns their entries into result rows.
//!
//! Invariant: a position is accepted only for its own log, and only for tokens that it covers.
//! Anywhere else its cursors would skip events.

mod position;

use std::ops::RangeInclusive;
use std::sync::Arc;

use repair::changes::{ChangePosition, LogEntry};
use ring::Token;
use schema::{LogId, LogRead, Secret, Table};
use sql::{Name, Select, Subject};
use types::CqlType;

use self::position::ScopedPosition;
use super::answer::ChangeFormat;
use super::bind::{Bound, BoundValues, Expression, Markers};
use super::context::BindContext;
use super::error::{ChangeStreamError, PlanError};
use super::key::{KeyPlan, RowRange};
use super::limit::{bind_limit, limit};
use super::project::Projection;
use super::rows::LocalRows;
use super::using::{UsingPlan, Verb};

/// The number of log entries in a page without LIMIT.
const ENTRIES_DEFAULT: usize = 1_000;
/// The maximum number of log entries in a page.
const ENTRIES_MAX: usize = 5_000;
/// The maximum number of log entries times result columns. It shortens the pages of wide tables.
const CELLS_MAX: usize = 250_000;

/// A read of one page of a change stream, and the format of its result.
#[derive(Debug, Clone)]
pub struct ChangeStreamPlan {
    /// What to read.
    pub read: LogRead,
    format: ChangeFormat,
    secret: Secret,
    wall_us: i64,
    bound_bytes: usize,
}

/// A SELECT with USING CHANGES AFTER.
#[derive(Debug, Clone)]
pub(super) struct ChangeSelect {
    pub(super) table: Arc<Table>,
    projection: Arc<Projection>,
    position: Expression,
    tokens: KeyPlan,
    limit: Option<Expression>,
}

impl ChangeStreamPlan {
    /// Returns the rows of `events`, followed by the row with `position`. That row tells if the
    /// page `is_pending`: it has no events, but the consumer has not caught up.
    ///
    /// # Errors
    /// Fails if an entry is damaged, a selected function fails, or the rows are too large.
    pub fn answer(
        &self,
        events: &[LogEntry],
        position: &ChangePosition,
        is_pending: bool,
    ) -> Result<LocalRows, PlanError> {
        let LogRead { log, tokens, .. } = &self.read;
        let next = ScopedPosition { log: *log, tokens: tokens.clone(), position: position.clone() };
        self.format.rows(events, next.seal(&self.secret, self.wall_us), is_pending)
    }

    /// The size of the statement's bound values, in bytes.
    pub(super) fn bound_bytes(&self) -> usize {
        self.bound_bytes
    }
}

impl ChangeSelect {
    /// Plans a SELECT that has the clause.
    pub(super) fn new(
        select: &Select,
        table: Arc<Table>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        markers.set_table(&table);
        let projection = Arc::new(Projection::of(select, &table, markers)?);
        let refused = [
            (select.is_distinct, "DISTINCT"),
            (!select.group_by.is_empty(), "GROUP BY"),
            (!select.order_by.is_empty(), "ORDER BY"),
            (select.per_partition_limit.is_some(), "PER PARTITION LIMIT"),
            (select.using.context().is_some(), "USING CONTEXT"),
            (projection.is_total(), "an aggregate"),
            (projection.shows_context(), "context()"),
        ];
        if let Some((_, clause)) = refused.into_iter().find(|(is_used, _)| *is_used) {
            return Err(ChangeStreamError::Clause { clause }.into());
        }
        UsingPlan::new(&select.using, &table, Verb::Select, markers)?;
        if !select.relations.iter().all(|relation| matches!(relation.subject, Subject::Token(_))) {
            return Err(ChangeStreamError::Relation.into());
        }
        let position = select.using.changes_after().expect("the caller has found the clause");
        Ok(Self {
            position: markers.expression(position, "[change_position]", &CqlType::Blob)?,
            tokens: KeyPlan::of_relations(&table, &select.relations, Verb::Select, markers)?,
            limit: limit(select, markers)?,
            projection,
            table,
        })
    }

    /// The columns of the result.
    pub(super) fn columns(&self) -> &wire::Columns {
        &self.projection.columns
    }

    pub(super) fn bind(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<Box<ChangeStreamPlan>, PlanError> {
        if request.paging_state.is_some() {
            return Err(ChangeStreamError::PagingState.into());
        }
        let ranges = self.tokens.bind_ranges(values, 1)?;
        let tokens = ranges.first().map(RowRange::tokens).ok_or(ChangeStreamError::EmptyRange)?;
        let secrets = &request.snapshot.value.secrets;
        let after = match self.position.bind(values)? {
            Bound::Value(sealed) => Some(ScopedPosition::open(secrets, &sealed)?),
            Bound::Null => None,
            Bound::Unset => return Err(PlanError::Unset { name: self.position.name().to_owned() }),
        };
        let log = self.log(after.as_ref(), &tokens, request)?;
        let limit = (bind_limit(self.limit.as_ref(), "LIMIT", values)?.unwrap_or(ENTRIES_DEFAULT))
            .min(request.page_size.map_or(usize::MAX, |size| size.get() as usize))
            .min(CELLS_MAX / self.projection.items.len().max(1))
            .clamp(1, ENTRIES_MAX);
        let (table, position) = (Arc::clone(&self.table), after.map(|after| after.position));
        Ok(Box::new(ChangeStreamPlan {
            read: LogRead { table, log, tokens, position, limit },
            format: ChangeFormat::new(&self.projection, self.projection.bind(values)?, request),
            secret: secrets.current.clone(),
            wall_us: request.wall_us,
            bound_bytes: values.spent(),
        }))
    }

    /// Returns the table's log, if the position is valid for it and for `tokens`.
    fn log(
        &self,
        after: Option<&ScopedPosition>,
        tokens: &RangeInclusive<Token>,
        request: &BindContext<'_>,
    ) -> Result<LogId, ChangeStreamError> {
        let log = request.snapshot.value.change_logs.of(self.table.id).map(|log| log.id);
        let table = || {
            let Table { keyspace, name, .. } = &*self.table;
            format!("{}.{}", Name::from(keyspace.as_str()), Name::from(name.as_str()))
        };
        let Some(after) = after else {
            return log.ok_or_else(|| {
                if self.table.has_cdc_option() {
                    ChangeStreamError::NotStarted { table: table() }
                } else {
                    ChangeStreamError::NoLog { table: table() }
                }
            });
        };
        if after.log.since > request.snapshot.epoch() {
            return Err(ChangeStreamError::NodeBehind);
        }
        if after.log.table != self.table.id {
            return Err(ChangeStreamError::OtherTable { table: table() });
        }
        if !(after.tokens.contains(tokens.start()) && after.tokens.contains(tokens.end())) {
            let (first, last) = (after.tokens.start().value(), after.tokens.end().value());
            return Err(ChangeStreamError::WiderRange { first, last });
        }
        match log {
            Some(log) if log == after.log => Ok(log),
            Some(_) => Err(ChangeStreamError::EarlierLog { table: table() }),
            None => Err(ChangeStreamError::EndedLog { table: table() }),
        }
    }
}
