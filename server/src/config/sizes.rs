//! Divides a machine's memory, and chooses the store's WAL limit and background jobs.
//!
//! ```text
//! the cache        with the index of range deletes and anti-entropy, which follow from it
//! the rest, in 16ths   3 requests   3 vectors   2 coordinator   2 peer queues   1 replica
//!                      1 in flight   1 prepared statements   3 for everything that is not counted
//! ```
//!
//! A configured value always wins. The rule is pure: `node/machine` measures the machine.

use super::{ByteSize, Config, StoreConfig};

/// The cache gets one part in this many of the memory. The rest is for requests, the index of range
/// deletes and the page cache, which holds compressed SSTables.
const CACHE_DIVISOR: u64 = 4;

/// A small machine may spend one part in this many of its memory to reach [`CACHE_STANDARD_MIB`].
const SMALL_CACHE_DIVISOR: u64 = 3;

const CACHE_MIN_MIB: u64 = 8;
const CACHE_STANDARD_MIB: u64 = 256;

/// The memtables count against the cache, and get one part in this many of it.
const MEMTABLE_DIVISOR: u64 = 4;

const MEMTABLE_STANDARD_MIB: u64 = 64;

/// A restart replays a WAL of this size, and a compaction needs four times as much free space.
const MEMTABLE_MAX_MIB: u64 = 256;

/// Memtables above the standard size get at most one part in this many of the disk. The space that
/// is kept free for a compaction then stays below 2 % of it.
const DISK_DIVISOR: u64 = 256;

/// One job flushes and one compacts.
const JOBS_MIN: u16 = 2;

/// Each concurrent compaction needs free disk space.
const JOBS_MAX: u16 = 8;

const CORES_PER_JOB: usize = 2;

/// Committing is less than half of a node's work for a write, and a machine with fewer than twice
/// this many cores gains nothing from smaller groups.
const CORES_PER_LANE: usize = 3;

/// More lanes would wait for the work that RocksDB does for one batch at a time.
const LANES_MAX: u8 = 8;

/// More memory for requests only lengthens queues, so a 16th counts as at most this much for each
/// core, and for at least [`CORES_MIN`] cores.
const PART_MIB_PER_CORE: u64 = 22;
const CORES_MIN: usize = 4;

const PREPARED_MAX_MIB: u64 = 256;

/// The resources that a node may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Machine {
    /// The memory limit of the node's cgroup, or else the machine's memory.
    pub memory_bytes: u64,
    /// The number of cores that the cgroup and the CPU affinity allow.
    pub cores: usize,
    /// The size of the file system with the data directory.
    pub disk_bytes: u64,
}

impl Machine {
    /// A machine that gets the standard sizes. Its figures replace those that cannot be measured.
    pub const STANDARD: Self = Self { memory_bytes: 1 << 30, cores: 2, disk_bytes: 16 << 30 };
}

/// The sizes that a store runs with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreSizes {
    /// The caches for rows, pages and blocks together.
    pub cache: ByteSize,
    /// The memtables of all column families.
    pub memtables: ByteSize,
    /// The size of the WAL that forces a flush.
    pub wal: ByteSize,
    /// The number of concurrent flushes and compactions.
    pub background_jobs: u16,
    /// The number of commit lanes.
    pub commit_lanes: u8,
}

/// The limits of the parts of the memory budget beside the store's, in bytes. [`crate::memory`]
/// describes most of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemorySizes {
    /// The large requests and responses of clients.
    pub requests: usize,
    /// All requests in flight.
    pub in_flight: usize,
    /// Large rows, as a coordinator.
    pub coordinator: usize,
    /// Large rows, as a replica.
    pub replica: usize,
    /// Large messages for other nodes.
    pub peer_queues: usize,
    /// The vectors of all indexes.
    pub vectors: usize,
    /// The cache of prepared statements.
    pub prepared: usize,
}

impl Config {
    /// Returns `machine` with the configured memory, if there is one.
    pub fn limit(&self, machine: Machine) -> Machine {
        let memory_bytes = self.node.memory_bytes.map_or(machine.memory_bytes, ByteSize::bytes);
        Machine { memory_bytes, ..machine }
    }

