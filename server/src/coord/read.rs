//! The state machine of a read of one row. It performs no I/O.
//!
//! ```text
//! request  the row from one live replica, and digests from as many others as the level requires;
//!          stand-ins replace replicas that are down
//! gather   responses until the level is met; replace a replica that fails or is slow
//!          on a digest mismatch, fetch that replica's row
//! merge    the rows; the merge is a join, so the order does not matter
//!          if the result does not cover the client's context, read from all other nodes first
//! repair   send the merged row to the stale replicas (read repair)
//!          above ONE: wait until a write quorum has it; replace a replica that fails or is slow
//!          at ONE: in the background
//! answer   with the merged row
//! ```
//!
//! Invariants:
//! - Quorum reads are monotonic: a later quorum read sees the row that an earlier one returned,
//!   unless stand-ins were needed.
//! - A stand-in that lacks the row does not count towards the level, unless the table has
//!   `sloppy_reads`.
//! - Stand-ins get no read repair.

pub(super) mod drive;
pub(super) mod gather;

use repair::version::{Siblings, VersionVector};
use ring::{HOSTS_INLINE, HostId, Tally};
use schema::{Conflict, ReadDigest, RowCopy};
use smallvec::SmallVec;
use types::Consistency;

use self::gather::{Hosts, ReplicaSelector};
use super::ack_count::{AckCount, StandInNames};
use super::error::ReadError;

/// What the driver must do next for one read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadStep {
    /// Request the row.
    AskRow {
        /// The target node.
        of: HostId,
        /// Whether the target is read as a stand-in.
        as_stand_in: bool,
    },
    /// Request a digest of the row.
    AskDigest {
        /// The target replica.
        of: HostId,
    },
    /// Send a read repair that the client waits for.
    Repair {
        /// The target replica.
        to: HostId,
        /// The merged row.
        row: RowCopy,
    },
    /// Send a read repair in the background.
    RepairLater {
        /// The target replica.
        to: HostId,
        /// The merged row.
        row: RowCopy,
    },
    /// Answer the client.
    Answer(Result<FoundRow, ReadError>),
}

/// The steps after one event.
pub type ReadSteps = SmallVec<[ReadStep; 4]>;

/// The result of a successful read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundRow {
    /// The merged row.
    pub row: RowCopy,
    /// How many replicas and stand-ins responded.
    pub ack_count: AckCount,
    /// The stand-ins, if any were needed.
    pub stand_ins: StandInNames,
}

/// The nodes that a read may contact, and the conditions that it must meet.
#[derive(Debug, Clone)]
pub struct ReadTargets {
    /// The live replicas, best first.
    pub replicas: Hosts,
    /// Fallback nodes for the replicas that are down (sloppy quorum).
    pub stand_ins: Hosts,
    /// Whether a stand-in counts even if it lacks the row.
    pub is_sloppy: bool,
    /// Live nodes that may have been stand-ins earlier.
    pub others: Hosts,
    /// An empty tally for the read's level, in which replicas and stand-ins count.
    pub tally: Tally,
    /// The tally that read repair must meet, if it is not `tally`. At `ALL`, it is a quorum.
    pub write_quorum: Option<Tally>,
    /// The conflict mode of the table.
    pub conflict: Conflict,
    /// A causal context that the returned row must cover.
    pub at_least: Option<VersionVector>,
}

/// One read. It turns events into steps, and neither sends nor waits.
#[derive(Debug)]
pub struct ReadOp {
    gather: ReplicaSelector,
    /// The nodes that are read as stand-ins, including possible former ones.
    stand_ins: Hosts,
    is_sloppy: bool,
    /// The live replicas, and the stand-ins that are not known to lack the row.
    countable: Hosts,
    /// Possible former stand-ins that have not been contacted yet.
    others: Hosts,
    write_quorum: Option<Tally>,
    conflict: Conflict,
    at_least: Option<VersionVector>,
    responses: SmallVec<[(HostId, RowResponse); HOSTS_INLINE]>,
    stage: Stage,
}

/// One node's response.
#[derive(Debug)]
enum RowResponse {
    Row(RowCopy),
    Digest(ReadDigest),
}

#[derive(Debug)]
enum Stage {
    Gathering,
    Repairing(Box<Repairing>),
    Answered,
}

/// The state of a read that waits until enough replicas have the merged row.
#[derive(Debug)]
struct Repairing {
    found: FoundRow,
    /// The replicas that have the merged row, are being sent it, or could be sent it.
    repairs: ReplicaSelector,
    /// The stale replicas that have not acknowledged their repair.
    stale: Hosts,
}

impl Repairing {
    fn send_to(&self, hosts: Hosts) -> ReadSteps {
        hosts.into_iter().map(|to| ReadStep::Repair { to, row: self.found.row.clone() }).collect()
    }
}

