//! Whether this copy takes rows: not while its node is about to leave the cluster.
//!
//! Law: what is asked for after the answer to [`Replica::set_accepting_writes`] with `false` is refused, and all that was
//! acknowledged before is on disk: so who looks then sees everything that this node has acknowledged. The commit
//! loop keeps the order. Caller: `upkeep/moves`.

use super::Replica;
use crate::store::commit::{CommitError, Mutation, View};

/// Opens or closes the store for rows.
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

    fn run(self, view: &mut View<'_>) {
        view.set_open(self.is_open);
    }
}

impl Replica {
    /// Takes rows from now on, or none until this is said again or the node starts anew. Others are asked instead.
    ///
    /// # Errors
    /// The store took no more commits: nothing has changed.
    pub async fn set_accepting_writes(&self, is_open: bool) -> Result<(), CommitError> {
        self.commits.commit(WriteGate { is_open }).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use repair::version::SafeRule;
    use ring::StoreId;

    use super::*;
    use crate::faults::Faults;
    use crate::replica::{Apply, Missed, Stamp, WriteFailure};
    use crate::store::commit::Committer;
    use crate::store::identity::EpochError;
    use crate::store::memory::MemoryDisk;
    use crate::store::open_in_memory;

    /// What becomes of rows of another copy, and of a client's write.
    fn take(committer: &mut Committer) -> [Result<(), WriteFailure>; 2] {
        let apply =
            Apply { rows: vec![], missed: Missed::new(), rule: SafeRule, counters: Arc::default() };
        let stamp = Stamp {
            changes: vec![],
            missed: Missed::new(),
            rule: SafeRule,
            counters: Arc::default(),
        };
        [committer.run(apply).unwrap(), committer.run(stamp).unwrap().map(drop)]
    }

    #[test]
    fn a_node_that_is_about_to_leave_takes_nothing_until_it_stays_after_all() {
        let opened = open_in_memory(&MemoryDisk::new(), &mut || StoreId(1).0).unwrap();
        let mut committer = Committer::new(opened, Faults::NONE).unwrap();
        assert_eq!(take(&mut committer), [Ok(()), Ok(())]);
        committer.run(WriteGate { is_open: false }).unwrap();
        let refused = || Err(WriteFailure::Epoch(EpochError::Leaving));
        assert_eq!(take(&mut committer), [refused(), refused()]);
        committer.run(WriteGate { is_open: true }).unwrap();
        assert_eq!(take(&mut committer), [Ok(()), Ok(())]);
    }
}
