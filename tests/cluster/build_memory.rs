//! The check with which a build stops at its start if it would run out of memory.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{place, wait};

/// Returns the output on a machine with 8.1 GB of memory, 1 GB of swap and these cgroup files. It
/// is empty if the build may start.
fn check(build: &str, setting: &str, limits: &[(&str, &str)]) -> Result<String> {
    let scratch = place::scratch("build-memory")?;
    let root = scratch.path();
    fs::create_dir_all(root.join("proc/self"))?;
    fs::write(root.join("proc/meminfo"), "MemTotal:  8000000 kB\nSwapTotal:  1000000 kB\n")?;
    fs::write(root.join("proc/self/cgroup"), "4:memory:/outer/inner\n0::/outer/inner\n")?;
    for (file, limit) in limits {
        let path = root.join("sys/fs/cgroup").join(file);
        fs::create_dir_all(path.parent().context("no directory")?)?;
        fs::write(path, limit)?;
    }
    let mut command = Command::new(place::repository().join("package/check-memory"));
    command.arg(build).arg(root).env("MEMORY_CHECK", setting);
    let outcome = wait::run(&mut command, Duration::from_mins(2))?;
    ensure!(outcome.status.success() == outcome.stderr.is_empty(), "{}", outcome.stderr);
    Ok(outcome.stdout + &outcome.stderr)
}

#[test]
fn the_lowest_limit_decides_whether_a_build_starts() -> Result<()> {
    let unlimited =
        [("memory.max", "max"), ("memory/memory.limit_in_bytes", "9223372036854771712")];
    assert_eq!(check("shipped", "", &unlimited)?, "");
    let of_parent = [("outer/inner/memory.max", "max"), ("outer/memory.max", "2000000000")];
    let without_swap = [("memory.max", "3000000000"), ("memory.swap.max", "0")];
    let in_v1 = [("memory/outer/inner/memory.limit_in_bytes", "2000000000")];
    let with_swap_in_v1 = [("memory/memory.memsw.limit_in_bytes", "3000000000")];
    for limits in [&of_parent[..], &without_swap, &in_v1, &with_swap_in_v1] {
        let refusal = check("shipped", "", limits)?;
        ensure!(refusal.contains("needs 4.3 GB") && refusal.contains("has 3.0 GB"), "{refusal}");
        assert_eq!(check("quick", "", limits)?, "");
    }
    assert_eq!(check("units", "", &unlimited)?, "2\n");
    assert_eq!(check("units", "off", &of_parent)?, "1\n");
    assert_eq!(check("shipped", "off", &of_parent)?, "");
    Ok(())
}
