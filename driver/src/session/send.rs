//! Sends the request for one page, and a second copy of a read whose node has stalled or is lost.
//!
//! Invariant: this module sends no write, no `SERIAL` read and no read of a system table twice.

use std::pin::pin;
use std::sync::Arc;

use futures::future::{Either, select};
use scylla::errors::{ExecutionError, RequestAttemptError};
use scylla::response::query_result::QueryResult;
use scylla::response::{PagingState, PagingStateResponse};
use scylla::statement::Consistency;
use scylla::statement::prepared::PreparedStatement;
use scylla::statement::unprepared::Statement;

use super::{AttemptLog, Session, schema_change};
use crate::condition::{changes_schema, may_scan, reads_user_table};
use crate::stalls::{Preference, Route, StallDetector};
use crate::values::Values;

type PageResult = Result<(QueryResult, PagingStateResponse), ExecutionError>;

/// A statement with all execution options applied.
#[derive(Clone)]
pub(super) enum Planned {
    Text(Statement),
    Prepared(Box<PreparedStatement>, Values),
}

impl Planned {
    /// Makes the statement avoid stalled nodes.
    pub(super) fn route(&mut self, stalls: &StallDetector, preference: Preference) -> Arc<Route> {
        let policy = match self {
            Self::Text(_) => None,
            Self::Prepared(statement, _) => statement.get_load_balancing_policy(),
        };
        let route = stalls.route(policy, preference);
        self.set_route(Arc::clone(&route));
        route
    }

    pub(super) async fn send(
        &self,
        session: &Session,
        route: Option<&Route>,
        place: &PagingState,
    ) -> PageResult {
        let first = pin!(self.send_once(session, place));
        let Some((stalls, route)) = session.stalls.as_ref().zip(route) else { return first.await };
        let send_copy = |node| Box::pin(self.send_copy(session, route.instead_of(node), place));
        let stalled = pin!(stalls.stalled(route, || self.may_scan()));
        match select(first, stalled).await {
            Either::Left((Err(error), _)) if is_lost(&error) && self.is_repeatable(session) => {
                let Some(node) = route.current() else { return Err(error) };
                send_copy(node).await.or(Err(error))
            }
            Either::Left((result, _)) => result,
            Either::Right((_, first)) if !self.is_repeatable(session) => first.await,
            // The copy's error never counts, because the stall may end at any moment.
            Either::Right((node, first)) => match select(first, send_copy(node)).await {
                Either::Left((Err(error), copy)) if is_lost(&error) => copy.await.or(Err(error)),
                Either::Left((result, _)) => result,
                Either::Right((Ok(page), _)) => Ok(page),
                Either::Right((Err(_), first)) => first.await,
            },
        }
    }

    async fn send_once(&self, session: &Session, place: &PagingState) -> PageResult {
        let theirs = &session.theirs;
        let place = place.clone();
        let (page, text) = match self {
            Self::Text(statement) => (
                theirs.query_single_page(statement.clone(), (), place).await?,
                &*statement.contents,
            ),
            Self::Prepared(prepared, values) => (
                theirs.execute_single_page(prepared, values, place).await?,
                prepared.get_statement(),
            ),
        };
        if changes_schema(text) {
            Box::pin(schema_change::finish(theirs, &page.0)).await?;
        }
        Ok(page)
    }

    async fn send_copy(
        &self,
        session: &Session,
        route: Arc<Route>,
        place: &PagingState,
    ) -> PageResult {
        let mut copy = self.clone();
        copy.set_route(route);
        // An error names the node of the first attempt.
        let unused = Arc::new(AttemptLog::new(false));
        match &mut copy {
            Self::Text(statement) => statement.set_history_listener(unused),
            Self::Prepared(statement, _) => statement.set_history_listener(unused),
        }
        copy.send_once(session, place).await
    }

    fn set_route(&mut self, route: Arc<Route>) {
        match self {
            Self::Text(statement) => statement.set_load_balancing_policy(Some(route)),
            Self::Prepared(statement, _) => statement.set_load_balancing_policy(Some(route)),
        }
    }

    fn may_scan(&self) -> bool {
        match self {
            Self::Text(statement) => may_scan(&statement.contents, false),
            Self::Prepared(statement, _) => {
                may_scan(statement.get_statement(), statement.is_token_aware())
            }
        }
    }

    fn is_repeatable(&self, session: &Session) -> bool {
        let (text, level) = match self {
            Self::Text(statement) => (statement.contents.as_str(), statement.get_consistency()),
            Self::Prepared(statement, _) => {
                (statement.get_statement(), statement.get_consistency())
            }
        };
        session.repeats_reads
            && !matches!(level, Some(Consistency::Serial | Consistency::LocalSerial))
            && reads_user_table(text, session.keyspace().as_deref())
    }
}

fn is_lost(error: &ExecutionError) -> bool {
    matches!(error, ExecutionError::LastAttemptError(RequestAttemptError::BrokenConnectionError(_)))
}