impl ReadOp {
    /// Starts a read.
    pub fn ask(targets: ReadTargets) -> (Self, ReadSteps) {
        let ReadTargets {
            mut replicas,
            stand_ins,
            is_sloppy,
            others,
            tally,
            write_quorum,
            conflict,
            at_least,
        } = targets;
        replicas.extend_from_slice(&stand_ins);
        let (gather, first) = ReplicaSelector::begin(&replicas, tally);
        let responses = SmallVec::new();
        let stage = Stage::Gathering;
        let mut op = Self {
            gather,
            stand_ins,
            is_sloppy,
            countable: replicas,
            others,
            write_quorum,
            conflict,
            at_least,
            responses,
            stage,
        };
        let ask = |(index, of)| {
            // A stand-in has only the writes since its replica went down, so its digest would
            // rarely match.
            let wants_row = index == 0 || op.stands_in(of);
            if wants_row { op.ask_row(of) } else { ReadStep::AskDigest { of } }
        };
        let mut steps = first.into_iter().enumerate().map(ask).collect();
        op.settle(&mut steps);
        (op, steps)
    }

    /// A node has responded with its row, or with `None` if it has no such row.
    pub fn on_row(&mut self, from: HostId, row: Option<RowCopy>) -> ReadSteps {
        // A stand-in without the row cannot tell whether its replica has one.
        if row.is_none() && self.stands_in(from) && !self.is_sloppy {
            self.countable.retain(|host| *host != from);
            return self.on_failed(from);
        }
        let row = row.unwrap_or_else(|| RowCopy::new(self.conflict));
        self.on_found(from, RowResponse::Row(row))
    }

    /// A replica has responded with a digest of its row.
    pub fn on_digest(&mut self, from: HostId, digest: ReadDigest) -> ReadSteps {
        self.on_found(from, RowResponse::Digest(digest))
    }

    /// A node refused, failed or is unreachable.
    pub fn on_failed(&mut self, from: HostId) -> ReadSteps {
        let mut steps = ReadSteps::new();
        if matches!(self.stage, Stage::Gathering) {
            let others = self.gather.on_failed(from);
            steps.extend(others.into_iter().map(|of| self.ask_row(of)));
            self.settle(&mut steps);
        }
        steps
    }

    /// A request or a read repair is slow. The steps send it to another node too (speculative
    /// retry).
    pub fn on_slow(&mut self) -> ReadSteps {
        match &mut self.stage {
            Stage::Gathering => {
                let others = self.gather.on_slow();
                others.into_iter().map(|of| self.ask_row(of)).collect()
            }
            Stage::Repairing(repairing) => {
                let others = repairing.repairs.on_slow();
                repairing.send_to(others)
            }
            Stage::Answered => ReadSteps::new(),
        }
    }

    /// A read repair has reached the replica's disk, or has failed.
    pub fn on_repaired(&mut self, to: HostId, is_repaired: bool) -> ReadSteps {
        let mut steps = ReadSteps::new();
        if let Stage::Repairing(repairing) = &mut self.stage {
            if is_repaired {
                repairing.stale.retain(|host| *host != to);
                repairing.repairs.on_answer(to);
            } else {
                let others = repairing.repairs.on_failed(to);
                steps = repairing.send_to(others);
            }
            self.settle(&mut steps);
        }
        steps
    }

    /// Whether the read is waiting only for read repairs.
    pub fn is_repairing(&self) -> bool {
        matches!(self.stage, Stage::Repairing(_))
    }

    /// The deadline has passed. The error tells whether the read lacked live replicas, responses,
    /// read repairs, or versions that the context covers.
    pub fn on_deadline(&mut self) -> ReadSteps {
        let mut steps = ReadSteps::new();
        let answered = self.gather.counted();
        let error = match &self.stage {
            Stage::Repairing(repairing) => {
                ReadError::unrepaired(&answered, &repairing.repairs.counted())
            }
            _ if answered.is_met() => ReadError::behind(&answered),
            _ => match self.gather.tally().check_alive(|host| self.countable.contains(&host)) {
                Ok(()) => ReadError::timeout(&answered),
                Err(unavailable) => unavailable.into(),
            },
        };
        self.answer(Err(error), &mut steps);
        steps
    }

    fn on_found(&mut self, from: HostId, found: RowResponse) -> ReadSteps {
        self.gather.on_answer(from);
        self.responses.push((from, found));
        let mut steps = ReadSteps::new();
        self.settle(&mut steps);
        steps
    }

    fn settle(&mut self, steps: &mut ReadSteps) {
        match &mut self.stage {
            Stage::Gathering => self.settle_gathering(steps),
            Stage::Repairing(repairing) => {
                let Repairing { found, repairs, stale } = repairing.as_ref();
                // A stale stand-in is not repaired, so the tally may never be met.
                let all_done = stale.is_empty() && found.ack_count.stand_ins > 0;
                if repairs.is_met() || all_done {
                    let found = found.clone();
                    self.answer(Ok(found), steps);
                } else if !repairs.is_waiting() {
                    steps.extend(self.on_deadline());
                }
            }
            Stage::Answered => {}
        }
    }

