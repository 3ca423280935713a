//! Chooses the focus of a run from its seed.
//!
//! ```text
//! default          Reads and writes of rows.
//! seed mod 8 = 0   Tables are also created during faults. Once per run, two seed nodes are
//!                  isolated; then one goes down and the other loses the end of its WAL.
//! seed mod 8 = 2   Replication factor 1 with stand-ins. One node is repeatedly isolated on a slow
//!                  disk, and holds the only copies of the hinted rows.
//! seed mod 8 = 3   Only two nodes accept some rows; then one loses the end of its WAL and the
//!                  other goes down. The first must wait for the second before it serves reads.
//! seed mod 8 = 4   Tombstones are purged early. Clocks do not jump, because the purge age must
//!                  exceed the clock skew, and no cut outlasts the lifetime of a context.
//! seed mod 8 = 5   Two nodes stamp a few rows and repeatedly lose power during commits. They
//!                  restart before their peers can send those writes back.
//! seed mod 8 = 6   Replicas keep no hints, so convergence depends on anti-entropy. There is no
//!                  daily pass, so no row is dropped from a disk.
//! seed mod 8 = 7   Ring partitions move constantly over slow and cut links, so some nodes miss
//!                  writes and others have outdated replica sets. Of four such seeds, two change
//!                  weights, one changes the replication factor, and one makes all these changes.
//! seed mod 5 = 1          The journal of recent changes is so small that it overflows.
//! seed mod 11 = 7         Reads miss the caches and wait for the disk, except in scenarios.
//! seed mod 32 = 17        Logged batches also write some of the rows.
//! seed mod 16 = 4         Clients also add, delete and expire the elements of maps.
//! seed mod 64 = 28, 37, 46, 63   Clients also delete ranges of rows, in kinds 4 to 7.
//! seed mod 128 = 20, 21, 23, 29, 39, 81, 95   The nodes are in two data centers.
//! ```
//!
//! The seeds in [`scenario_of`] run a scenario instead, with no random faults.
//!
//! One seed in eight has merge tables and counters instead of the other tables:
//!
//! ```text
//! seed mod 64 = 18, 19, 29, 30, 31, 44   The faults of the seed's kind, as above.
//! seed mod 128 = 16       The default faults.
//! seed mod 128 = 80       One of the scenarios of moves, in rotation.
//! seed mod 64 = 48        One of the scenarios of merge tables, in rotation.
//! ```
//!
//! Most seeds of kinds 4 to 6, and the seeds with batches, also make occasional membership changes,
//! including decommissions and a lost disk. With kind 7 and the scenarios, ring partitions move in
//! half of all seeds.
//!
//! The seeds from 1 000 001 test conditional statements instead; see [`crate::conditional`].
//! Those from 2 000 001 test secondary indexes; see [`crate::indexed`].
//! Those from 3 000 001 test the change stream; see [`crate::changes`].
//! Those from 4 000 001 roll disks back; see [`RollbackFocus`].
//! Those from 5 000 001 purge time series; see [`ExpiryFocus`].
//! Those from 6 000 001 test materialized views; see [`crate::indexed`].
//! Those from 7 000 001 start copies beside a live cluster; see [`TwinFocus`].
//! Those from 8 000 001 pause a replica, or make it stale; see [`StaleStamp`].
//! Those from 9 000 001 run [`Scenario::SickDisk`].
//! Those from 10 000 001 run [`Scenario::WriteClock`].
//! Those from 11 000 001 run [`Scenario::WithoutContext`].
//! Those from 12 000 001 undo a TRUNCATE or DROP; see [`DroppedFocus`].
//! Those from 13 000 001 restore a table to a time; see [`UntilFocus`].
//! Those from 14 000 001 run [`Scenario::Erase`].
//! Those from 15 000 001 test transactions; see [`transactions`].

use std::time::Duration;

use server::clock::Random;

use crate::changes::ChangeFocus;
use crate::conditional::{Focus, transactions};
use crate::host::NODES;
use crate::indexed::{FIRST_VIEW_SEED, IndexFocus};
use crate::scenarios::{
    ConditionalScenario, DroppedFocus, ERASE_SEEDS, ExpiryFocus, PURGE_AGE, ROLLBACK_PURGE_AGE,
    RollbackFocus, Scenario, StaleStamp, TwinFocus, UntilFocus, WITHOUT_CONTEXT_SEEDS,
};
use crate::tables::Table;

/// So many consecutive seeds have each scenario many times. The rarest has one seed in 384.
const SCANNED_SEEDS: u64 = 10_000;

