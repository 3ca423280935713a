//! The entries of the commit queue, and the routes that decide where and when they run.

use bytes::Bytes;
use ring::{StoreId, Token};
use schema::{RowKey, TableEpoch};
use tokio::sync::oneshot;

use super::{CommitError, Job};
use crate::store::identity::StoreIdentity;

/// Tells the queue what a mutation touches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub(super) class: Class,
    /// The token of all its rows, if they have the same one.
    pub(super) token: Option<Token>,
    /// The table of all its rows, if they have the same one.
    pub(super) table: Option<u32>,
}

/// Decides which mutations a mutation may overtake; see [`super::schedule`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// None.
    Ordered,
    /// A write of small rows to the table with this id.
    Table(u32),
    /// A write of large rows.
    Large,
}

/// An entry in the queue.
pub(super) struct Request {
    /// Its place in the order of arrival.
    pub(super) number: u64,
    /// Its lane, unless it must run exclusively.
    pub(super) lane: Option<usize>,
    pub(super) work: Work,
}

pub(super) enum Work {
    Run(Job, Class),
    Control(Control),
}

pub(super) enum Control {
    Confirm { reply: Reply },
    Renew { fresh: StoreId, reply: Reply },
    RaiseFormat { reply: Reply },
    Stop,
}

pub(super) type Reply = oneshot::Sender<Result<StoreIdentity, CommitError>>;

impl Route {
    /// The route of a mutation that may touch anything. It runs after all earlier mutations, and
    /// while no other lane runs.
    pub const ORDERED: Self = Self { class: Class::Ordered, token: None, table: None };

    /// The route of a write that touches only these rows, and records that belong to one of them,
    /// such as hints and receipts.
    pub fn of_rows<'a>(mut keys: impl Iterator<Item = &'a Bytes>, is_large: bool) -> Self {
        let head =
            |key: &Bytes| (TableEpoch::of_key(key).map(|epoch| epoch.table), RowKey::token_of(key));
        let (mut table, mut token) = keys.next().map(head).unwrap_or_default();
        let class = if is_large { Class::Large } else { Class::Table(table.unwrap_or(0)) };
        for (other_table, other_token) in keys.map(head) {
            table = table.filter(|_| table == other_table);
            token = token.filter(|_| token == other_token);
        }
        Self { class, token, table }
    }
}

impl Work {
    /// The class of a mutation. A control request is ordered.
    pub(super) fn class(&self) -> Class {
        match self {
            Self::Run(_, class) => *class,
            Self::Control(_) => Class::Ordered,
        }
    }

    /// Tells the submitter that the loop has ended.
    pub(super) fn refuse(self) {
        match self {
            Self::Run(job, _) => job.refuse(CommitError::Stopped),
            Self::Control(Control::Stop) => {}
            Self::Control(
                Control::Confirm { reply }
                | Control::Renew { reply, .. }
                | Control::RaiseFormat { reply },
            ) => {
                // The caller may have stopped waiting.
                let _ = reply.send(Err(CommitError::Stopped));
            }
        }
    }
}
