//! The rules of a point-in-time restore: which entries of a later backup's change logs turn an
//! older backup into the table as it was at a time.
//!
//! A store logs a row in the same batch in which it merges it. Its older checkpoint and the entries
//! after that checkpoint's last one therefore have every write that the store has acknowledged.
//!
//! Invariant: no entry from before the older backup is read. Its tombstone may have been purged.

use std::collections::{BTreeMap, BTreeSet};

use ring::StoreId;

/// A checkpoint ends within two minutes. A log whose numbers are further ahead of its start has
/// followed a clock that was wrong.
const AHEAD_MAX_US: u64 = 180_000_000;

/// One store's log of the table, as a checkpoint has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogCopy {
    /// The store's wall time just before the checkpoint, in microseconds since the Unix epoch.
    pub taken_us: u64,
    /// Whether the node knew of the log at that time, so that it has logged all later writes.
    pub is_logging: bool,
    /// The number of the last entry that was removed.
    pub trimmed: u64,
    /// The number of the last entry that was appended.
    pub last: u64,
}

/// The logs of the table in one backup.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BackupLogs {
    /// The stores of all members.
    pub members: BTreeSet<StoreId>,
    /// The stores whose parts the backup has.
    pub parts: BTreeMap<StoreId, LogCopy>,
}

/// Why the backups may lack writes that a store has acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the causes")]
pub enum LogLoss {
    #[error("the older backup lacks its part")]
    NoOlderPart,
    #[error("the later backup lacks its part")]
    NoLaterPart,
    #[error("it has left the cluster or taken a new store id between the backups")]
    Ended,
    #[error("it did not know of cdc = true at the time of the older backup")]
    BeganLater,
    #[error("it has removed entries, because of cdc.retention, cdc.bytes_max or an erasure")]
    Trimmed,
    #[error("its disk has gone back to before the older backup")]
    RolledBack,
    #[error("its clock has been ahead, so its entries have wrong times")]
    ClockAhead,
}

/// The time is not between the backups. The bounds are in microseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutsideBackups {
    /// The older backup may have writes up to this time.
    Before(u64),
    /// The later backup may lack the writes after this time.
    After(u64),
}

/// Which logs are read, and which are incomplete.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplayPlan {
    /// Each of these logs is read after this number.
    pub positions: BTreeMap<StoreId, u64>,
    /// The incomplete logs. What is left of them is still read, if they have a position.
    pub losses: BTreeMap<StoreId, LogLoss>,
}

impl LogCopy {
    fn is_ahead(&self) -> bool {
        self.last > self.taken_us.saturating_add(AHEAD_MAX_US)
    }

    /// The time of the latest write that the checkpoint may have.
    fn ended_us(&self) -> u64 {
        if self.is_ahead() { self.taken_us } else { self.taken_us.max(self.last) }
    }
}

impl ReplayPlan {
    /// Plans a restore to `until_us`. `ended` has the stores that have ended between the backups.
    ///
    /// # Errors
    /// [`OutsideBackups`] unless the time lies between all parts of the two backups.
    pub fn new(
        older: &BackupLogs,
        later: &BackupLogs,
        ended: &BTreeSet<StoreId>,
        until_us: u64,
    ) -> Result<Self, OutsideBackups> {
        let earliest_us = older.parts.values().map(LogCopy::ended_us).max().unwrap_or(0);
        let latest_us = later.parts.values().map(|copy| copy.taken_us).min().unwrap_or(0);
        if until_us < earliest_us {
            return Err(OutsideBackups::Before(earliest_us));
        }
        if until_us > latest_us {
            return Err(OutsideBackups::After(latest_us));
        }
        let mut stores = ended.clone();
        for backup in [older, later] {
            stores.extend(backup.members.iter().chain(backup.parts.keys()));
        }
        let mut plan = Self::default();
        for store in stores {
            let loss = match (older.parts.get(&store), later.parts.get(&store)) {
                (_, None) if later.members.contains(&store) => Some(LogLoss::NoLaterPart),
                (_, None) => Some(LogLoss::Ended),
                (None, Some(_)) if older.members.contains(&store) => Some(LogLoss::NoOlderPart),
                (base, Some(copy)) => {
                    // A store that has joined since has logged nothing before the older backup.
                    plan.positions.insert(store, base.map_or(0, |base| base.last));
                    loss_between(base, copy)
                }
            };
            plan.losses.extend(loss.map(|loss| (store, loss)));
        }
        Ok(plan)
    }
}

/// Whether each acknowledged write is still in some log, if it was in `copies` and `lost` are lost.
pub fn has_every_write(lost: usize, copies: u16) -> bool {
    lost < usize::from(copies)
}