/// The focus of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Plan {
    /// Reads and writes of rows.
    Rows,
    /// Rows and schema changes.
    Definitions,
    /// Rows that stand-ins keep for replicas that are down.
    StandIns,
    /// Rows whose last copy is on a node that is down.
    LastCopies,
    /// Rows that are deleted and purged.
    Purges,
    /// Rows on nodes that crash during commits.
    Crashes,
    /// Rows without hinted handoff.
    Unhinted,
    /// Rows whose ring partitions move between nodes.
    Moves,
    /// A scripted fault sequence, usually while a ring partition moves.
    Scenario(Scenario),
    /// Conditional statements or transactions on a few keys.
    Conditional(Focus),
    /// Queries with secondary indexes or materialized views.
    Indexed(IndexFocus),
    /// Consumers of the change stream.
    Changes(ChangeFocus),
    /// Nodes that start from copies of their disks.
    Rollbacks(RollbackFocus),
    /// Time series in a table with a short wait.
    Expiry(ExpiryFocus),
    /// Copies of data directories that run beside a live cluster.
    Twins(TwinFocus),
    /// Restores of dropped rows.
    Dropped(DroppedFocus),
    /// Restores to a time, from copies of the disks.
    Until(UntilFocus),
}

/// The cause of a ring partition move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MoveCause {
    /// A node's weight is set to zero or restored.
    Weight,
    /// The replication factor changes.
    Factor,
    /// A node is decommissioned and a new one joins.
    Leave,
    /// A node loses its disk and a new one replaces it.
    Disk,
}

impl Plan {
    /// The plan of a seed.
    pub(crate) fn of(seed: u64) -> Self {
        if let Some(focus) = transactions::focus_of(seed) {
            return Self::Conditional(focus);
        }
        if let Some(focus) = DroppedFocus::of(seed) {
            return Self::Dropped(focus);
        }
        if let Some(focus) = UntilFocus::of(seed) {
            return Self::Until(focus);
        }
        if let Some(focus) = TwinFocus::of(seed) {
            return Self::Twins(focus);
        }
        if let Some(kind) = StaleStamp::of(seed) {
            return Self::Scenario(Scenario::StaleStamp(kind));
        }
        if (9_000_001..=10_000_000).contains(&seed) {
            return Self::Scenario(Scenario::SickDisk);
        }
        if (10_000_001..=11_000_000).contains(&seed) {
            return Self::Scenario(Scenario::WriteClock);
        }
        if ERASE_SEEDS.contains(&seed) {
            return Self::Scenario(Scenario::Erase);
        }
        if WITHOUT_CONTEXT_SEEDS.contains(&seed) {
            return Self::Scenario(Scenario::WithoutContext);
        }
        if let Some(focus) = IndexFocus::of(seed).filter(|_| seed >= FIRST_VIEW_SEED) {
            return Self::Indexed(focus);
        }
        if let Some(focus) = ExpiryFocus::of(seed) {
            return Self::Expiry(focus);
        }
        if let Some(focus) = RollbackFocus::of(seed) {
            return Self::Rollbacks(focus);
        }
        if let Some(focus) = ChangeFocus::of(seed) {
            return Self::Changes(focus);
        }
        if let Some(focus) = IndexFocus::of(seed) {
            return Self::Indexed(focus);
        }
        if let Some(focus) = Focus::of(seed) {
            return Self::Conditional(focus);
        }
        if let Some(scenario) = scenario_of(seed) {
            return Self::Scenario(scenario);
        }
        match seed % 8 {
            0 if seed % 128 != 16 => Self::Definitions,
            2 => Self::StandIns,
            3 => Self::LastCopies,
            4 => Self::Purges,
            5 => Self::Crashes,
            6 => Self::Unhinted,
            7 => Self::Moves,
            _ => Self::Rows,
        }
    }

    /// Returns each scenario of the workload of `last`, with its next seeds.
    pub(crate) fn scenarios_after(last: u64) -> Vec<(Self, Vec<u64>)> {
        let mut scenarios: Vec<(Self, Vec<u64>)> = Vec::new();
        for seed in last + 1..=last + SCANNED_SEEDS {
            let plan = Self::of(seed);
            match scenarios.iter_mut().find(|(known, _)| *known == plan) {
                Some((_, seeds)) => seeds.push(seed),
                None if plan.is_scenario() => scenarios.push((plan, vec![seed])),
                None => {}
            }
        }
        scenarios
    }

    /// Whether the run has merge tables and counters instead of the other tables.
    pub(crate) fn merges(seed: u64) -> bool {
        Focus::of(seed).is_none() && matches!(seed % 64, 16 | 18 | 19 | 29 | 30 | 31 | 44 | 48)
    }

