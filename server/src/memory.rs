//! The part of a node's memory budget that requests use. `config/sizes` divides the whole budget.
//!
//! ```text
//! Account     what is kept for an unknown time      reserved at once, or refused
//! RowMemory   large rows while they are worked on   reserved in turn, within a deadline
//! SlotPool    requests in flight                    reserved in turn, within a deadline
//! ```
//!
//! The size of a row or a page is unknown until it is read. So every read and every stamp first runs
//! with a limit of [`Memory::large_bytes`], and has no effect if it exceeds that. It then waits for a
//! [`Permit`] of the size that it has found, and runs again with that limit.
//!
//! Invariant: nothing waits for a permit while it holds one of the same [`RowMemory`]. Coordinators
//! and replicas have separate ones, so nodes do not wait for each other in a circle.

mod account;
mod rows;
mod slots;

use std::sync::Arc;

pub use plan::MemoryUse;
use schema::TableId;
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

pub use self::account::{Account, Reservation};
pub use self::rows::{Permit, RowMemory, Share, SharePermit};
pub use self::slots::{SLOT_BYTES, SlotPool, Slots};
use crate::config::{Config, Machine, MemorySizes};

/// Requests, rows and pages of up to this size are not counted one by one.
pub const LARGE_BYTES: usize = 32 << 10;

/// Tables whose ids are equal modulo this number have one [`Share`] together.
const TABLE_SHARES: usize = 32;

/// The memory for requests.
#[derive(Debug)]
pub struct Memory {
    /// The limit of a read or a stamp without a permit. The simulation lowers it, because its rows
    /// are tiny.
    pub large_bytes: usize,
    /// The large requests, plans, results and unsent replies of clients.
    pub requests: Arc<Account>,
    /// A fixed amount for each request in flight.
    pub in_flight: Arc<SlotPool>,
    /// The large messages that wait to be sent to other nodes, and the rows of relayed writes.
    pub peer_queues: Arc<Account>,
    /// The large rows and pages that this node reads or writes as a coordinator.
    pub coordinator: RowMemory,
    /// Those that it reads or merges for another coordinator.
    pub replica: RowMemory,
    tables: [Share; TABLE_SHARES],
}

impl Memory {
    /// Creates a budget of which nothing is used.
    pub fn new(sizes: &MemorySizes, large_bytes: usize) -> Self {
        let coordinator = RowMemory::new(sizes.coordinator);
        Self {
            large_bytes,
            requests: Account::new(sizes.requests),
            in_flight: SlotPool::new(sizes.in_flight),
            peer_queues: Account::new(sizes.peer_queues),
            tables: std::array::from_fn(|_| coordinator.share()),
            coordinator,
            replica: RowMemory::new(sizes.replica),
        }
    }

    /// The share of [`Self::coordinator`] for the writes to a table.
    pub fn share_of(&self, table: TableId) -> &Share {
        &self.tables[table.0 as usize % TABLE_SHARES]
    }

    /// Returns the state of each part.
    pub fn parts(&self) -> [MemoryUse; 5] {
        [
            self.requests.part("requests"),
            self.in_flight.part("in_flight"),
            self.peer_queues.part("peer_queues"),
            self.coordinator.part("coordinator_rows"),
            self.replica.part("replica_rows"),
        ]
    }
}

impl Default for Memory {
    fn default() -> Self {
        Self::new(&Config::default().memory_sizes(Machine::STANDARD), LARGE_BYTES)
    }
}

/// Returns the memory that this process has in RAM. Mapped files count, but the page cache does not.
pub fn resident_bytes() -> Option<usize> {
    let (mut system, pid) = (System::new().ok()?, sysinfo::get_current_pid().ok()?);
    let only_memory = ProcessRefreshKind::nothing().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, only_memory);
    system.process(pid)?.memory().try_into().ok()
}
