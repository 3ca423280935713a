//! One read of a row.
//!
//! ```text
//! ask     as many live replicas as the level needs: one for its row, the others for digests of
//!         theirs; another one for each that fails or is slow; stand-ins where replicas are dead
//! gather  until enough have answered; whose digest is another one is asked for its row
//! merge   their rows: a join, so the order does not matter
//! repair  whose row is behind gets the merged one: at QUORUM and above before the answer, until a
//!         write quorum has it, so that no later quorum misses it; another replica gets it for
//!         each that fails or is slow; at ONE behind the answer's back
//! answer  or, where the client's context names more than was found, ask all others first
//! ```
//!
//! Law: a stand-in's "no such row" never counts, and nobody repairs a stand-in. Pure.

use repair::version::{Siblings, VersionVector};
use ring::{HOSTS_INLINE, HostId, Tally};
use schema::{Conflict, ReadDigest, RowCopy};
use smallvec::SmallVec;
use types::Consistency;

use super::ack_count::AckCount;
use super::error::ReadError;
use super::gather::{Gather, Hosts};

/// What the runtime must do next for one read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadStep {
    /// Ask for the row.
    AskRow {
        /// This node.
        of: HostId,
        /// Whether it is asked for what it holds for another one.
        as_stand_in: bool,
    },
    /// Ask for a digest of the row.
    AskDigest {
        /// This replica.
        of: HostId,
    },
    /// Bring a replica up to date; the client waits for it.
    Repair {
        /// This replica.
        to: HostId,
        /// What all who answered know together.
        row: RowCopy,
    },
    /// Bring a replica up to date; nobody waits for it.
    RepairLater {
        /// This replica.
        to: HostId,
        /// What all who answered know together.
        row: RowCopy,
    },
    /// Tell the client.
    Answer(Result<FoundRow, ReadError>),
}

/// The steps after one event.
pub type ReadSteps = SmallVec<[ReadStep; 4]>;

/// The merged row that a read has found, and on whom it stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundRow {
    /// What all who answered know together.
    pub row: RowCopy,
    /// Who has answered.
    pub ack_count: AckCount,
}

/// Whom a read may ask, and what it wants.
#[derive(Debug, Clone)]
pub struct ReadTargets {
    /// The live replicas, best first.
    pub replicas: Hosts,
    /// Who stands in for dead ones.
    pub stand_ins: Hosts,
    /// Live nodes that may have stood in before.
    pub others: Hosts,
    /// Counts replicas and stand-ins at the level of the read.
    pub tally: Tally,
    /// The tally of a write quorum, at level ALL; else it is that of the read.
    pub write_quorum: Option<Tally>,
    /// The conflict mode of the table.
    pub conflict: Conflict,
    /// The answer must have seen all of it.
    pub at_least: Option<VersionVector>,
}

/// One read. Asks nobody and waits for nothing itself.
#[derive(Debug)]
pub struct ReadOp {
    gather: Gather,
    /// Who is asked as a stand-in, or might have stood in.
    stand_ins: Hosts,
    /// Live nodes that may have stood in before, until they are asked.
    others: Hosts,
    write_quorum: Option<Tally>,
    conflict: Conflict,
    at_least: Option<VersionVector>,
    answers: SmallVec<[(HostId, Found); HOSTS_INLINE]>,
    stage: Stage,
}

/// What one node has told of the row.
#[derive(Debug)]
enum Found {
    Row(RowCopy),
    Digest(ReadDigest),
}

#[derive(Debug)]
enum Stage {
    Gathering,
    Repairing(Box<Repairing>),
    Answered,
}

/// A read whose answer waits until enough replicas have the merged row.
#[derive(Debug)]
struct Repairing {
    found: FoundRow,
    /// Who has the merged row, who is sent it, and who could be.
    repairs: Gather,
    /// Who was found behind and has not acknowledged it.
    stale: Hosts,
}

impl Repairing {
    fn send_to(&self, hosts: Hosts) -> ReadSteps {
        hosts.into_iter().map(|to| ReadStep::Repair { to, row: self.found.row.clone() }).collect()
    }
}

impl ReadOp {
    /// Begins a read.
    pub fn ask(asking: ReadTargets) -> (Self, ReadSteps) {
        let ReadTargets {
            mut replicas,
            stand_ins,
            others,
            tally,
            write_quorum,
            conflict,
            at_least,
        } = asking;
        replicas.extend_from_slice(&stand_ins);
        let (gather, first) = Gather::begin(&replicas, tally);
        let (answers, stage) = (SmallVec::new(), Stage::Gathering);
        let mut op =
            Self { gather, stand_ins, others, write_quorum, conflict, at_least, answers, stage };
        let ask = |(place, of)| {
            let wants_row = place == 0 || op.stands_in(of);
            if wants_row { op.ask_row(of) } else { ReadStep::AskDigest { of } }
        };
        let mut steps = first.into_iter().enumerate().map(ask).collect();
        op.settle(&mut steps);
        (op, steps)
    }

    /// A node has answered with its row, or that it has none.
    pub fn on_row(&mut self, from: HostId, row: Option<RowCopy>) -> ReadSteps {
        if row.is_none() && self.stands_in(from) {
            return self.on_failed(from);
        }
        let row = row.unwrap_or_else(|| RowCopy::new(self.conflict));
        self.on_found(from, Found::Row(row))
    }

