//! Checks that this CPU has the instructions that the binary was compiled for.
//!
//! Without hardware support, checksums of blocks, logs and messages take a fifth of a request's
//! time. The binary therefore requires these instructions, which all processors since 2010 have. On
//! an older CPU it would crash at the first one with no explanation, so every command checks at
//! startup.

use std::fs;

/// The instruction sets, by their Linux names, and whether this build uses each.
const USED: &[(&str, bool)] = &[
    ("sse4_2", cfg!(all(target_arch = "x86_64", target_feature = "sse4.2"))),
    ("popcnt", cfg!(all(target_arch = "x86_64", target_feature = "popcnt"))),
];

/// A pointer to the build instructions.
const README: &str = "see docs/performance.md for build instructions";

/// Returns an error message if this CPU cannot run the binary. Returns `None` if it can, or if its
/// features are unknown.
pub(crate) fn refusal() -> Option<String> {
    // Only Linux has this file.
    let known = fs::read_to_string("/proc/cpuinfo").ok()?;
    let lacking = lacking(&known, USED)?;
    Some(format!(
        "this program is built for processors with {lacking}, which this one lacks. In a virtual \
         machine, choose the CPU type `host` or x86-64-v2; otherwise {README}"
    ))
}

/// Returns a warning if the binary was compiled without the checksum instructions.
pub(crate) fn warning() -> Option<String> {
    let is_slow = cfg!(target_arch = "x86_64") && USED.iter().any(|(_, is_used)| !is_used);
    is_slow.then(|| {
        format!("this build does not use the CPU's checksum instructions and is slower: {README}")
    })
}

/// Lists the instruction sets that the binary uses but `cpuinfo` does not report.
fn lacking(cpuinfo: &str, used: &[(&str, bool)]) -> Option<String> {
    let flags = cpuinfo.lines().find_map(|line| line.strip_prefix("flags")?.split_once(':'))?.1;
    let has = |name: &str| flags.split_whitespace().any(|flag| flag == name);
    let lacking = used.iter().filter(|(name, is_used)| *is_used && !has(name));
    let names: Vec<_> = lacking.map(|(name, _)| *name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_required_but_missing_cpu_feature_is_named() {
        let used = [("sse4_2", true), ("popcnt", true), ("avx2", false)];
        let old = "processor\t: 0\nflags\t\t: fpu sse2 popcnt\n";
        assert_eq!(lacking(old, &used), Some("sse4_2".to_owned()));
        assert_eq!(lacking("flags\t: sse4_2 popcnt", &used), None);
        assert_eq!(lacking("Features : fp asimd", &used), None, "another kind of processor");
    }
}
