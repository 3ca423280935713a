//! An in-memory store for the replica tests.

use std::sync::Arc;

use bytes::Bytes;
use repair::changes::Cause;
use repair::version::{
    self, ActorRule, Columns, Expiry, Siblings, Stamped, VersionColumn, VersionVector, Write,
};
use ring::{StoreId, Token};
use schema::{ReplicaMutation, RowKey, TableEpoch};
use starling_server::faults::Faults;
use starling_server::replica::{Apply, IncomingRow, Missed, ReplicaCounters, Stamp, WriteFailure};
use starling_server::store::commit::{CommitError, Committer, Mutation, WriteTxn};
use starling_server::store::engine::{Engine, Family};
use starling_server::store::open_in_memory;
use starling_server::store::simulated::MemoryDisk;

/// The key of a row by its number.
pub(crate) fn key(number: u64) -> RowKey {
    RowKey::new(TableEpoch { table: 1, epoch: 1 }, Token::new(0), &number.to_be_bytes(), &[])
}

/// A write with this causal context, at time 0.
pub(crate) fn write(context: &VersionVector, change: version::Change) -> Write {
    Write { context: context.clone(), ..Write::blind(change, 0) }
}

/// An INSERT without a context, with one column.
pub(crate) fn insert(text: &str) -> Write {
    let column = VersionColumn { id: 1, value: text.as_bytes(), expiry: Expiry::Never };
    let columns = Columns::from_iter([column]);
    Write::blind(version::Change::Insert { columns, marker: Expiry::Never }, 0)
}

/// A store whose commit loop the test runs step by step.
pub(crate) struct Store {
    pub(crate) disk: MemoryDisk,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) committer: Committer,
    pub(crate) counters: Arc<ReplicaCounters>,
    /// The last store id that was generated.
    drawn: u128,
    /// The injected faults.
    faults: Faults,
}

impl Store {
    /// Creates an empty store. Stores with different numbers never have the same id.
    pub(crate) fn new(number: u128) -> Self {
        Self::with_faults(number, Faults::NONE)
    }

    /// Creates an empty store with injected faults.
    pub(crate) fn with_faults(number: u128, faults: Faults) -> Self {
        Self::open(MemoryDisk::new(), number << 64, faults)
    }

    /// The same store after a restart of its node.
    pub(crate) fn restarted(self) -> Self {
        Self::open(self.disk, self.drawn, self.faults)
    }

    fn open(disk: MemoryDisk, mut drawn: u128, faults: Faults) -> Self {
        let opened = open_in_memory(&disk, &mut || {
            drawn += 1;
            drawn
        });
        let opened = opened.expect("the disk opens");
        let engine = Arc::clone(&opened.engine);
        let committer = Committer::new(opened, faults).expect("the disk reads");
        Self { disk, engine, committer, counters: Arc::default(), drawn, faults }
    }

    pub(crate) fn id(&self) -> StoreId {
        self.committer.store_identity().store
    }

    /// The committed bytes under a key.
    pub(crate) fn stored(&self, key: &[u8]) -> Option<Bytes> {
        self.engine.get(Family::Rows, key).expect("the disk reads")
    }

    /// The committed row.
    pub(crate) fn row(&self, key: &RowKey) -> Option<Siblings> {
        let stored = self.stored(key.as_bytes());
        stored.map(|bytes| Siblings::decode(&bytes).expect("rows are stored as they were written"))
    }

    pub(crate) fn stamp<R: ActorRule + Send + 'static>(
        &mut self,
        key: RowKey,
        write: Write,
        rule: R,
    ) -> Result<Stamped, Refused<WriteFailure>> {
        let stamped = self.stamp_all(vec![ReplicaMutation::Versioned { key, write }], rule)?;
        Ok(stamped.into_iter().next().expect("each versioned change is answered"))
    }

    pub(crate) fn stamp_all<R: ActorRule + Send + 'static>(
        &mut self,
        changes: Vec<ReplicaMutation>,
        rule: R,
    ) -> Result<Vec<Stamped>, Refused<WriteFailure>> {
        let stamp = self.stamp_mutation(changes, rule);
        let made = self.committer.run(stamp)??;
        let mut stamped = made.stamped.clone();
        for (at, (_, row)) in made.last_results.iter().zip(&made.rows) {
            stamped[*at].row = Siblings::decode(row).expect("the stamp has encoded it");
        }
        Ok(stamped)
    }

    /// The mutation that stamps these changes, without limits.
    pub(crate) fn stamp_mutation<R: ActorRule>(
        &self,
        changes: Vec<ReplicaMutation>,
        rule: R,
    ) -> Stamp<R> {
        Stamp {
            changes,
            bytes_max: usize::MAX,
            range_deletes: Arc::default(),
            may_run: None,
            missed: Missed::new(),
            rule,
            counters: Arc::clone(&self.counters),
        }
    }

    /// The mutation that merges these rows of a client's write.
    pub(crate) fn apply_mutation<R: ActorRule>(&self, rows: Vec<IncomingRow>, rule: R) -> Apply<R> {
        let counters = Arc::clone(&self.counters);
        Apply { rows, cause: Cause::Write, missed: Missed::new(), rule, counters }
    }

    #[expect(clippy::needless_pass_by_value, reason = "a message is consumed")]
    pub(crate) fn apply<R: ActorRule + Send + 'static>(
        &mut self,
        key: RowKey,
        incoming: Siblings,
        rule: R,
    ) -> Result<(), Refused<WriteFailure>> {
        let rows = vec![
            IncomingRow::read(key.into(), incoming.encode().into()).expect("the row is valid"),
        ];
        let apply = self.apply_mutation(rows, rule);
        Ok(self.committer.run(apply)??)
    }

    /// Overwrites a row with raw bytes or deletes it, bypassing all replica logic.
    pub(crate) fn plant(&mut self, key: &RowKey, row: Option<Bytes>) {
        let plant = Plant { key: key.as_bytes().clone(), row };
        self.committer.run(plant).expect("the commit succeeds");
    }

    /// Takes a new store id.
    pub(crate) fn renew(&mut self) {
        self.drawn += 1;
        self.committer.renew(StoreId(self.drawn)).expect("the commit succeeds");
    }
}

/// Why a write failed: the commit loop or the replica rejected it.
#[derive(Debug, PartialEq)]
pub(crate) enum Refused<F> {
    Loop(CommitError),
    Copy(F),
}

impl<F> From<CommitError> for Refused<F> {
    fn from(error: CommitError) -> Self {
        Self::Loop(error)
    }
}

impl From<WriteFailure> for Refused<WriteFailure> {
    fn from(failure: WriteFailure) -> Self {
        Self::Copy(failure)
    }
}

struct Plant {
    key: Bytes,
    row: Option<Bytes>,
}

impl Mutation for Plant {
    type Answer = ();

    fn size(&self) -> usize {
        self.key.len()
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        match self.row {
            Some(row) => txn.put(Family::Rows, self.key, row),
            None => txn.delete(Family::Rows, self.key),
        }
    }
}
