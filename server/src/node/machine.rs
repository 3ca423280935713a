//! Measures the memory, cores and disk that this process may use, and sizes the node for them.
//! Also reads the machine's name.

use std::path::{self, Path};
use std::{fs, thread};

use rustix::fs::statvfs;
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

use crate::config::{Config, Machine, StoreSizes};

/// Chooses the sizes that `config` leaves open, and writes them into it, so that the node reports
/// the effective values as its settings.
pub(super) fn size_store(config: &mut Config) -> StoreSizes {
    let machine = config.limit(Machine {
        memory_bytes: memory_bytes().unwrap_or(Machine::STANDARD.memory_bytes),
        cores: thread::available_parallelism().map_or(Machine::STANDARD.cores, usize::from),
        disk_bytes: disk_bytes(&config.node.data_dir).unwrap_or(Machine::STANDARD.disk_bytes),
    });
    config.set_memory_sizes(machine);
    let sizes = config.store.sizes(machine);
    config.store.set_sizes(sizes);
    tracing::info!(
        memory_mib = machine.memory_bytes >> 20, cores = machine.cores,
        cache = %sizes.cache, memtables = %sizes.memtables, wal = %sizes.wal,
        background_jobs = sizes.background_jobs, commit_lanes = sizes.commit_lanes, "store sizes"
    );
    sizes
}

/// Returns the memory that the node may use, in bytes.
pub fn memory_limit(config: &Config) -> u64 {
    let memory_bytes = memory_bytes().unwrap_or(Machine::STANDARD.memory_bytes);
    config.limit(Machine { memory_bytes, ..Machine::STANDARD }).memory_bytes
}

/// Returns the name that operators see. Nodes on loopback addresses share one machine, so its host
/// name would not tell them apart.
pub(super) fn node_name(config: &Config) -> Option<String> {
    let mut name = config.node.name.clone();
    if name.is_empty() && !config.listen.advertised().is_loopback() {
        name = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    }
    Some(name.trim().to_owned()).filter(|name| !name.is_empty())
}

/// Returns the lowest memory limit of this process's cgroup and its ancestors, in cgroup v1 or v2.
/// Without a limit, returns the machine's memory.
fn memory_bytes() -> Option<u64> {
    let mut system = System::new().ok()?;
    system.refresh_memory();
    let machine_bytes = Some(system.total_memory()).filter(|bytes| *bytes > 0)?;
    let own = sysinfo::get_current_pid().ok().and_then(|pid| {
        let only_this = ProcessesToUpdate::Some(&[pid]);
        system.refresh_processes_specifics(only_this, false, ProcessRefreshKind::nothing());
        system.process(pid)?.cgroup_limits()
    });
    // In some containers only the root of the cgroup file system is readable.
    let limits = own.or_else(|| system.cgroup_limits());
    let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let high = memory_high(Path::new("/sys/fs/cgroup"), &cgroups);
    [Some(machine_bytes), limits.map(|it| it.total_memory), high].into_iter().flatten().min()
}

/// Returns the lowest `memory.high` of a cgroup v2 and its ancestors. Above it, the kernel throttles
/// the process. `cgroups` is the text of `/proc/self/cgroup`.
fn memory_high(mount: &Path, cgroups: &str) -> Option<u64> {
    let own = cgroups.lines().find_map(|line| line.strip_prefix("0::/"))?;
    let files = Path::new(own).ancestors().map(|group| mount.join(group).join("memory.high"));
    files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).min()
}

/// Returns the size of the file system that holds `data_dir`, which may not exist yet.
fn disk_bytes(data_dir: &Path) -> Option<u64> {
    let disk = path::absolute(data_dir).ok()?.ancestors().find_map(|dir| statvfs(dir).ok())?;
    Some(disk.f_blocks.saturating_mul(disk.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_and_disk_are_measured_before_the_data_directory_exists() {
        assert!(memory_bytes().is_some_and(|bytes| bytes > 0));
        assert_eq!(disk_bytes(Path::new("not/created/yet")), disk_bytes(Path::new(".")));
    }

    #[test]
    fn the_lowest_memory_high_of_a_cgroup_and_its_ancestors_counts() {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir_all(mount.path().join("slice/service")).unwrap();
        for (group, high, expected) in [
            ("slice/service", "max\n", None),
            ("slice/service", "8192\n", Some(8_192)),
            ("slice", "16384\n", Some(8_192)),
            ("", "4096\n", Some(4_096)),
        ] {
            fs::write(mount.path().join(group).join("memory.high"), high).unwrap();
            assert_eq!(memory_high(mount.path(), "1:cpu:/\n0::/slice/service\n"), expected);
        }
        assert_eq!(memory_high(mount.path(), "0::/\n"), Some(4_096), "in a container");
    }

    #[test]
    fn the_settings_show_the_chosen_sizes() {
        let mut config = Config::default();
        let sizes = size_store(&mut config);
        for (key, value) in [
            ("store.cache_bytes", sizes.cache.to_string()),
            ("store.memtable_bytes", sizes.memtables.to_string()),
            ("store.background_jobs", sizes.background_jobs.to_string()),
        ] {
            assert!(config.settings().contains(&(key.to_owned(), value)), "{key}");
        }
    }
}
