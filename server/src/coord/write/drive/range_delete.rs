//! The reads of a range or partition DELETE, and its sweep for writes that were still in flight.
//!
//! ```text
//! read -> delete the rows -> announce the range -> read it from each replica that has confirmed
//!                                                -> delete the cells that the DELETE overtakes
//! ```
//!
//! Only a DELETE with an origin is swept. A replica stamps an earlier write of that client either
//! before the announcement, so that the sweep finds it, or not at all.
//!
//! Invariant: a range is announced after its rows are deleted, so a refused DELETE cancels no
//! write.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future::join_all;
use repair::version::{Origin, Write, WriteWarning, WriteWarnings};
use ring::{Strategy, Tally};
use schema::{KeyRange, PartitionWrite, RangeRead, RowChange, RowKey};
use types::Consistency;

use super::read_first::is_quorum;
use crate::coord::drive::attempt::AttemptError;
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::range::drive::SegmentRead;
use crate::coord::range::page::MergedPage;
use crate::coord::read::gather::Hosts;
use crate::coord::{Coordinator, Slices, SlicesRead};
use crate::faults::plant;
use crate::replica::RangeDelete;

/// The number of ranges that are read or swept at once.
const RANGES_AT_ONCE: usize = 32;

/// The range deletes of one request.
#[derive(Debug)]
pub struct RangeDeleter<'a> {
    coordinator: &'a Coordinator,
    /// The first pages of the next ranges, with the plans from before their read. `None` once
    /// reading ahead has failed or was in vain.
    ahead: Option<VecDeque<(KeyRange, Arc<ReplicaPlan>, MergedPage)>>,
    unswept: Vec<Sweep>,
    /// The replicas that have not confirmed an announcement. The request waits for each only once.
    failed: Hosts,
    warnings: WriteWarnings,
}

/// A range that was read.
#[derive(Debug)]
struct Sweep {
    read: RangeRead,
    /// The plan from before the read, because a replica that has failed since may have a write.
    plan: Arc<ReplicaPlan>,
    origin: Origin,
    write: Box<Write>,
}

impl<'a> RangeDeleter<'a> {
    /// Begins a request.
    pub fn new(coordinator: &'a Coordinator) -> Self {
        let ahead = Some(VecDeque::new());
        let warnings = WriteWarnings::default();
        Self { coordinator, ahead, unswept: Vec::new(), failed: Hosts::new(), warnings }
    }

    /// How many ranges [`Self::read_ahead`] should get now, if any.
    pub fn ranges_wanted(&self) -> Option<usize> {
        self.ahead.as_ref()?.is_empty().then_some(RANGES_AT_ONCE)
    }

    /// Reads the first pages of `ranges` in one round, for the next calls of [`Self::read`]. Those
    /// read each range alone if this fails.
    pub async fn read_ahead(&mut self, next: &RangeRead, ranges: Vec<KeyRange>) {
        let coordinator = self.coordinator;
        let mut level = None;
        let plan = |range: &KeyRange| {
            let key = RowKey::read(range.start().clone()).ok()?;
            let plan = coordinator.replica_plan([&*next.table], key.token(), next.level).ok()?;
            let [of_all, of_quorum] = coordinator.wider_levels(&plan, next.level);
            let widest = of_all.or(of_quorum).unwrap_or(next.level);
            let rows =
                Some(range.within(&key.partition().range())).filter(|rows| !rows.is_empty())?;
            let of_static = key.is_static().then(|| key.partition().static_range());
            let slices: Slices = of_static.into_iter().chain([rows]).collect();
            // One round has one level, so it ends before a range that needs another.
            (*level.get_or_insert(widest) == widest).then_some((plan, slices))
        };
        let (plans, partitions): (Vec<_>, Vec<_>) = ranges.iter().map_while(plan).unzip();
        let Some(level) = level.filter(|_| plans.len() > 1) else { return };
        let read = &RangeRead { level, ..next.clone() };
        let total_rows_max = next.rows_max;
        let slices = SlicesRead { read, partitions: &partitions, total_rows_max, pushdown: None };
        let until = coordinator.clock.now() + coordinator.patience();
        let pages = coordinator.read_slices(&slices, until).await.unwrap_or_default();
        let pages = pages.into_iter().map_while(|page| page.decoded().ok());
        let found = ranges.into_iter().zip(plans).zip(pages);
        let found: VecDeque<_> = found.map(|((range, plan), page)| (range, plan, page)).collect();
        self.ahead = (!found.is_empty()).then_some(found);
    }

