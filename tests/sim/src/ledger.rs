//! State shared by all clients of a run: the current stage and the history of their operations.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use harness::checkers::WriteOutcome;
use harness::checkers::echoes::EchoRow;
use harness::checkers::latest::LatestRow;
use harness::checkers::merged::MergedRow;
use harness::checkers::siblings::SiblingRow;
use ring::PartitionId;
use tokio::time::sleep;

use crate::figures::StreamStats;
use crate::record::Tracer;
use crate::tables::Table;

/// The stage of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// The cluster forms and the tables are created.
    Preparing,
    /// Clients run their workload while faults are injected.
    Working,
    /// All faults are healed, and the final state is checked against the history.
    Checking,
}

/// A row of a table, by its key.
pub(crate) type RowId = (Table, usize);

/// The name of a collection column, and an element.
pub(crate) type AddedElement = (&'static str, String);

/// The shared history of a run.
pub(crate) struct Ledger {
    pub(crate) stage: Cell<Stage>,
    /// Number of clients that have finished.
    pub(crate) done: Cell<u8>,
    pub(crate) acknowledged: Cell<u32>,
    pub(crate) statements: Cell<u32>,
    pub(crate) stream: Cell<StreamStats>,
    pub(crate) wrong: RefCell<Vec<String>>,
    /// Why the scenario has ended early.
    pub(crate) scenario_error: Cell<Option<anyhow::Error>>,
    siblings: RefCell<BTreeMap<RowId, SiblingRow>>,
    latest: RefCell<BTreeMap<RowId, LatestRow>>,
    echoes: RefCell<BTreeMap<RowId, EchoRow>>,
    merged: RefCell<BTreeMap<RowId, MergedRow>>,
    /// The elements that clients have tried to add to merge tables and not yet to remove.
    pub(crate) added: RefCell<BTreeMap<RowId, Vec<AddedElement>>>,
    /// Outcomes of the CREATE TABLE statements issued during faults, by table name.
    pub(crate) definitions: RefCell<BTreeMap<String, WriteOutcome>>,
    /// Outcomes of logged batches, by name.
    pub(crate) batches: RefCell<BTreeMap<String, WriteOutcome>>,
    /// Whether each map element with a known outcome must be present, by name.
    pub(crate) elements: RefCell<BTreeMap<String, bool>>,
    /// The ring partition that faults aim at, in a run with conditional statements or consumers.
    pub(crate) contended: Cell<Option<PartitionId>>,
    /// Rows of which a replica has lost its copy.
    damaged: RefCell<BTreeSet<RowId>>,
    /// The damaged rows whose replica is unaware of the loss. A quorum may then miss an
    /// acknowledged write, so reads are not checked for staleness until the end of the run.
    weakened: RefCell<BTreeSet<RowId>>,
    record: Tracer,
}

impl Ledger {
    pub(crate) fn new(record: Tracer) -> Rc<Self> {
        Rc::new(Self {
            stage: Cell::new(Stage::Preparing),
            done: Cell::default(),
            acknowledged: Cell::default(),
            statements: Cell::default(),
            stream: Cell::default(),
            wrong: RefCell::default(),
            scenario_error: Cell::default(),
            siblings: RefCell::default(),
            latest: RefCell::default(),
            echoes: RefCell::default(),
            merged: RefCell::default(),
            added: RefCell::default(),
            definitions: RefCell::default(),
            batches: RefCell::default(),
            elements: RefCell::default(),
            contended: Cell::default(),
            damaged: RefCell::default(),
            weakened: RefCell::default(),
            record,
        })
    }

    /// Waits until the run reaches `stage`.
    pub(crate) async fn reach(&self, stage: Stage) {
        while self.stage.get() < stage {
            sleep(Duration::from_millis(20)).await;
        }
    }

    pub(crate) fn sibling<T>(&self, row: RowId, act: impl FnOnce(&mut SiblingRow) -> T) -> T {
        act(self.siblings.borrow_mut().entry(row).or_default())
    }

    pub(crate) fn latest<T>(&self, row: RowId, act: impl FnOnce(&mut LatestRow) -> T) -> T {
        act(self.latest.borrow_mut().entry(row).or_default())
    }

    pub(crate) fn echo<T>(&self, row: RowId, act: impl FnOnce(&mut EchoRow) -> T) -> T {
        act(self.echoes.borrow_mut().entry(row).or_default())
    }

    pub(crate) fn merged<T>(&self, row: RowId, act: impl FnOnce(&mut MergedRow) -> T) -> T {
        act(self.merged.borrow_mut().entry(row).or_default())
    }

    /// Returns the keys of a table that any client has written or read.
    pub(crate) fn keys_of(&self, table: Table) -> BTreeSet<usize> {
        let (siblings, latest) = (self.siblings.borrow(), self.latest.borrow());
        let merged = self.merged.borrow();
        let rows = siblings.keys().chain(latest.keys()).chain(merged.keys());
        rows.filter(|row| row.0 == table).map(|row| row.1).collect()
    }

    /// Returns the number of tables created during faults.
    pub(crate) fn defined(&self) -> usize {
        let definitions = self.definitions.borrow();
        definitions.values().filter(|fate| **fate == WriteOutcome::Acknowledged).count()
    }

    /// Records that a replica has lost its copy of a row and will detect that at startup. It must
    /// recover the row before it serves reads.
    pub(crate) fn damage(&self, row: RowId) {
        self.damaged.borrow_mut().insert(row);
    }

    /// Records that a replica has silently lost its copy of a row.
    pub(crate) fn weaken(&self, row: RowId) {
        self.damage(row);
        self.weakened.borrow_mut().insert(row);
    }

    /// Whether a read of the row must return every write acknowledged before the read began.
    pub(crate) fn is_held_to(&self, row: RowId) -> bool {
        row.0.is_strict() && !self.is_weakened(row)
    }

    /// Whether a replica has silently lost its copy of the row.
    pub(crate) fn is_weakened(&self, row: RowId) -> bool {
        self.weakened.borrow().contains(&row)
    }

    /// Returns the rows of which a replica has silently lost its copy.
    pub(crate) fn weakened_rows(&self) -> BTreeSet<RowId> {
        self.weakened.borrow().clone()
    }

    /// Whether a replica has lost its copy of the row before.
    pub(crate) fn is_damaged(&self, row: RowId) -> bool {
        self.damaged.borrow().contains(&row)
    }

    /// Records a violated guarantee for a row.
    pub(crate) fn wrong(&self, row: RowId, wrong: impl fmt::Display) {
        self.record_violation(format!("{} {}: {wrong}", row.0.name(), row.1));
    }

    /// Records any other violation.
    pub(crate) fn record_violation(&self, wrong: String) {
        self.record.note(format_args!("wrong {wrong}"));
        self.wrong.borrow_mut().push(wrong);
    }
}
