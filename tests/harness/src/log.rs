//! Checks node logs: a test must list the warnings and errors that it expects.

/// Phrases that live nodes log when a peer goes down or comes back.
pub const PEER_LOSS: &[&str] =
    &["is down", "unreachable", "connection", "cannot connect", "is behind"];

/// Phrases that a node logs when it detects corruption.
pub const DAMAGE: &[&str] = &[
    "damaged",
    "salvag",
    "cannot be opened",
    "cannot be read",
    "Input/output error",
    // Any job may be writing when a compaction finds the damage.
    "no longer accepts writes",
    "the store has failed",
    // A peer logs this if its repair session reaches a bad sector.
    "refused: store failed",
    "rocksdb",
    "took a new store id",
    LOST_WRITES,
];

/// The phrase that a node logs if it cannot recover its rows from other nodes.
pub const LOST_WRITES: &str = "no other replica has them";

/// The phrase that a node logs if its data directory is older than its peers remember.
pub const ROLLED_BACK: &str = "the data directory was rolled back";

/// The phrase that nodes log when a handshake was delayed, in transit or by a paused process or
/// machine. The delay looks like clock skew, and can occur in any test.
pub const LATE_GREETING: &str = "the clocks of two nodes differ";

/// The phrase with which a program of the `dev` profile says that it is slow.
pub const UNOPTIMIZED: &str = "this build is not optimized";

/// The phrase that a node logs after the correction of a clock that was ahead.
pub const CLOCK_RETURNED: &str = "has returned to the wall clock";

/// The warnings, errors and panics of a log that contain none of the listed phrases.
pub fn unlisted<'log>(log: &'log str, listed: &[&str]) -> Vec<&'log str> {
    log.lines()
        .filter(|line| is_alarm(line))
        .filter(|line| is_panic(line) || !listed.iter().any(|phrase| line.contains(phrase)))
        .collect()
}

/// The last lines of a log.
pub fn tail(log: &str, lines: usize) -> &str {
    let newline = log.trim_end().rmatch_indices('\n').nth(lines.saturating_sub(1));
    newline.map_or(log, |(at, _)| &log[at + 1..])
}

/// Whether a line is a warning, error or panic. The format is `TIME LEVEL target: message`.
fn is_alarm(line: &str) -> bool {
    matches!(line.split_whitespace().nth(1), Some("WARN" | "ERROR")) || is_panic(line)
}

pub(crate) fn is_panic(line: &str) -> bool {
    line.contains("panicked at")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first line mentions an error, but is not one.
    const LOG: &str = "\
2026-11-20T16:10:34.100000Z  INFO starling_server::node: 0 ERROR lines
2026-11-20T16:10:35.100000Z  WARN starling_server::membership::gossip: node 2 is down
2026-11-20T16:10:36.100000Z ERROR starling_server::store: disk full
";

    #[test]
    fn warnings_and_errors_must_be_listed() {
        assert_eq!(unlisted(LOG, &[]).len(), 2);
        assert_eq!(unlisted(LOG, &["is down"]).len(), 1);
        assert!(unlisted(LOG, &["is down", "disk full"]).is_empty());
    }

    #[test]
    fn a_panic_cannot_be_listed() {
        let log = "thread 'main' panicked at server/src/node.rs:1:1:";
        assert_eq!(unlisted(log, &["panicked", "main"]), [log]);
    }

    #[test]
    fn a_tail_has_the_last_lines() {
        assert_eq!(tail("a\nb\nc\n", 1), "c\n");
        assert_eq!(tail("a\nb\nc\n", 2), "b\nc\n");
        assert_eq!(tail("a\nb\n", 9), "a\nb\n");
        assert_eq!(tail("", 3), "");
    }
}
