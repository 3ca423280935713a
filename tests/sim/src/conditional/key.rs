//! A contended key: its history, and what the clients know about its value.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use harness::checkers::linearizable::{
    Change, Condition, Event, Operation, Outcome, ReadKind, Write, WriteId,
};
use server::clock::Random;

use super::layout::Layout;
use crate::ledger::RowId;

/// A CQL partition that clients write conditionally.
pub(super) struct Key {
    pub(super) row: RowId,
    pub(super) layout: Layout,
    pub(super) history: RefCell<Vec<Operation>>,
    /// The last id in the most recent response, or `None` if the key had no row.
    last: Cell<Option<WriteId>>,
    /// When the most recent delete was acknowledged.
    pub(super) deleted_at: Cell<Option<Duration>>,
}

impl Key {
    pub(super) fn new(row: RowId, layout: Layout) -> Self {
        Self {
            row,
            layout,
            history: RefCell::default(),
            last: Cell::default(),
            deleted_at: Cell::default(),
        }
    }

    /// Picks a write. Most writes apply unless another client has changed the key meanwhile.
    pub(super) fn pick_write(&self, id: WriteId, random: &Random) -> Write {
        let (condition, change) = match (self.last.get(), random.below(12)) {
            (_, 0..3) if self.layout.has_list() => (Condition::Present, Change::Append),
            (None, _) | (_, 3) => (Condition::Absent, Change::Replace),
            (Some(last), 4) => (Condition::Last(last), Change::Delete),
            (Some(last), 5..10) if self.layout.has_list() => {
                (Condition::Last(last), Change::Append)
            }
            (Some(last), _) => (Condition::Last(last), Change::Replace),
        };
        Write { id, condition, change }
    }

    /// Adds an operation that has just ended to the history.
    pub(super) fn record(&self, operation: Operation) {
        match &operation.event {
            Event::Write(write, Outcome::Applied | Outcome::Chosen) => {
                let is_delete = write.change == Change::Delete;
                self.last.set((!is_delete).then_some(write.id));
                self.deleted_at.set(is_delete.then_some(operation.end));
            }
            Event::Write(_, Outcome::Failed(observed))
            | Event::Read(ReadKind::Serial | ReadKind::Quorum, observed) => {
                self.last.set(observed.ids().last().copied());
            }
            Event::Write(..) | Event::Read(..) => {}
        }
        self.history.borrow_mut().push(operation);
    }
}