    /// Reads a page of the rows to delete. Stand-ins do not count, because they lack most rows.
    /// `sweep` is the write that [`Self::sweep`] executes in the range of that page.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read(
        &mut self,
        read: RangeRead,
        sweep: Option<Box<Write>>,
    ) -> Result<MergedPage, ReadError> {
        let coordinator = self.coordinator;
        // The pages that were read ahead serve only the expected order of ranges.
        self.ahead.take_if(|pages| pages.front().is_some_and(|(range, ..)| *range != read.range));
        let token = *read.tokens.start();
        let (plan, ahead) = match self.ahead.as_mut().and_then(VecDeque::pop_front) {
            Some((_, plan, page)) => (plan, Some(page)),
            None => (coordinator.replica_plan([&*read.table], token, read.level)?, None),
        };
        let sweep = sweep.and_then(|write| {
            let origin = write.change.as_cells()?.origin?;
            Some(Sweep { read: read.clone(), plan: Arc::clone(&plan), origin, write })
        });
        plant!(coordinator.faults, AnnounceFirst, {
            if let Some(sweep) = &sweep {
                self.announce(sweep).await;
            }
        });
        let page = match ahead {
            Some(page) => page,
            None => self.read_widely(&plan, &read).await?,
        };
        if let Some(mut sweep) = sweep {
            // Only the rows of this page get deleted now, so only its range may be announced.
            if let Some(last) = &page.resume_after {
                sweep.read.range = read.range.before(read.range.after(last).start());
            }
            let start = sweep.read.range.start();
            let end = sweep.read.range.end().cloned();
            // Adjacent pages share one announcement.
            match self.unswept.last_mut().map(|unswept| &mut unswept.read) {
                Some(before)
                    if before.tokens == read.tokens && before.range.end() == Some(start) =>
                {
                    before.range = KeyRange::new(before.range.start().clone(), end);
                }
                _ => self.unswept.push(sweep),
            }
        }
        Ok(page)
    }

    /// Sweeps the ranges that were read, whose rows must have been deleted. Returns the warnings of
    /// the request so far. A failure is such a warning, because the DELETE has met its level.
    pub async fn sweep(&mut self) -> WriteWarnings {
        let mut unswept = std::mem::take(&mut self.unswept).into_iter();
        let mut has_failed = false;
        while unswept.len() > 0 && !has_failed {
            let mut running = Vec::new();
            for sweep in unswept.by_ref().take(RANGES_AT_ONCE) {
                running.push(sweep.run(self.coordinator, self.failed.clone()));
            }
            for (is_swept, mut failed, warnings) in join_all(running).await {
                has_failed |= !is_swept;
                failed.retain(|host| !self.failed.contains(host));
                self.failed.extend(failed);
                self.warnings.insert(warnings);
            }
        }
        if has_failed {
            self.warnings.insert(WriteWarning::Unswept);
        }
        self.warnings
    }

    /// Below the quorum levels, first tries a level that includes all live replicas of this data
    /// center, and then a local quorum.
    async fn read_widely(
        &mut self,
        plan: &ReplicaPlan,
        read: &RangeRead,
    ) -> Result<MergedPage, ReadError> {
        let coordinator = self.coordinator;
        let [of_all, of_quorum] = coordinator.wider_levels(plan, read.level);
        let waits = [coordinator.patience(), coordinator.timeouts.read];
        for (wider, wait) in [of_all, of_quorum].into_iter().zip(waits) {
            let Some(level) = wider else { continue };
            let until = coordinator.clock.now() + wait;
            match coordinator.read_range(&RangeRead { level, ..read.clone() }, until).await {
                Ok(page) => return Ok(page),
                // As before other writes, a minority that refuses counts as down.
                Err(_) if wider == of_all && coordinator.clock.now() < until => {}
                Err(_) => self.warnings.insert(WriteWarning::IncompleteRead),
            }
        }
        coordinator.read_range(read, coordinator.read_deadline()).await
    }

    /// Returns the replicas that have confirmed the announcement.
    async fn announce(&mut self, Sweep { read, plan, origin, .. }: &Sweep) -> Hosts {
        let coordinator = self.coordinator;
        let faults = self.coordinator.faults;
        let mut hosts = coordinator.near_replicas(plan);
        hosts.retain(|host| !self.failed.contains(host));
        plant!(faults, DeleteUnannounced, return hosts);
        let delete = RangeDelete::new(*origin, *read.tokens.start(), &read.range);
        // The client should get its warning before its own timeout, which is often ours.
        let mut wait = coordinator.timeouts.write * 3 / 4;
        plant!(faults, ShortWait, wait = coordinator.patience());
        let until = coordinator.clock.now() + wait;
        let announce = async |host| coordinator.client(plan, host, until).announce(&delete).await;
        let responses = join_all(hosts.iter().copied().map(announce)).await;
        let mut confirmed = Hosts::new();
        for (host, mut response) in hosts.into_iter().zip(responses) {
            plant!(faults, ShortWait, response = response.or(Some(true)));
            if let Some(has_stamped) = response {
                confirmed.extend(has_stamped.then_some(host));
            } else {
                self.failed.push(host);
                self.warnings.insert(WriteWarning::Unswept);
            }
        }
        confirmed
    }

    /// Returns `None` if a read or a write fails.
    async fn remove_overtaken(&mut self, sweep: Sweep, hosts: &Hosts) -> Option<()> {
        let coordinator = self.coordinator;
        let Sweep { mut read, origin, write, .. } = sweep;
        let token = *read.tokens.start();
        let level = read.level;
        loop {
            let page = coordinator.read_from_each(&read, hosts).await.ok()?;
            let mut changes = Vec::new();
            for (key, row) in page.rows {
                let row = row.into_siblings()?;
                if row.has_data_from(|other| {
                    origin.has_later_timestamp(other) && !origin.overtakes(other)
                }) {
                    self.warnings.insert(WriteWarning::ClockBehind);
                }
                if row.has_data_from(|other| origin.overtakes(other)) {
                    let table = Arc::clone(&read.table);
                    let key = RowKey::read(key).ok()?;
                    changes.push(RowChange::versioned(table, key, Write::clone(&write), false));
                }
            }
            for write in PartitionWrite::new(token, changes, level).into_parts() {
                coordinator.write(write).await.ok()?;
            }
            match page.resume_after.map(|last| read.range.after(&last)) {
                Some(rest) if !rest.is_empty() => read.range = rest,
                _ => return Some(()),
            }
        }
    }
}

