//! Statistics of a run. Each seed's process prints them, and the parent parses and sums them.
//!
//! Only CPU time and memory differ between two runs of a seed.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use crate::scenarios::NotReached;

/// The statistics of one run, or the sum of many.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct RunStats {
    pub(crate) acknowledged: u32,
    pub(crate) statements: u32,
    pub(crate) faults: u32,
    /// Simulated duration.
    pub(crate) simulated: Duration,
    /// Simulated time from healing all faults until the replicas converged.
    pub(crate) settled: Duration,
    /// CPU time.
    pub(crate) cost: Duration,
    /// Peak resident memory of the process, in MiB.
    pub(crate) memory_mib: u64,
    pub(crate) stream: StreamStats,
    /// Why the scenario is incomplete. [`Self::read`] leaves this out.
    pub(crate) not_reached: Option<NotReached>,
}

/// The statistics of the consumers of the change stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct StreamStats {
    pub(crate) events: u32,
    /// The errors that have ended a position.
    pub(crate) errors: u32,
    /// The writes whose events were required and found.
    pub(crate) checked: u32,
}

impl RunStats {
    /// Adds this process's CPU time and peak memory, or zero if the kernel does not report them.
    pub(crate) fn with_costs(self) -> Self {
        Self { cost: cost().unwrap_or_default(), memory_mib: memory_mib().unwrap_or(0), ..self }
    }

    /// Parses the line that a successful run prints.
    pub(crate) fn read(line: &str) -> Option<Self> {
        let (_, figures) = line.strip_prefix("seed ")?.split_once(": ")?;
        let numbers = figures.split(';').next()?.split(", ").map(|part| part.split(' ').next());
        let numbers: Vec<u64> = numbers.map(|it| it?.parse().ok()).collect::<Option<_>>()?;
        let [acknowledged, statements, faults, simulated, settled, cost, memory_mib] =
            *numbers.first_chunk()?;
        let [events, errors, checked] =
            [7, 8, 9].map(|at| numbers.get(at).and_then(|it| (*it).try_into().ok()).unwrap_or(0));
        Some(Self {
            acknowledged: acknowledged.try_into().ok()?,
            statements: statements.try_into().ok()?,
            faults: faults.try_into().ok()?,
            simulated: Duration::from_millis(simulated),
            settled: Duration::from_millis(settled),
            cost: Duration::from_millis(cost),
            memory_mib,
            stream: StreamStats { events, errors, checked },
            not_reached: None,
        })
    }
}

impl fmt::Display for RunStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, statements, faults, memory_mib, stream, .. } = self;
        write!(
            f,
            "{acknowledged} writes acknowledged, {statements} statements, {faults} faults, \
             {} ms simulated, {} ms until all were equal, {} ms of CPU, {memory_mib} MiB{stream}",
            self.simulated.as_millis(),
            self.settled.as_millis(),
            self.cost.as_millis(),
        )?;
        self.not_reached.map_or(Ok(()), |state| write!(f, "; {state}"))
    }
}

impl Add for StreamStats {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            events: self.events + other.events,
            errors: self.errors + other.errors,
            checked: self.checked + other.checked,
        }
    }
}

/// Continues a list of figures. It is empty for runs without consumers.
impl fmt::Display for StreamStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { events, errors, checked } = self;
        if *self == Self::default() {
            return Ok(());
        }
        write!(f, ", {events} events, {errors} ended positions, {checked} writes found in events")
    }
}

/// Returns the CPU time of this process.
fn cost() -> Option<Duration> {
    let stat = std::fs::read_to_string("/proc/self/schedstat").ok()?;
    stat.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}

fn memory_mib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = |field: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(field))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    // The program's own pages depend on the build.
    Some(kib("VmHWM:")?.saturating_sub(kib("RssFile:")?) >> 10)
}
