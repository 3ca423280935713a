//! Counts acknowledgements against a consistency level.
//!
//! A level consists of one or more quotas, and is met when all of them are met. A quota is a number
//! of acknowledgements from the replicas of one data center or of all data centers. As in
//! Cassandra, the numbers derive from the keyspace's replication factors (RF), not from the number
//! of nodes. A level that needs more replicas than the cluster has nodes is therefore never
//! available.
//!
//! ```text
//! ANY ONE TWO THREE          1, 1, 2, 3 from any data center
//! QUORUM SERIAL              RF/2 + 1 from any data center        total RF
//! ALL                        RF from any data center              total RF
//! LOCAL_ONE                  1 from the coordinator's data center
//! LOCAL_QUORUM LOCAL_SERIAL  RF/2 + 1 from that data center       local RF
//! EACH_QUORUM                RF/2 + 1 from every data center      RF of each data center
//! ```
//!
//! `SimpleStrategy` ignores data centers, so `LOCAL_QUORUM` uses the total RF (but counts only
//! local replicas) and `EACH_QUORUM` equals `QUORUM`. Reads and writes are counted in the same way.
//! The planner checks that `ANY` is used only for writes, and whether `SERIAL` is allowed.
//!
//! While a ring partition moves, the level must be met separately in the old and the new replica
//! list. A node that is in both lists counts in both. The reported numbers then refer to one list.
//!
//! Source: Apache Cassandra, `ConsistencyLevel` and `ReplicaPlans`.

use smallvec::{SmallVec, smallvec};
use types::Consistency;

use crate::{HostId, Strategy};

/// Too few replicas are considered live to meet the consistency level. No request was sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot achieve consistency level {level}: {required} replicas required, {alive} alive")]
pub struct Unavailable {
    /// The level of the request.
    pub level: Consistency,
    /// The number of replicas required. At `EACH_QUORUM`, this refers to the first data center, by
    /// name, that has too few.
    pub required: u32,
    /// The number of live replicas that could count. At `EACH_QUORUM`, those in that data center.
    pub alive: u32,
}

/// Counts the acknowledgements of one operation until its consistency level is met.
///
/// Replicas that cannot contribute, such as remote replicas at a local level, are not tracked.
/// Cost: no allocation for up to [`HOSTS_INLINE`] replicas and two data centers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tally {
    level: Consistency,
    quotas: SmallVec<[Quota; 2]>,
    voters: SmallVec<[Voter; HOSTS_INLINE]>,
}

