//! Makes the replica reject writes while its node is about to leave the cluster.
//!
//! Invariant: after [`Replica::set_accepting_writes`] returns for `false`, every later write is
//! rejected and every acknowledged write is on disk. A scan from then on sees everything that this
//! node has acknowledged. The commit loop guarantees this order.

use crate::replica::Replica;
use crate::store::commit::{CommitError, Mutation, WriteTxn};

/// A mutation that opens or closes the store for row writes.
struct WriteGate {
    is_open: bool,
}

impl Mutation for WriteGate {
    type Answer = ();

    fn size(&self) -> usize {
        0
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        txn.set_open(self.is_open);
    }
}

impl Replica {
    /// Starts or stops accepting writes, until the next call or a restart. Coordinators turn to
    /// other nodes while this one rejects writes.
    ///
    /// # Errors
    /// The store no longer accepts commits. Nothing has changed.
    pub async fn set_accepting_writes(&self, is_open: bool) -> Result<(), CommitError> {
        self.commits.commit(WriteGate { is_open }).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use repair::version::SafeRule;

    use super::*;
    use crate::fixture::open_committer;
    use crate::replica::{Apply, Missed, Stamp, WriteFailure};
    use crate::store::commit::Committer;
    use crate::store::identity::EpochError;
    use crate::store::simulated::MemoryDisk;

    /// Submits a replicated write and a client's write, and returns both results.
    fn take(committer: &mut Committer) -> [Result<(), WriteFailure>; 2] {
        let apply = Apply {
            rows: vec![],
            cause: repair::changes::Cause::Write,
            missed: Missed::new(),
            rule: SafeRule,
            counters: Arc::default(),
        };
        let stamp = Stamp {
            changes: vec![],
            bytes_max: usize::MAX,
            range_deletes: Arc::default(),
            may_run: None,
            missed: Missed::new(),
            rule: SafeRule,
            counters: Arc::default(),
        };
        [committer.run(apply).unwrap(), committer.run(stamp).unwrap().map(drop)]
    }

    #[test]
    fn a_closed_gate_rejects_writes_until_it_is_reopened() {
        let mut committer = open_committer(&MemoryDisk::new(), 1);
        assert_eq!(take(&mut committer), [Ok(()), Ok(())]);
        committer.run(WriteGate { is_open: false }).unwrap();
        let refused = || Err(WriteFailure::Epoch(EpochError::Leaving));
        assert_eq!(take(&mut committer), [refused(), refused()]);
        committer.run(WriteGate { is_open: true }).unwrap();
        assert_eq!(take(&mut committer), [Ok(()), Ok(())]);
    }
}