    /// A replica has answered with a digest of its row.
    pub fn on_digest(&mut self, from: HostId, digest: ReadDigest) -> ReadSteps {
        self.on_found(from, Found::Digest(digest))
    }

    /// A node refused, failed or cannot be reached.
    pub fn on_failed(&mut self, from: HostId) -> ReadSteps {
        let mut steps = ReadSteps::new();
        if matches!(self.stage, Stage::Gathering) {
            let others = self.gather.on_failed(from);
            steps.extend(others.into_iter().map(|of| self.ask_row(of)));
            self.settle(&mut steps);
        }
        steps
    }

    /// A node that was asked, or is being repaired, takes long: another one is too.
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

    /// A replica has the merged row on disk, or will not have it in time.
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

    /// Whether the answer only waits for repairs.
    pub fn is_repairing(&self) -> bool {
        matches!(self.stage, Stage::Repairing(_))
    }

    /// The deadline has come. Where enough have answered, and too few have the merged row or none
    /// has seen enough, the client hears how many of those there are.
    pub fn on_deadline(&mut self) -> ReadSteps {
        let mut steps = ReadSteps::new();
        let answered = self.gather.counted();
        let error = match &self.stage {
            Stage::Repairing(repairing) => {
                ReadError::unrepaired(&answered, &repairing.repairs.counted())
            }
            _ if answered.is_met() => ReadError::behind(&answered),
            _ => ReadError::timeout(&answered),
        };
        self.answer(Err(error), &mut steps);
        steps
    }

    fn on_found(&mut self, from: HostId, found: Found) -> ReadSteps {
        self.gather.on_answer(from);
        self.answers.push((from, found));
        let mut steps = ReadSteps::new();
        self.settle(&mut steps);
        steps
    }

    fn settle(&mut self, steps: &mut ReadSteps) {
        match &mut self.stage {
            Stage::Gathering => self.settle_gathering(steps),
            Stage::Repairing(repairing) => {
                let Repairing { found, repairs, stale } = repairing.as_ref();
                // A stand-in whose copy is behind cannot be repaired and so never counts.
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
            if !self.gather.is_waiting() {
                steps.extend(self.on_deadline());
            }
            return;
        }
        let merged = self.merged();
        let different = self.with_another_digest(&merged);
        self.answers.retain(|(host, _)| !different.contains(host));
        let different = self.gather.on_different(different);
        if !different.is_empty() {
            steps.extend(different.into_iter().map(|of| self.ask_row(of)));
            return;
        }
        if !self.has_seen_enough(&merged) {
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

    /// Brings those up to date that are behind, and answers now or when enough are.
    fn repair(&mut self, row: &RowCopy, steps: &mut ReadSteps) {
        let is_behind = |found: &Found| matches!(found, Found::Row(other) if other != row);
        let mut stale = Hosts::new();
        let mut tally = self.write_quorum.take().unwrap_or_else(|| self.gather.tally().clone());
        for (host, found) in &self.answers {
            if !is_behind(found) {
                tally.acknowledge(*host);
            } else if !self.stands_in(*host) {
                stale.push(*host);
            }
        }
        let ack_count = self.ack_count();
        let found = FoundRow { row: row.clone(), ack_count };
        let waits = repairs_first(self.gather.tally().level()) && !tally.is_met();
        if stale.is_empty() || !waits {
            self.answer(Ok(found), steps);
            let later = |to| ReadStep::RepairLater { to, row: row.clone() };
            steps.extend(stale.into_iter().map(later));
            return;
        }
        let unheard = self.gather.unheard().filter(|host| !self.stands_in(*host)).collect();
        let repairs = Gather::of_repairs(stale.clone(), unheard, tally);
        let repairing = Repairing { found, repairs, stale: stale.clone() };
        steps.extend(repairing.send_to(stale));
        self.stage = Stage::Repairing(Box::new(repairing));
    }

    /// What all rows that came say together.
    fn merged(&self) -> RowCopy {
        let mut merged = RowCopy::new(self.conflict);
        for (_, found) in &self.answers {
            if let Found::Row(row) = found {
                merged.merge(row);
            }
        }
        merged
    }

    fn with_another_digest(&self, merged: &RowCopy) -> Hosts {
        let is_digest = |(_, found): &(HostId, Found)| matches!(found, Found::Digest(_));
        if !self.answers.iter().any(is_digest) {
            return Hosts::new();
        }
        let expected = merged.digest();
        let differs = |found: &Found| matches!(found, Found::Digest(digest) if *digest != expected);
        self.answers.iter().filter(|(_, found)| differs(found)).map(|(host, _)| *host).collect()
    }

    fn has_seen_enough(&self, merged: &RowCopy) -> bool {
        let seen = merged.as_siblings().map(Siblings::vector);
        let context = self.at_least.as_ref();
        context.is_none_or(|context| seen.is_some_and(|seen| seen.includes(context)))
    }

    fn ack_count(&self) -> AckCount {
        let answered = self.answers.iter().map(|(host, _)| (*host, self.stands_in(*host)));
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

/// Whether reads at this level promise that a later one sees no less.
pub(super) fn repairs_first(level: Consistency) -> bool {
    !matches!(level, Consistency::Any | Consistency::One | Consistency::LocalOne)
}

#[cfg(test)]
mod tests;