    /// Returns the configured sizes, and divides what the store leaves of `machine` among the others.
    pub fn memory_sizes(&self, machine: Machine) -> MemorySizes {
        let machine = self.limit(machine);
        let memory_mib = machine.memory_bytes >> 20;
        // The index of range deletes takes a quarter of the cache on top, and anti-entropy 3/16.
        let store_mib = (self.store.sizes(machine).cache.bytes() >> 20) * 23 / 16;
        let part_mib = (memory_mib.saturating_sub(store_mib).max(memory_mib / 4) / 16).max(1);
        let busy_mib = part_mib.min(PART_MIB_PER_CORE * machine.cores.max(CORES_MIN) as u64);
        let parts = |count| mib(count * busy_mib).as_len();
        MemorySizes {
            requests: self.cql.memory_max.map_or(parts(3), ByteSize::as_len),
            in_flight: parts(1),
            coordinator: parts(2),
            replica: parts(1),
            peer_queues: parts(2),
            vectors: self.indexes.vector_bytes_max.unwrap_or(mib(3 * part_mib)).as_len(),
            prepared: mib(part_mib.min(PREPARED_MAX_MIB)).as_len(),
        }
    }

    /// Sets the memory sizes that have a setting, so that the node reports their effective values.
    pub fn set_memory_sizes(&mut self, machine: Machine) {
        let sizes = self.memory_sizes(machine);
        self.node.memory_bytes.get_or_insert(mib(machine.memory_bytes >> 20));
        self.cql.memory_max.get_or_insert(mib(sizes.requests as u64 >> 20));
        self.indexes.vector_bytes_max.get_or_insert(mib(sizes.vectors as u64 >> 20));
    }
}

impl StoreConfig {
    /// Returns the configured sizes, and chooses the others for `machine`.
    pub fn sizes(&self, machine: Machine) -> StoreSizes {
        let memory_mib = machine.memory_bytes >> 20;
        let floor_mib = (memory_mib / SMALL_CACHE_DIVISOR).clamp(CACHE_MIN_MIB, CACHE_STANDARD_MIB);
        let cache_mib = (memory_mib / CACHE_DIVISOR).max(floor_mib);
        let cache = self.cache_bytes.unwrap_or(mib(cache_mib));
        // A small disk or a small configured cache only prevents growth beyond the standard size.
        let room_mib =
            (cache.bytes() / MEMTABLE_DIVISOR).min(machine.disk_bytes / DISK_DIVISOR) >> 20;
        let ceiling_mib = room_mib.clamp(MEMTABLE_STANDARD_MIB, MEMTABLE_MAX_MIB);
        let memtables_mib = (cache_mib / MEMTABLE_DIVISOR).min(ceiling_mib);
        let memtables = self.memtable_bytes.unwrap_or(mib(memtables_mib));
        let jobs = u16::try_from(machine.cores / CORES_PER_JOB).unwrap_or(u16::MAX);
        let background_jobs = match self.background_jobs {
            0 => jobs.clamp(JOBS_MIN, JOBS_MAX),
            configured => configured,
        };
        let lanes = u8::try_from(machine.cores / CORES_PER_LANE).unwrap_or(u8::MAX);
        let commit_lanes = match self.commit_lanes {
            0 => lanes.clamp(1, LANES_MAX),
            configured => configured,
        };
        // A smaller WAL would force flushes before the memtables are full.
        let wal = memtables.max(mib(MEMTABLE_STANDARD_MIB));
        StoreSizes { cache, memtables, wal, background_jobs, commit_lanes }
    }

    /// Sets all sizes, so that they no longer depend on the machine.
    pub fn set_sizes(&mut self, sizes: StoreSizes) {
        self.cache_bytes = Some(sizes.cache);
        self.memtable_bytes = Some(sizes.memtables);
        self.background_jobs = sizes.background_jobs;
        self.commit_lanes = sizes.commit_lanes;
    }
}

