//! The reads with which an import finds out what a table already has.
//!
//! Below a quorum, only a read of all replicas sees every earlier write. If they are unavailable,
//! such an import reads at its own level, so that it works wherever one at QUORUM does.

use std::sync::Once;
use std::time::Duration;

use driver::{Answer, ExecuteError, Request, ServerErrorKind, Session};
use types::Consistency;

use super::CopyError;
use crate::common::retry::Retries;
use crate::common::screen::note;
use crate::common::table::{Role, Table, list, seeing};

/// Sends the reads of one COPY FROM.
pub(super) struct Lookup<'a> {
    pub(super) session: &'a Session,
    notice: Once,
}

impl<'a> Lookup<'a> {
    pub(super) fn new(session: &'a Session) -> Self {
        Self { session, notice: Once::new() }
    }

    /// Whether the table is empty.
    pub(super) async fn is_empty(
        &self,
        table: &Table,
        retries: Retries,
    ) -> Result<bool, CopyError> {
        let key = list(table.key(Role::Clustering));
        let select = format!("SELECT {key} FROM {} LIMIT 1", table.path());
        let request = Request::from(select).idempotent();
        Ok(retries.of(|| self.read(request.clone(), false)).await?.rows.is_empty())
    }

    /// Executes a read. After a write that got no response, it `needs_all` replicas at any level.
    pub(super) async fn read(
        &self,
        request: Request,
        needs_all: bool,
    ) -> Result<Answer, ExecuteError> {
        let own = self.session.consistency();
        let level = if needs_all { Consistency::All } else { seeing(own) };
        let mut first = request.clone().at(level);
        if level != own {
            // The import waits only for the nodes that its own level needs.
            first = first.forming_limit(Duration::ZERO);
        }
        match self.session.execute(first).await {
            Err(ExecuteError::Server(error))
                if seeing(own) != own
                    && matches!(error.kind, ServerErrorKind::Unavailable { .. }) => {}
            outcome => return outcome,
        }
        let level = if own == Consistency::Any { Consistency::One } else { own };
        let answer = self.session.execute(request.at(level)).await?;
        self.notice.call_once(|| {
            note(&format!(
                "not all replicas are available, so the shell looks for existing rows at {level}"
            ));
        });
        Ok(answer)
    }
}
