//! Simulates one row in a random network: three replicas, a stand-in for each, and clients that
//! read from any node and write through any live node.
//!
//! Each write records the writes that its client had read. Two invariants are checked:
//!
//! * After a final merge of all nodes, every acknowledged write is present, or was overwritten or
//!   deleted by a client that had read it.
//! * No node's vector ever covers a write while the node still shows what that write superseded.
//!   Such a node could return data to the client that deleted it.
//!
//! A [`Setting`] selects the faults. Each [`Place`] has its own storage and actor rule.
//!
//! Sources of the faults: Riak issue 679 and its successors; sloppy quorums of Dynamo §4.6.

use std::ops::Range;

use super::random::Random;
use super::version::{
    Change, Columns, Expiry, SiblingLimits, Siblings, VersionColumn, VersionVector, Write,
};

/// Nodes 0 to 2 are the replicas, and 3 to 5 are their stand-ins.
pub(crate) const PLACES: usize = 6;
const REPLICAS: usize = 3;
const STEPS: usize = 25;

/// A node that stores the row.
pub(crate) trait Place {
    /// Returns the local row.
    fn row(&self) -> Option<Siblings>;

    /// Executes a client's write and returns the resulting row.
    fn stamp(&mut self, write: Write) -> Siblings;

    /// Merges a row from another node.
    fn apply(&mut self, row: &Siblings);

    /// Overwrites the local row, without the store detecting it.
    fn fall_back(&mut self, row: Option<Siblings>);

    /// Takes a new store id.
    fn renew(&mut self);
}

/// The data that one node loses, once per run.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Loss {
    Nothing,
    /// The row, undetected.
    Row,
    /// The row. The node takes a new store id.
    RowNoticed,
    /// The last one or two updates of the row, undetected.
    Updates,
    /// The last one or two updates of the row. The node takes a new store id.
    UpdatesNoticed,
}

/// What may happen in a run.
#[expect(clippy::struct_excessive_bools, reason = "faults are independent of one another")]
#[derive(Clone, Copy)]
pub(crate) struct Setting {
    pub(crate) loss: Loss,
    /// Two in five writes delete the row.
    pub(crate) removes: bool,
    /// A tombstone that is identical on all replicas is purged if no stand-in holds the row.
    pub(crate) purges: bool,
    /// One in eight messages is delayed and reordered.
    pub(crate) delays: bool,
    /// A stand-in keeps its store id after it hands off and drops its row.
    pub(crate) keeps_ids: bool,
}

/// Nothing fails.
pub(crate) const CALM: Setting =
    Setting { loss: Loss::Nothing, removes: false, purges: false, delays: false, keeps_ids: false };

/// A set of writes by their numbers, which are below 64.
pub(crate) type Writes = u64;

struct Network<'p, P> {
    random: Random,
    setting: Setting,
    places: &'p mut [P; PLACES],
    /// Each node's row before each update. Recorded only if updates can be lost.
    earlier: [Vec<Option<Siblings>>; PLACES],
    delayed: Vec<(usize, Siblings)>,
    /// For each write, what its client had read.
    pasts: Vec<Writes>,
    /// For each write, its client's context afterwards.
    contexts: Vec<VersionVector>,
    removals: Writes,
    acknowledged: Writes,
    overlooked: Writes,
    has_lost: bool,
}

/// What went wrong.
#[derive(Debug, PartialEq, Default)]
pub(crate) struct Verdict {
    /// Acknowledged writes that are missing although no client overwrote or deleted them.
    pub(crate) lost: Writes,
    /// Resurrected writes: they are live although an acknowledged deletion had read them.
    pub(crate) risen: Writes,
    /// Writes that a node's vector covered while the node still showed what they superseded.
    pub(crate) overlooked: Writes,
}

/// Runs one simulation. The nodes must start without a row.
pub(crate) fn run<P: Place>(seed: u64, setting: Setting, places: &mut [P; PLACES]) -> Verdict {
    Network::run(seed, setting, places)
}

impl<'p, P: Place> Network<'p, P> {
    fn run(seed: u64, setting: Setting, places: &'p mut [P; PLACES]) -> Verdict {
        let mut network = Self {
            random: Random::new(seed),
            setting,
            places,
            earlier: Default::default(),
            delayed: Vec::new(),
            pasts: Vec::new(),
            contexts: Vec::new(),
            removals: 0,
            acknowledged: 0,
            overlooked: 0,
            has_lost: setting.loss == Loss::Nothing,
        };
        for _ in 0..STEPS {
            network.step();
        }
        network.settle();
        network.verdict()
    }