impl Sweep {
    /// Returns whether the range was swept, the replicas that have `failed` so far, and the
    /// warnings.
    async fn run(self, coordinator: &Coordinator, failed: Hosts) -> (bool, Hosts, WriteWarnings) {
        let coordinator = coordinator.for_part();
        let mut part = RangeDeleter { failed, ..RangeDeleter::new(&coordinator) };
        let hosts = part.announce(&self).await;
        let is_swept = !hosts.is_empty() && part.remove_overtaken(self, &hosts).await.is_some();
        (is_swept, part.failed, part.warnings)
    }
}

impl Coordinator {
    /// Returns the levels that [`RangeDeleter::read_widely`] tries before `level`.
    fn wider_levels(&self, plan: &ReplicaPlan, level: Consistency) -> [Option<Consistency>; 2] {
        let near = self.near_replicas(plan).len();
        let required = plan.tally().required();
        let of_all = match near {
            _ if is_quorum(level) || near <= required as usize => None,
            2 => Some(Consistency::Two),
            3 => Some(Consistency::Three),
            _ => (near == plan.targets.replicas.len()).then_some(Consistency::All),
        };
        let of_quorum = (near > 2 && required == 1).then_some(Consistency::LocalQuorum);
        [of_all, of_quorum]
    }

    /// Reads a page from every one of `hosts`, and does not wait for read repairs.
    async fn read_from_each(
        &self,
        read: &RangeRead,
        hosts: &Hosts,
    ) -> Result<MergedPage, ReadError> {
        let read = RangeRead { level: Consistency::One, ..read.clone() };
        let replication_factor = u8::try_from(hosts.len()).unwrap_or(u8::MAX);
        let strategy = Strategy::Simple { replication_factor };
        let deadline = self.read_deadline();
        let tally =
            Tally::new(Consistency::All, &strategy, "", hosts.iter().map(|host| (*host, "")));
        let attempt = || async {
            let plan = self.replica_plan([&*read.table], *read.tokens.start(), read.level);
            let mut plan = Arc::unwrap_or_clone(plan.map_err(AttemptError::from)?);
            plan.targets.tally = tally.clone();
            let segment_read =
                SegmentRead { plan: Some(&plan), ..SegmentRead::of_partition(&read) };
            self.read_segment(&plan.snapshot, &segment_read, deadline).await
        };
        self.with_restarts(deadline, attempt).await?.decoded()
    }
}
