//! Chooses the store's cache, memtables, WAL limit and background jobs for a machine.
//!
//! A configured value always wins. The rule is pure: `node/machine` measures the machine.

use super::{ByteSize, StoreConfig};

/// The cache gets one part in this many of the memory. The rest is for requests, the index of range
/// deletes and the page cache, which holds compressed SSTables.
const CACHE_PART: u64 = 4;

/// A small machine may spend one part in this many of its memory to reach [`CACHE_STANDARD_MIB`].
const SMALL_CACHE_PART: u64 = 3;

const CACHE_MIN_MIB: u64 = 8;
const CACHE_STANDARD_MIB: u64 = 256;

/// The memtables count against the cache, and get one part in this many of it.
const MEMTABLE_PART: u64 = 4;

const MEMTABLE_STANDARD_MIB: u64 = 64;

/// A restart replays a WAL of this size, and a compaction needs four times as much free space.
const MEMTABLE_MAX_MIB: u64 = 256;

/// Memtables above the standard size get at most one part in this many of the disk. The space that
/// is kept free for a compaction then stays below 2 % of it.
const DISK_PART: u64 = 256;

/// One job flushes and one compacts.
const JOBS_MIN: u16 = 2;

/// All writes pass through one commit loop, and each concurrent compaction needs free disk space.
const JOBS_MAX: u16 = 8;

const CORES_PER_JOB: usize = 2;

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
}

impl StoreConfig {
    /// Returns the configured sizes, and chooses the others for `machine`.
    pub fn sizes(&self, machine: Machine) -> StoreSizes {
        let memory_mib = machine.memory_bytes >> 20;
        let floor_mib = (memory_mib / SMALL_CACHE_PART).clamp(CACHE_MIN_MIB, CACHE_STANDARD_MIB);
        let cache_mib = (memory_mib / CACHE_PART).max(floor_mib);
        let cache = self.cache_bytes.unwrap_or(mib(cache_mib));
        // A small disk or a small configured cache only prevents growth beyond the standard size.
        let room_mib = (cache.bytes() / MEMTABLE_PART).min(machine.disk_bytes / DISK_PART) >> 20;
        let ceiling_mib = room_mib.clamp(MEMTABLE_STANDARD_MIB, MEMTABLE_MAX_MIB);
        let memtables_mib = (cache_mib / MEMTABLE_PART).min(ceiling_mib);
        let memtables = self.memtable_bytes.unwrap_or(mib(memtables_mib));
        let jobs = u16::try_from(machine.cores / CORES_PER_JOB).unwrap_or(u16::MAX);
        let background_jobs = match self.background_jobs {
            0 => jobs.clamp(JOBS_MIN, JOBS_MAX),
            configured => configured,
        };
        // A smaller WAL would force flushes before the memtables are full.
        let wal = memtables.max(mib(MEMTABLE_STANDARD_MIB));
        StoreSizes { cache, memtables, wal, background_jobs }
    }

    /// Sets all sizes, so that they no longer depend on the machine.
    pub fn set_sizes(&mut self, sizes: StoreSizes) {
        self.cache_bytes = Some(sizes.cache);
        self.memtable_bytes = Some(sizes.memtables);
        self.background_jobs = sizes.background_jobs;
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
        let StoreSizes { cache, memtables, wal, background_jobs } = config.sizes(machine);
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
    fn a_small_disk_limits_the_memtables() {
        let memtables = |disk| figures(&StoreConfig::default(), machine(24 * GIB, 8, disk)).0[1];
        assert_eq!([GIB, 16 * GIB, 32 * GIB, 64 * GIB].map(memtables), [64, 64, 128, 256]);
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