/// The number of hosts that are stored without allocating: three in each of two data centers.
pub const HOSTS_INLINE: usize = 6;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Quota {
    needed: u32,
    received: u32,
    /// Whether the quota belongs to the new replica list.
    is_new: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Voter {
    host: HostId,
    /// The indexes of the voter's quotas in the tally: one for the old list and one for the new.
    quotas: [Option<u16>; 2],
    has_acknowledged: bool,
}

impl Voter {
    fn quotas(&self) -> impl Iterator<Item = usize> + use<> {
        self.quotas.into_iter().flatten().map(usize::from)
    }
}

impl Tally {
    /// Creates a tally for one operation at `level`, with no acknowledgements yet.
    ///
    /// `hosts` are the nodes that may count, with their data centers: the replicas from
    /// [`ReplicaLists::located`](crate::ReplicaLists::located), plus any stand-ins that count.
    /// `local_datacenter` is the coordinator's data center.
    pub fn new<'a>(
        level: Consistency,
        strategy: &Strategy,
        local_datacenter: &str,
        hosts: impl IntoIterator<Item = (HostId, &'a str)>,
    ) -> Self {
        let mut tally = Self { level, quotas: SmallVec::new(), voters: SmallVec::new() };
        tally.add(strategy, local_datacenter, hosts);
        tally
    }

    /// Requires the level to be met among `hosts` too, which are the new list of a moving
    /// partition.
    #[must_use]
    pub fn and<'a>(
        mut self,
        strategy: &Strategy,
        local_datacenter: &str,
        hosts: impl IntoIterator<Item = (HostId, &'a str)>,
    ) -> Self {
        self.add(strategy, local_datacenter, hosts);
        self
    }

    fn add<'a>(
        &mut self,
        strategy: &Strategy,
        local_datacenter: &str,
        hosts: impl IntoIterator<Item = (HostId, &'a str)>,
    ) {
        let asked = quotas(self.level, strategy, local_datacenter);
        let first = self.quotas.len();
        let is_new = !self.quotas.is_empty();
        for (host, datacenter) in hosts {
            let Some(quota) = asked.iter().position(|(scope, _)| scope.covers(datacenter)) else {
                continue;
            };
            let quota = u16::try_from(first + quota).ok();
            // A node that is in both lists responds once, and that response counts for both.
            let known = self.voters.iter_mut().filter(|_| is_new).find(|voter| voter.host == host);
            if let Some(voter) = known {
                voter.quotas[1] = quota;
            } else {
                let quotas = if is_new { [None, quota] } else { [quota, None] };
                self.voters.push(Voter { host, quotas, has_acknowledged: false });
            }
        }
        // Require at least one acknowledgement, even if the keyspace has no replicas.
        let needed = asked.iter().map(|&(_, needed)| needed.max(1));
        self.quotas.extend(needed.map(|needed| Quota { needed, received: 0, is_new }));
    }

    /// The consistency level of the operation.
    pub fn level(&self) -> Consistency {
        self.level
    }

    /// The number of acknowledgements that the level needs in all data centers together. While a
    /// partition moves, this refers to the list that has not met the level.
    pub fn required(&self) -> u32 {
        self.shown().map(|quota| quota.needed).sum()
    }

    /// The number of acknowledgements that counted, which is less than [`required`](Self::required)
    /// until the level is met. A surplus in one data center does not count for another.
    pub fn received(&self) -> u32 {
        self.shown().map(|quota| quota.received).sum()
    }

    /// The quotas of the list whose numbers are reported.
    fn shown(&self) -> impl Iterator<Item = &Quota> {
        let lacks =
            |is_new| self.quotas.iter().any(|quota| quota.is_new == is_new && !quota.is_met());
        let is_new = lacks(true) && !lacks(false);
        self.quotas.iter().filter(move |quota| quota.is_new == is_new)
    }

    /// Whether the level is met.
    pub fn is_met(&self) -> bool {
        self.quotas.iter().all(Quota::is_met)
    }

    /// Records an acknowledgement and returns whether it counted towards the level.
    ///
    /// It does not count if the host already acknowledged, is not eligible, or is no longer needed.
    pub fn acknowledge(&mut self, host: HostId) -> bool {
        let Some(voter) = self.voters.iter_mut().find(|voter| voter.host == host) else {
            return false;
        };
        if std::mem::replace(&mut voter.has_acknowledged, true) {
            return false;
        }
        let mut is_needed = false;
        for at in voter.quotas() {
            let quota = &mut self.quotas[at];
            if !quota.is_met() {
                quota.received += 1;
                is_needed = true;
            }
        }
        is_needed
    }

    /// Whether enough of the hosts are alive to meet the level.
    ///
    /// # Errors
    /// [`Unavailable`], with the numbers that Cassandra reports.
    pub fn check_alive(&self, is_alive: impl Fn(HostId) -> bool) -> Result<(), Unavailable> {
        let mut alive: SmallVec<[u32; 2]> = smallvec![0; self.quotas.len()];
        for voter in self.voters.iter().filter(|voter| is_alive(voter.host)) {
            voter.quotas().for_each(|quota| alive[quota] += 1);
        }
        match self.quotas.iter().zip(alive).find(|(quota, alive)| *alive < quota.needed) {
            None => Ok(()),
            Some((quota, alive)) => {
                Err(Unavailable { level: self.level, required: quota.needed, alive })
            }
        }
    }

    /// Returns the first hosts of `preferred` that just meet the level, which are the replicas that
    /// a read contacts. Returns fewer if `preferred` cannot meet the level.
    pub fn fewest(
        &self,
        preferred: impl IntoIterator<Item = HostId>,
    ) -> SmallVec<[HostId; HOSTS_INLINE]> {
        let mut asked = self.clone();
        preferred.into_iter().filter(|&host| asked.acknowledge(host)).collect()
    }
}

impl Quota {
    fn is_met(&self) -> bool {
        self.received >= self.needed
    }
}

/// The replicas that count towards a quota.
#[derive(Clone, Copy)]
enum Scope<'a> {
    Everywhere,
    Datacenter(&'a str),
}

impl Scope<'_> {
    fn covers(self, datacenter: &str) -> bool {
        match self {
            Self::Everywhere => true,
            Self::Datacenter(name) => name == datacenter,
        }
    }
}

/// Returns the scope and the size of each quota of `level`.
fn quotas<'a>(
    level: Consistency,
    strategy: &'a Strategy,
    local: &'a str,
) -> SmallVec<[(Scope<'a>, u32); 2]> {
    let total = strategy.replication_factor();
    match level {
        Consistency::Any | Consistency::One => smallvec![(Scope::Everywhere, 1)],
        Consistency::Two => smallvec![(Scope::Everywhere, 2)],
        Consistency::Three => smallvec![(Scope::Everywhere, 3)],
        Consistency::Quorum | Consistency::Serial => {
            smallvec![(Scope::Everywhere, majority(total))]
        }
        Consistency::All => smallvec![(Scope::Everywhere, total)],
        Consistency::LocalOne => smallvec![(Scope::Datacenter(local), 1)],
        Consistency::LocalQuorum | Consistency::LocalSerial => {
            smallvec![(Scope::Datacenter(local), majority(local_factor(strategy, local)))]
        }
        Consistency::EachQuorum => each_quorum(strategy),
    }
}

fn each_quorum(strategy: &Strategy) -> SmallVec<[(Scope<'_>, u32); 2]> {
    let factors = match strategy {
        Strategy::NetworkTopology(factors) if strategy.replication_factor() > 0 => factors,
        _ => return smallvec![(Scope::Everywhere, majority(strategy.replication_factor()))],
    };
    factors
        .iter()
        .filter(|&(_, &factor)| factor > 0)
        .map(|(datacenter, &factor)| (Scope::Datacenter(datacenter), majority(u32::from(factor))))
        .collect()
}

/// The replication factor that `LOCAL_QUORUM` uses in the data center `local`.
fn local_factor(strategy: &Strategy, local: &str) -> u32 {
    match strategy {
        Strategy::Simple { replication_factor } => u32::from(*replication_factor),
        Strategy::NetworkTopology(factors) => factors.get(local).copied().map_or(0, u32::from),
    }
}

fn majority(replicas: u32) -> u32 {
    replicas / 2 + 1
}

#[cfg(test)]
mod tests;