fn mib(count: u64) -> ByteSize {
    ByteSize::mib(u32::try_from(count).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1_024;

    fn machine(memory_mib: u64, cores: usize, disk_mib: u64) -> Machine {
        Machine { memory_bytes: memory_mib << 20, cores, disk_bytes: disk_mib << 20 }
    }

    /// Returns the cache, the memtables and the WAL in MiB, and the background jobs.
    fn figures(config: &StoreConfig, machine: Machine) -> ([u64; 3], u16) {
        let StoreSizes { cache, memtables, wal, background_jobs, .. } = config.sizes(machine);
        ([cache, memtables, wal].map(|size| size.bytes() >> 20), background_jobs)
    }

    #[test]
    fn sizes_follow_the_machine() {
        for (machine, expected) in [
            (machine(0, 0, 0), ([8, 2, 64], 2)),
            (machine(128, 1, GIB), ([42, 10, 64], 2)),
            (machine(512, 1, 100 * GIB), ([170, 42, 64], 2)),
            (machine(768, 2, GIB), ([256, 64, 64], 2)),
            (Machine::STANDARD, ([256, 64, 64], 2)),
            (machine(2 * GIB, 2, 100 * GIB), ([512, 128, 128], 2)),
            (machine(24 * GIB, 8, 500 * GIB), ([6 * GIB, 256, 256], 4)),
            (machine(512 * GIB, 128, 8_000 * GIB), ([128 * GIB, 256, 256], 8)),
        ] {
            assert_eq!(figures(&StoreConfig::default(), machine), expected, "{machine:?}");
        }
    }

    #[test]
    fn all_parts_of_the_memory_fit_into_it_and_configured_ones_win() {
        let mut config = Config::default();
        let in_mib = |config: &Config, machine| {
            let MemorySizes { requests, vectors, coordinator, peer_queues, .. } =
                config.memory_sizes(machine);
            [requests, vectors, coordinator, peer_queues].map(|bytes| bytes >> 20)
        };
        for memory_mib in [256, 512, 768, GIB, 2 * GIB, 24 * GIB, 512 * GIB] {
            let machine = machine(memory_mib, 64, 100 * GIB);
            let MemorySizes { in_flight, replica, prepared, .. } = config.memory_sizes(machine);
            let store = config.store.sizes(machine).cache.as_len() * 23 / 16;
            let sum = in_mib(&config, machine).iter().sum::<usize>()
                + ((in_flight + replica + prepared + store) >> 20);
            assert!(sum as u64 <= memory_mib * 91 / 100, "{sum} of {memory_mib} MiB");
        }
        let large = machine(24 * GIB, 2, 100 * GIB);
        assert_eq!(in_mib(&config, large), [264, 2_952, 176, 176]);
        config.node.memory_bytes = Some(mib(512));
        assert_eq!(in_mib(&config, large), [48, 48, 32, 32]);
        (config.cql.memory_max, config.indexes.vector_bytes_max) = (Some(mib(7)), Some(mib(GIB)));
        assert_eq!(in_mib(&config, large), [7, 1_024, 32, 32]);
    }

    #[test]
    fn a_small_disk_limits_the_memtables() {
        let memtables = |disk| figures(&StoreConfig::default(), machine(24 * GIB, 8, disk)).0[1];
        assert_eq!([GIB, 16 * GIB, 32 * GIB, 64 * GIB].map(memtables), [64, 64, 128, 256]);
    }

    #[test]
    fn commit_lanes_follow_the_cores() {
        let lanes = |cores| StoreConfig::default().sizes(machine(GIB, cores, GIB)).commit_lanes;
        assert_eq!([1, 5, 6, 16, 1_000].map(lanes), [1, 1, 2, 5, 8]);
    }

    #[test]
    fn configured_sizes_win() {
        let large = machine(512 * GIB, 128, 8_000 * GIB);
        let config = |cache: Option<u64>, memtables: Option<u64>, background_jobs| StoreConfig {
            cache_bytes: cache.map(mib),
            memtable_bytes: memtables.map(mib),
            background_jobs,
            ..StoreConfig::default()
        };
        assert_eq!(figures(&config(Some(0), Some(1), 1), large), ([0, 1, 64], 1));
        assert_eq!(figures(&config(Some(32), None, 0), large), ([32, 64, 64], 8));
        assert_eq!(figures(&config(Some(512), None, 0), large), ([512, 128, 128], 8));
        assert_eq!(figures(&config(None, Some(GIB), 32), large), ([128 * GIB, GIB, GIB], 32));
    }

    #[test]
    fn sizes_that_were_set_are_the_same_on_every_machine() {
        let mut config = StoreConfig::default();
        let sizes = config.sizes(machine(24 * GIB, 8, 500 * GIB));
        config.set_sizes(sizes);
        assert_eq!(config.sizes(Machine::STANDARD), sizes);
    }
}