    /// Whether the nodes are in two data centers, so that writes are relayed.
    pub(crate) fn has_two_datacenters(seed: u64) -> bool {
        Focus::of(seed).is_none() && matches!(seed % 128, 20 | 21 | 23 | 29 | 39 | 42 | 81 | 95)
    }

    /// Returns the tables of the run.
    pub(crate) fn tables(seed: u64) -> &'static [Table] {
        if Self::merges(seed) { &Table::MERGING } else { &Table::PLAIN }
    }

    /// Whether the nodes' clocks are minutes apart. The purge age must exceed the clock skew.
    pub(crate) fn has_distant_clocks(self, seed: u64) -> bool {
        Self::merges(seed) && self.purge_age().is_none()
    }

    /// Whether the nodes' clocks are seconds apart. With a larger skew, proposers would drop the
    /// statements that other nodes forward.
    pub(crate) fn has_skewed_clocks(self, seed: u64) -> bool {
        let may_differ = !self.is_scenario() && self.purge_age().is_none();
        matches!(self, Self::Conditional(_) | Self::Changes(_)) && may_differ && seed % 4 < 2
    }

    /// Whether the cluster begins with the previous release's formats, and changes them in the run.
    pub(crate) fn begins_before_upgrade(self, seed: u64) -> bool {
        matches!(self, Self::Rows | Self::Definitions | Self::Moves) && matches!(seed % 11, 3 | 7)
    }

    /// Whether replicas store no hints.
    pub(crate) fn forgets_hints(self, seed: u64) -> bool {
        match self {
            Self::Scenario(Scenario::Erase) => seed % 4 < 2,
            Self::Scenario(scenario) => !matches!(
                scenario,
                Scenario::LeftFirst | Scenario::Securing | Scenario::BusyStandIn
            ),
            Self::Conditional(_) | Self::Indexed(_) => self.is_scenario() || seed % 5 < 2,
            Self::Expiry(ExpiryFocus::LoneDelete) => true,
            Self::Changes(_) | Self::Expiry(_) => seed % 5 < 2,
            Self::Rollbacks(_) => !seed.is_multiple_of(3),
            _ => matches!(self, Self::Unhinted | Self::Moves),
        }
    }

    /// Whether clients also write batches, as they do in some of the seeds of [`Self::Rows`].
    pub(crate) fn writes_batches(self, seed: u64) -> bool {
        self == Self::Rows && seed % 32 == 17
            || matches!(self, Self::Scenario(Scenario::LostLog | Scenario::StaleActor))
    }

    /// Whether clients also change map elements, as they do in half of the seeds that purge.
    pub(crate) fn writes_elements(self, seed: u64) -> bool {
        self == Self::Purges && seed % 16 == 4 || self == Self::Scenario(Scenario::DeadCells)
    }

    /// Whether the journal of recent changes overflows.
    pub(crate) fn has_small_journal(self, seed: u64) -> bool {
        seed % 5 == 1 || self == Self::Scenario(Scenario::IdleTables) && (seed / 128) % 2 == 1
    }

    /// Whether reads miss the caches, and then wait for the disk.
    pub(crate) fn has_slow_reads(self, seed: u64) -> bool {
        seed % 11 == 7 && !self.is_scenario()
    }

    /// Whether clients also insert rows with unset values.
    pub(crate) fn leaves_values_unset(seed: u64) -> bool {
        matches!(seed % 64, 13 | 15 | 26 | 49)
    }

    /// Whether clients also delete and read ranges of rows.
    pub(crate) fn deletes_ranges(seed: u64) -> bool {
        Focus::of(seed).is_none() && matches!(seed % 64, 28 | 37 | 46 | 63)
    }

    /// Whether a node may lose the end of its WAL. A transaction would be torn if that were the
    /// only replica of a lock or a decision.
    pub(crate) fn may_cut_log(self, seed: u64) -> bool {
        !(transactions::SEEDS.contains(&seed) && self.factors(seed).contains(&1))
    }

    /// Whether the run has only a scenario's faults and no random ones.
    pub(crate) fn is_scenario(self) -> bool {
        matches!(
            self,
            Self::Scenario(_)
                | Self::Conditional(Focus::Scenario(_) | Focus::Transaction(_))
                | Self::Changes(ChangeFocus::Scenario(_))
                | Self::Rollbacks(_)
                | Self::Twins(_)
        ) || matches!(self, Self::Expiry(focus) if focus.is_scripted())
            || matches!(self, Self::Dropped(focus) if focus.is_scripted())
            || matches!(self, Self::Until(focus) if focus.is_scripted())
    }

    /// Returns the maximum number of membership and replication changes in the run.
    pub(crate) fn moves(self, seed: u64) -> u32 {
        match self {
            Self::Definitions
            | Self::LastCopies
            | Self::StandIns
            | Self::Indexed(IndexFocus::Stable | IndexFocus::Purges)
            | Self::Changes(ChangeFocus::Stable)
            | Self::Twins(_)
            | Self::Rollbacks(_)
            | Self::Scenario(
                Scenario::SpareRepair
                | Scenario::DeadCells
                | Scenario::StaleActor
                | Scenario::IdleTables
                | Scenario::Securing
                | Scenario::LostAnswer
                | Scenario::LostShard
                | Scenario::ExpiredWinner
                | Scenario::ReusedCounter
                | Scenario::UnseenWrites
                | Scenario::ClockAhead
                | Scenario::WriteClock
                | Scenario::WithoutContext
                | Scenario::PartialReads
                | Scenario::CrossingClients
                | Scenario::SharedAddress
                | Scenario::StalledDelete
                | Scenario::StaleStamp(_)
                | Scenario::SickDisk
                | Scenario::WholeBatches
                | Scenario::LostDots
                | Scenario::BusyStandIn
                | Scenario::ForgottenVote
                | Scenario::FailingRelay
                | Scenario::ClientOrder,
            ) => 0,
            Self::Moves => 60,
            Self::Dropped(focus) => 6 * u32::from(focus == DroppedFocus::Moves),
            Self::Until(focus) => 4 * u32::from(focus == UntilFocus::Moves),
            Self::Expiry(focus) => 4 * u32::from(focus == ExpiryFocus::Moves),
            Self::Conditional(Focus::Factors | Focus::Weights | Focus::Members)
            | Self::Indexed(IndexFocus::Moves)
            | Self::Changes(_) => 6,
            Self::Conditional(focus) => {
                u32::from(focus == Focus::Scenario(ConditionalScenario::MovedProposal))
            }
            Self::Scenario(_) => 1,
            _ if Self::merges(seed) => 4 * u32::from((seed / 128) % 2 == 1),
            Self::Rows => 4 * u32::from((seed / 16) % 2 == 1),
            _ => 4 * u32::from(!(seed / 8).is_multiple_of(4)),
        }
    }

    /// Picks the cause of the next move.
    pub(crate) fn mover(self, seed: u64, random: &Random) -> MoveCause {
        match (self, (seed / 8) % 4) {
            (Self::Moves, 0 | 2) | (Self::Conditional(Focus::Weights), _) => MoveCause::Weight,
            (Self::Moves, 1) | (Self::Conditional(Focus::Factors), _) => MoveCause::Factor,
            _ => [MoveCause::Weight, MoveCause::Factor, MoveCause::Leave, MoveCause::Disk]
                [random.below(4)],
        }
    }

    /// Returns the replication factors that the run may use.
    pub(crate) fn factors(self, seed: u64) -> &'static [u8] {
        match self {
            Self::StandIns => &[1],
            Self::Definitions | Self::LastCopies => &[3],
            Self::Moves if (seed / 8) % 4 == 1 => &[3, 2, 1],
            Self::Scenario(_) => &[3, 2, 1],
            Self::Conditional(Focus::Factors) => &[5, 4, 3, 2, 1],
            _ => &[3, 2],
        }
    }

    /// Returns the age at which tombstones are purged, if the run purges them.
    pub(crate) fn purge_age(self) -> Option<Duration> {
        match self {
            Self::Purges => Some(Duration::from_secs(10)),
            Self::Scenario(
                Scenario::Purged
                | Scenario::ClockAhead
                | Scenario::DeadCells
                | Scenario::ExpiredWinner
                | Scenario::ReusedCounter,
            )
            | Self::Indexed(IndexFocus::Purges)
            | Self::Twins(TwinFocus::Removed)
            | Self::Conditional(Focus::Purges) => Some(PURGE_AGE),
            Self::Rollbacks(RollbackFocus::BeforePurge) => Some(ROLLBACK_PURGE_AGE),
            Self::Expiry(_) => Some(Duration::from_hours(2)),
            Self::Dropped(focus) => focus.purge_age(),
            Self::Until(focus) => Some(focus.purge_age()),
            _ => None,
        }
    }

    /// Returns the anti-entropy interval. It is long in runs where a replica must stay stale until
    /// ring partitions have moved.
    pub(crate) fn repair_interval(self) -> Duration {
        Duration::from_secs(match self {
            Self::Scenario(Scenario::Erase) => 3_600,
            Self::Scenario(Scenario::IdleTables | Scenario::StaleStreamingSource) => 3,
            Self::Scenario(_) | Self::Expiry(ExpiryFocus::LoneDelete) => 20,
            Self::Rollbacks(RollbackFocus::CrashedWitnesses) => 1,
            Self::Moves | Self::Conditional(Focus::Scenario(_) | Focus::Transaction(_)) => 12,
            _ => 3,
        })
    }

    /// Returns the initial replication factor.
    pub(crate) fn replicas(self) -> u8 {
        match self {
            Self::StandIns | Self::Scenario(Scenario::BusyStandIn) => 1,
            Self::Conditional(Focus::FiveReplicas) => 5,
            _ => 3,
        }
    }

    /// Returns the interval of the daily pass. It is short in runs that drop rows from disks, so that
    /// the loss is detected soon.
    pub(crate) fn scrub_interval(self) -> Duration {
        match self {
            Self::Unhinted
            | Self::Twins(_)
            | Self::Rollbacks(_)
            | Self::Expiry(ExpiryFocus::Outage)
            | Self::Scenario(Scenario::IdleTables | Scenario::StaleStreamingSource) => {
                Duration::from_hours(1)
            }
            _ => self.repair_interval().max(Duration::from_secs(5)),
        }
    }

    /// Draws a client's next action. [`Self::StandIns`] skips the strict siblings table, and
    /// [`Self::LastCopies`] uses only that table, whose writes need two replicas.
    pub(crate) fn act(self, random: &Random) -> usize {
        match self {
            Self::StandIns => 16 + random.below(24),
            Self::LastCopies => random.below(16),
            _ => random.below(40),
        }
    }

    /// Whether all clients write the same few rows through the two nodes that also fail. This makes
    /// it more likely that a row is written just after its node has lost it or handed it off.
    fn is_narrow(self) -> bool {
        matches!(self, Self::StandIns | Self::Crashes)
    }

    /// Returns the number of rows that clients write in a table.
    pub(crate) fn rows(self, table: Table) -> usize {
        match self {
            Self::StandIns | Self::Crashes => 2,
            _ => table.rows(),
        }
    }

    /// Picks a coordinator.
    pub(crate) fn coordinator(self, random: &Random) -> u8 {
        let count = if self.is_narrow() { 2 } else { NODES };
        u8::try_from(random.below(count.into())).expect("a node index fits in u8")
    }

    /// Returns a client's maximum think time between actions.
    pub(crate) fn think_max(self) -> Duration {
        match self {
            Self::Purges => Duration::from_millis(400),
            Self::StandIns | Self::LastCopies => Duration::from_millis(250),
            _ => Duration::from_millis(80),
        }
    }

    /// Returns a client's number of actions, and its time limit in case faults slow it down.
    pub(crate) fn work(self) -> (usize, Duration) {
        // `LastCopies` must last until the node that lost its WAL serves requests again.
        match self {
            Self::LastCopies => (72, Duration::from_secs(11)),
            Self::Moves => (120, Duration::from_secs(16)),
            _ => (32, Duration::from_secs(6)),
        }
    }

    /// Returns the maximum duration of a link cut, in milliseconds.
    pub(crate) fn cut_ms_max(self) -> u64 {
        if matches!(self, Self::Purges | Self::Expiry(_)) { 2_000 } else { 7_000 }
    }
}