    fn step(&mut self) {
        self.deliver_some();
        match self.random.below(100) {
            0..50 => self.write(),
            50..62 => {
                let replica = self.random.below(REPLICAS);
                self.hand_over(replica);
            }
            62..74 => self.repair(),
            74..80 if !self.has_lost => self.lose(),
            80..97 if self.setting.purges => self.purge(),
            _ => {}
        }
    }

    fn write(&mut self) {
        let is_removal = self.setting.removes && self.random.in_100(40);
        let read = self.read();
        let number = self.pasts.len();
        self.pasts.push(self.past_of(&read));
        self.removals |= Writes::from(is_removal) << number;
        let takers = self.takers();
        let first = takers.iter().copied().find(|&place| place < REPLICAS).unwrap_or(takers[0]);
        let write = Write {
            context: read.vector().clone(),
            limits: SiblingLimits { warn: usize::MAX, max: usize::MAX, bytes_max: usize::MAX },
            ..Write::blind(if is_removal { Change::Remove } else { insert(number) }, 0)
        };
        self.remember(first);
        let row = self.places[first].stamp(write);
        self.contexts.push(row.vector().clone());
        if row.is_unwritten() {
            return; // The client deleted a row that was never written.
        }
        let mut acknowledgements = 1;
        for taker in takers.into_iter().filter(|&taker| taker != first) {
            if self.random.in_100(75) && self.send(taker, &row) {
                acknowledgements += 1;
            }
        }
        if acknowledgements >= 2 {
            self.acknowledged |= 1 << number;
        }
    }

    /// Performs a client's read before a write, from zero, one or two nodes.
    fn read(&mut self) -> Siblings {
        let mut read = Siblings::default();
        if self.random.in_100(70) {
            let one = self.random.below(PLACES);
            let other = (one + 1 + self.random.below(PLACES - 1)) % PLACES;
            let is_pair = self.random.below(3) > 0;
            for place in [Some(one), is_pair.then_some(other)].into_iter().flatten() {
                if let Some(row) = self.places[place].row() {
                    self.overlooked |= self.overlooked_in(&row);
                    read.merge(&row);
                }
            }
        }
        read
    }

    /// Returns the writes that a row's vector covers although it still shows what they superseded.
    fn overlooked_in(&self, row: &Siblings) -> Writes {
        let living = living(row);
        let writes = self.pasts.iter().zip(&self.contexts).enumerate();
        let overlooked = writes
            .filter(|(_, (past, context))| **past & living != 0 && row.vector().includes(context));
        overlooked.fold(0, |writes, (number, _)| writes | 1 << number)
    }

    /// The writes that a row shows, and all that their clients had read.
    fn past_of(&self, row: &Siblings) -> Writes {
        let living = living(row);
        members(living).fold(living, |past, write| past | self.pasts[write])
    }

    /// Picks either the replica or its stand-in for each of the three replicas, in random order.
    fn takers(&mut self) -> Vec<usize> {
        let mut takers: Vec<usize> = (0..REPLICAS)
            .map(|replica| if self.random.in_100(70) { replica } else { replica + REPLICAS })
            .collect();
        for last in (1..takers.len()).rev() {
            takers.swap(last, self.random.below(last + 1));
        }
        takers
    }

    /// Sends a row, and returns whether it arrived without delay.
    fn send(&mut self, to: usize, row: &Siblings) -> bool {
        if self.setting.delays && self.random.in_100(12) {
            self.delayed.push((to, row.clone()));
            return false;
        }
        self.receive(to, row);
        true
    }

    fn receive(&mut self, at: usize, row: &Siblings) {
        self.remember(at);
        self.places[at].apply(row);
    }

    fn remember(&mut self, at: usize) {
        if matches!(self.setting.loss, Loss::Updates | Loss::UpdatesNoticed) {
            let row = self.places[at].row();
            if self.earlier[at].last() != Some(&row) {
                self.earlier[at].push(row);
            }
        }
    }

    fn deliver_some(&mut self) {
        for (to, row) in std::mem::take(&mut self.delayed) {
            if self.random.in_100(25) {
                self.receive(to, &row);
            } else {
                self.delayed.push((to, row));
            }
        }
    }

