//! The retention of change logs: removes entries by age and by size, and logs that have ended.
//!
//! Each removal is one range deletion, which makes the next compaction rewrite the newer files of
//! that log. So a log is trimmed in large steps: an eighth of the size, or a 24th of the age.

use std::collections::VecDeque;
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::try_join_all;
use tokio::time::Instant;

use crate::config::CdcConfig;
use crate::counter::Counter;
use crate::durations::micros;
use crate::replica::TrimPoint;
use crate::store::change_log::{LocalLogId, LocalLogs, LogHead};
use crate::store::engine::EngineError;
use crate::upkeep::JobContext;
use crate::upkeep::steady_time::SteadyTime;

/// The interval between checks of the size.
const PAUSE: Duration = Duration::from_secs(1);

/// Nothing is removed for its age during this time after a start, so that consumers can catch up
/// with a node that was down.
const GRACE: Duration = Duration::from_hours(1);

/// On a full disk, the logs are halved until they have this size. The pause lets compactions free
/// the space of each cut before the next one.
const FULL_DISK_BYTES: u64 = 16 << 20;
const FULL_DISK_PAUSE: Duration = Duration::from_secs(30);

/// The cuts of this many logs share one commit.
const TOGETHER: usize = 256;

/// The retention job.
pub struct LogRetention {
    /// The shared parts of this node.
    pub node: JobContext,
    /// The limits.
    pub limits: CdcConfig,
}

/// Tells the age of entries whose numbers are ahead of the wall clock.
///
/// Numbers never decrease, so they stay in the future after a clock that had jumped is corrected.
#[derive(Default)]
struct FutureNumbers {
    /// The store's last number at some instants, oldest first.
    marks: VecDeque<(Instant, u64)>,
    expired: u64,
}

impl FutureNumbers {
    /// Notes the last number if it is ahead, and returns the last one that is `retention` old.
    fn advance(&mut self, logs: &LocalLogs, now: Instant, retention: Duration) -> u64 {
        let last = logs.last();
        if last > logs.now_us() {
            self.marks.push_back((now, last));
        }
        while let Some(&(_, number)) = self.marks.front().filter(|(at, _)| now - *at >= retention) {
            self.expired = number;
            self.marks.pop_front();
        }
        self.expired
    }
}

impl LogRetention {
    /// Runs until the task is dropped.
    pub async fn run(self) {
        let clock = &self.node.clock;
        let retention = self.limits.retention;
        let retention_us = micros(retention);
        let mut time = SteadyTime::new(clock.as_ref());
        let mut expires_at = clock.now() + retention.min(GRACE);
        let mut halves_at = clock.now();
        let mut future = FutureNumbers::default();
        loop {
            tokio::time::sleep(PAUSE).await;
            let now_us = self.node.cluster.witnessed_us(time.advance(clock.as_ref()));
            let now_us = now_us.and_then(|it| u64::try_from(it).ok()).unwrap_or(0);
            let is_due = clock.now() >= expires_at;
            let expired_us = is_due.then(|| {
                let ahead =
                    future.advance(self.node.replica.commits().logs(), clock.now(), retention);
                now_us.saturating_sub(retention_us).max(ahead)
            });
            match self.round(expired_us, &mut halves_at).await {
                Ok(()) if is_due => expires_at = clock.now() + (retention / 24).min(GRACE),
                Ok(()) => {}
                Err(error) => tracing::debug!(%error, "could not trim the change logs, will retry"),
            }
        }
    }

    async fn round(&self, expired_us: Option<u64>, halves_at: &mut Instant) -> anyhow::Result<()> {
        let replica = &self.node.replica;
        let counters = self.node.replica.counters();
        let logs = replica.commits().logs();
        self.remove_ended().await?;
        if let Some(expired_us) = expired_us {
            let point = |log| replica.last_entry_until(log, expired_us);
            self.trim(&logs.all(), point, &counters.change_bytes_expired).await?;
        }
        let mut all = logs.all();
        let sizes: Vec<u64> = all.iter().map(|(_, head)| head.bytes()).collect();
        let bytes = sizes.iter().sum::<u64>();
        let bytes_max = self.limits.bytes_max.bytes();
        let may_halve = bytes > FULL_DISK_BYTES && self.node.clock.now() >= *halves_at;
        let wanted = if may_halve && replica.engine().room().is_err() {
            *halves_at = self.node.clock.now() + FULL_DISK_PAUSE;
            bytes.min(bytes_max) / 2
        } else if bytes > bytes_max {
            bytes_max - bytes_max / 8
        } else {
            return Ok(());
        };
        let share = fair_share(sizes, wanted);
        all.retain(|(_, head)| head.bytes() > share);
        let point = |log| replica.entry_before_last_bytes(log, share).map(Some);
        self.trim(&all, point, &counters.change_bytes_evicted).await
    }

    /// Removes the logs of earlier store ids, and those that the metadata no longer has.
    async fn remove_ended(&self) -> anyhow::Result<()> {
        let logs = self.node.replica.commits().logs();
        // The heads are read first, so the store id and the metadata are at least as new.
        let all = logs.all();
        let last = logs.last();
        let store = self.node.replica.store_identity().store;
        let Some(snapshot) = self.node.cluster.snapshot() else { return Ok(()) };
        for (id, head) in all {
            let is_current = id == LocalLogId::new(id.log, store)
                && (id.log.since > snapshot.epoch()
                    || snapshot.value.change_logs.get(id.log).is_some());
            if !is_current && (head.bytes() > 0 || head.last < last) {
                self.node.replica.trim_log(id, None).await?;
            }
        }
        Ok(())
    }

    /// Cuts each log at its `point`, and adds the bytes to `removed`.
    async fn trim(
        &self,
        logs: &[(LocalLogId, LogHead)],
        point: impl Fn((LocalLogId, LogHead)) -> Result<Option<TrimPoint>, EngineError>,
        removed: &Counter,
    ) -> anyhow::Result<()> {
        for logs in logs.chunks(TOGETHER) {
            let mut cuts = Vec::new();
            for &(id, head) in logs {
                let Some((number, end)) = point((id, head))? else { continue };
                cuts.push(self.node.replica.trim_log(id, Some((number, end))).map_ok(move |()| {
                    removed.add(end.saturating_sub(head.start));
                }));
            }
            try_join_all(cuts).await?;
        }
        Ok(())
    }
}

/// Returns the size to which the largest logs must be cut so that all have `total` bytes. A busy
/// table therefore does not evict the entries of a quiet one.
fn fair_share(mut sizes: Vec<u64>, mut total: u64) -> u64 {
    sizes.sort_unstable();
    for (size, count) in sizes.iter().zip((1..=sizes.len() as u64).rev()) {
        if *size > total / count {
            return total / count;
        }
        total -= size;
    }
    u64::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_logs_are_cut() {
        assert_eq!(fair_share(vec![500, 10, 90, 300], 400), 150);
        assert_eq!(fair_share(vec![500, 10], 400), 390);
        assert_eq!(fair_share(vec![390, 10], 400), u64::MAX);
    }
}