/// The table of the first workload's scenarios. The compiler reports a remainder that is used twice.
fn scenario_of(seed: u64) -> Option<Scenario> {
    Some(match seed % 128 {
        9 | 25 | 41 | 57 | 73 | 89 | 105 | 121 => Scenario::numbered(seed / 16),
        10 => Scenario::ClientOrder,
        11 => Scenario::PartialReads,
        34 => Scenario::ClockAhead,
        35 => Scenario::LostLog,
        36 | 100 => Scenario::DeadCells,
        42 => Scenario::FailingRelay,
        43 => Scenario::WholeBatches,
        48 | 112 => Scenario::of_merging(seed / 64),
        50 => Scenario::BusyStandIn,
        53 => Scenario::LostDots,
        54 => Scenario::StaleStreamingSource,
        56 => Scenario::ForgottenVote,
        65 => Scenario::Securing,
        67 => Scenario::SharedAddress,
        70 => Scenario::StaleSource,
        74 => Scenario::CrossingClients,
        75 => Scenario::NewOwner,
        80 => Scenario::numbered(seed / 128),
        91 => Scenario::StaleActor,
        97 | 99 => Scenario::SpareRepair,
        98 => Scenario::DroppedAndBack,
        106 => Scenario::AcceptedLoss,
        107 => Scenario::StalledDelete,
        118 => Scenario::IdleTables,
        _ => return None,
    })
}