    fn settle_gathering(&mut self, steps: &mut ReadSteps) {
        if !self.gather.is_met() {
            // No response is outstanding, so waiting for the deadline would change nothing.
            if !self.gather.is_waiting() {
                steps.extend(self.on_deadline());
            }
            return;
        }
        let merged = self.merged();
        // A digest cannot be merged, so a replica with another one counts only once its row has
        // arrived.
        let different = self.digest_mismatches(&merged);
        self.responses.retain(|(host, _)| !different.contains(host));
        let different = self.gather.on_different(different);
        if !different.is_empty() {
            steps.extend(different.into_iter().map(|of| self.ask_row(of)));
            return;
        }
        if !self.covers_context(&merged) {
            // The writes that the client has seen may still be on a former stand-in.
            self.stand_ins.extend_from_slice(&self.others);
            let unasked = self.gather.on_lacking(std::mem::take(&mut self.others));
            steps.extend(unasked.into_iter().map(|of| self.ask_row(of)));
            if !self.gather.is_waiting() {
                self.answer(Err(ReadError::behind(&self.gather.counted())), steps);
            }
            return;
        }
        self.repair(&merged, steps);
    }

    /// Sends read repairs to the stale replicas. Answers now, or once enough of them have
    /// succeeded.
    fn repair(&mut self, row: &RowCopy, steps: &mut ReadSteps) {
        let is_behind =
            |found: &RowResponse| matches!(found, RowResponse::Row(other) if other != row);
        let mut stale = Hosts::new();
        let mut tally = self.write_quorum.take().unwrap_or_else(|| self.gather.tally().clone());
        for (host, found) in &self.responses {
            if !is_behind(found) {
                tally.acknowledge(*host);
            } else if !self.stands_in(*host) {
                stale.push(*host);
            }
        }
        let ack_count = self.ack_count();
        let found = FoundRow { row: row.clone(), ack_count, stand_ins: StandInNames::default() };
        // Until enough replicas have this row, the next read could return an older one.
        let waits = repairs_first(self.gather.tally().level()) && !tally.is_met();
        if stale.is_empty() || !waits {
            self.answer(Ok(found), steps);
            let later = |to| ReadStep::RepairLater { to, row: row.clone() };
            steps.extend(stale.into_iter().map(later));
            return;
        }
        let unheard = self.gather.unheard().filter(|host| !self.stands_in(*host)).collect();
        let repairs = ReplicaSelector::of_repairs(stale.clone(), unheard, tally);
        let repairing = Repairing { found, repairs, stale: stale.clone() };
        steps.extend(repairing.send_to(stale));
        self.stage = Stage::Repairing(Box::new(repairing));
    }

    /// Merges all rows received so far.
    fn merged(&self) -> RowCopy {
        let mut merged = RowCopy::new(self.conflict);
        for (_, found) in &self.responses {
            if let RowResponse::Row(row) = found {
                merged.merge(row);
            }
        }
        merged
    }

    fn digest_mismatches(&self, merged: &RowCopy) -> Hosts {
        let is_digest =
            |(_, found): &(HostId, RowResponse)| matches!(found, RowResponse::Digest(_));
        // This saves encoding and hashing the merged row.
        if !self.responses.iter().any(is_digest) {
            return Hosts::new();
        }
        let expected = merged.digest();
        let differs = |found: &RowResponse| match found {
            RowResponse::Digest(digest) => *digest != expected,
            RowResponse::Row(_) => false,
        };
        self.responses.iter().filter(|(_, found)| differs(found)).map(|(host, _)| *host).collect()
    }

    fn covers_context(&self, merged: &RowCopy) -> bool {
        let seen = merged.as_siblings().map(Siblings::vector);
        let context = self.at_least.as_ref();
        context.is_none_or(|context| seen.is_some_and(|seen| seen.includes(context)))
    }

    fn ack_count(&self) -> AckCount {
        let answered = self.responses.iter().map(|(host, _)| (*host, self.stands_in(*host)));
        AckCount::of(self.gather.tally(), answered)
    }

    fn stands_in(&self, host: HostId) -> bool {
        self.stand_ins.contains(&host)
    }

    fn ask_row(&self, of: HostId) -> ReadStep {
        ReadStep::AskRow { of, as_stand_in: self.stands_in(of) }
    }

    fn answer(&mut self, outcome: Result<FoundRow, ReadError>, steps: &mut ReadSteps) {
        if !matches!(std::mem::replace(&mut self.stage, Stage::Answered), Stage::Answered) {
            steps.push(ReadStep::Answer(outcome));
        }
    }
}

/// Whether this level promises monotonic reads, so that read repair must precede the answer.
pub(super) fn repairs_first(level: Consistency) -> bool {
    !matches!(level, Consistency::Any | Consistency::One | Consistency::LocalOne)
}

#[cfg(test)]
mod tests;