    /// Hinted handoff: a stand-in sends its row to the replica and drops it.
    fn hand_over(&mut self, replica: usize) {
        if let Some(row) = self.places[replica + REPLICAS].row() {
            self.receive(replica, &row);
            self.places[replica + REPLICAS].fall_back(None);
            if !self.setting.keeps_ids {
                self.places[replica + REPLICAS].renew();
            }
        }
    }

    /// Anti-entropy: two replicas merge each other's rows.
    fn repair(&mut self) {
        let one = self.random.below(REPLICAS);
        let other = (one + 1 + self.random.below(REPLICAS - 1)) % REPLICAS;
        let mut merged = Siblings::default();
        for place in [one, other] {
            if let Some(row) = self.places[place].row() {
                merged.merge(&row);
            }
        }
        for place in [one, other] {
            if !merged.is_unwritten() && self.places[place].row().as_ref() != Some(&merged) {
                self.send(place, &merged);
            }
        }
    }

    fn lose(&mut self) {
        let at = self.random.below(PLACES);
        let back = 1 + self.random.below(2);
        let Some(row) = self.places[at].row() else { return };
        let fallen_back = match self.setting.loss {
            Loss::Nothing => Some(row),
            Loss::Row | Loss::RowNoticed => None,
            Loss::Updates | Loss::UpdatesNoticed => {
                let earlier = &self.earlier[at];
                let Some(kept) = earlier.len().checked_sub(back) else { return };
                earlier[kept].clone()
            }
        };
        self.places[at].fall_back(fallen_back);
        self.has_lost = true;
        if matches!(self.setting.loss, Loss::RowNoticed | Loss::UpdatesNoticed) {
            self.places[at].renew();
        }
    }

    fn purge(&mut self) {
        let (replicas, stand_ins) = self.places.split_at_mut(REPLICAS);
        let row = replicas[0].row();
        let is_tombstone = row.as_ref().is_some_and(Siblings::is_tombstone);
        let is_everywhere = replicas.iter().all(|replica| replica.row() == row);
        if is_tombstone && is_everywhere && stand_ins.iter().all(|place| place.row().is_none()) {
            for replica in replicas {
                replica.fall_back(None);
            }
        }
    }

    fn settle(&mut self) {
        for (to, row) in std::mem::take(&mut self.delayed) {
            self.receive(to, &row);
        }
        (0..REPLICAS).for_each(|replica| self.hand_over(replica));
    }

    fn verdict(&self) -> Verdict {
        let mut merged = Siblings::default();
        for row in self.places.iter().filter_map(Place::row) {
            merged.merge(&row);
        }
        let had_read = |writes: Writes| members(writes).fold(0, |past, w| past | self.pasts[w]);
        let accounted = self.past_of(&merged) | self.removals | had_read(self.removals);
        Verdict {
            lost: self.acknowledged & !accounted,
            risen: living(&merged) & had_read(self.removals & self.acknowledged),
            overlooked: self.overlooked,
        }
    }
}

/// Returns an insert that stores the write's number in the new version.
fn insert(number: usize) -> Change {
    let value = [u8::try_from(number).expect("a run has few writes")];
    let column = VersionColumn { id: 0, value: &value, expiry: Expiry::Never };
    Change::Insert { columns: Columns::from_iter([column]), marker: Expiry::Never }
}

/// Returns the writes whose versions are in the row.
fn living(row: &Siblings) -> Writes {
    let number = |columns: &Columns| columns.iter().next().map_or(0, |column| column.value[0]);
    row.versions().iter().fold(0, |writes, version| writes | 1 << number(&version.columns))
}

fn members(writes: Writes) -> impl Iterator<Item = usize> {
    (0..64).filter(move |number| writes >> number & 1 == 1)
}

/// Returns the first failing seed and its verdict. `places` creates fresh nodes for each run.
pub(crate) fn first_failure<P: Place>(
    seeds: Range<u64>,
    setting: Setting,
    mut places: impl FnMut() -> [P; PLACES],
) -> Option<(u64, Verdict)> {
    let mut verdicts = seeds.map(|seed| (seed, run(seed, setting, &mut places())));
    verdicts.find(|(_, verdict)| *verdict != Verdict::default())
}
