//! How statements behave until the last node of release 0.1.7 is upgraded.

use repair::version::{Change, ColumnChange, Guard};
use schema::{PartitionWrite, ReplicaMutation};

/// Turns guarded and strict writes into those of 0.1.7, whose nodes cannot execute them.
pub(super) fn remove_checks(writes: &mut [PartitionWrite]) {
    for row in writes.iter_mut().flat_map(|write| &mut write.changes) {
        let ReplicaMutation::Versioned { key, write } = &mut row.change else { continue };
        let was_guarded = std::mem::take(&mut write.guard) != Guard::Off;
        write.is_strict = false;
        // In 0.1.7, a statement that only clears static columns replaces what it finds.
        if let Change::Update(changes) = &write.change {
            let only_clears = changes.values().all(|change| *change == ColumnChange::Clear);
            row.reads_first |= was_guarded && key.is_static() && only_clears;
        }
    }
}