fn loss_between(older: Option<&LogCopy>, later: &LogCopy) -> Option<LogLoss> {
    let position = older.map_or(0, |older| older.last);
    if older.is_some_and(|older| !older.is_logging) {
        Some(LogLoss::BeganLater)
    } else if later.last < position {
        Some(LogLoss::RolledBack)
    } else if later.trimmed > position {
        Some(LogLoss::Trimmed)
    } else if later.is_ahead() || older.is_some_and(LogCopy::is_ahead) {
        Some(LogLoss::ClockAhead)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_US: u64 = 3_600_000_000;
    const STORE: StoreId = StoreId(1);
    const OLDER: LogCopy = LogCopy { taken_us: 100, is_logging: true, trimmed: 0, last: 90 };
    const LATER: LogCopy = LogCopy { taken_us: 200, is_logging: true, trimmed: 90, last: 190 };

    fn backup(is_member: bool, part: Option<LogCopy>) -> BackupLogs {
        let members = is_member.then_some(STORE).into_iter().collect();
        let mut logs = BackupLogs { members, parts: BTreeMap::new() };
        logs.parts.extend(part.map(|copy| (STORE, copy)));
        logs
    }

    /// Returns the position and the loss of one store, beside another whose log is whole.
    fn fate(
        mut older: BackupLogs,
        mut later: BackupLogs,
        ended: &[StoreId],
    ) -> (Option<u64>, Option<LogLoss>) {
        older.parts.insert(StoreId(2), OLDER);
        later.parts.insert(StoreId(2), LATER);
        let plan = ReplayPlan::new(&older, &later, &ended.iter().copied().collect(), 150).unwrap();
        assert!(!plan.losses.contains_key(&StoreId(2)));
        (plan.positions.get(&STORE).copied(), plan.losses.get(&STORE).copied())
    }

    #[test]
    fn the_time_must_follow_every_write_of_the_older_backup() {
        let later = backup(true, Some(LATER));
        let refusal = |last, until_us| {
            let older = backup(true, Some(LogCopy { last, ..OLDER }));
            ReplayPlan::new(&older, &later, &BTreeSet::new(), until_us).err()
        };
        assert_eq!(refusal(90, 99), Some(OutsideBackups::Before(100)));
        assert_eq!(refusal(110, 109), Some(OutsideBackups::Before(110)));
        assert_eq!([refusal(90, 100), refusal(110, 110), refusal(90, 200)], [None; 3]);
        assert_eq!(refusal(90, 201), Some(OutsideBackups::After(200)));
        assert_eq!(refusal(HOUR_US, 150), None, "a wrong number is a loss, and not a bound");
    }

    #[test]
    fn a_log_with_a_gap_is_lost_but_still_read() {
        for (older, later, loss) in [
            (OLDER, LATER, None),
            (OLDER, LogCopy { trimmed: 91, ..LATER }, Some(LogLoss::Trimmed)),
            (OLDER, LogCopy { trimmed: 0, last: 89, ..LATER }, Some(LogLoss::RolledBack)),
            (OLDER, LogCopy { last: HOUR_US, ..LATER }, Some(LogLoss::ClockAhead)),
            (LogCopy { is_logging: false, ..OLDER }, LATER, Some(LogLoss::BeganLater)),
        ] {
            let found = fate(backup(true, Some(older)), backup(true, Some(later)), &[]);
            assert_eq!(found, (Some(90), loss));
        }
    }

    #[test]
    fn only_a_store_that_has_joined_is_read_from_its_beginning() {
        let whole = || backup(true, Some(LogCopy { trimmed: 0, ..LATER }));
        let absent = || backup(false, None);
        let based = || backup(true, Some(OLDER));
        assert_eq!(fate(absent(), whole(), &[]), (Some(0), None));
        let trimmed = backup(true, Some(LATER));
        assert_eq!(fate(absent(), trimmed, &[]), (Some(0), Some(LogLoss::Trimmed)));
        assert_eq!(fate(backup(true, None), whole(), &[]), (None, Some(LogLoss::NoOlderPart)));
        assert_eq!(fate(based(), backup(true, None), &[]), (None, Some(LogLoss::NoLaterPart)));
        assert_eq!(fate(based(), absent(), &[]), (None, Some(LogLoss::Ended)));
        assert_eq!(fate(absent(), absent(), &[STORE]), (None, Some(LogLoss::Ended)));
        assert_eq!(fate(based(), whole(), &[STORE]), (Some(90), None), "a cancelled removal");
    }
}
