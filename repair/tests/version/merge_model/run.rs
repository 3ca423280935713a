//! One random run: clients, three replicas with their disks, and the network between them.

use std::collections::{BTreeMap, BTreeSet};

use ring::StoreId;
use starling_repair::version::{Dot, Minter, SafeRule, Siblings, apply, stamp};

use super::oracle::{Broken, Check, has};
use super::statement::{Known, Statement};
use crate::histories::Epochs;
use crate::random::Random;

const STEPS: usize = 220;

#[derive(Debug, Clone, Copy)]
pub(super) struct Setting {
    pub(super) has_counter: bool,
    /// How many replicas must acknowledge a write.
    pub(super) acks: usize,
}

/// A simpler protocol than the server's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shortcut {
    NoReadFirst,
    VectorWithoutCells,
    SendBeforeFsync,
    KeepWriterAfterCrash,
    StampAgain,
    KeyAtAnyReplica,
    ReceiptInMemory,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct RowCopy {
    row: Siblings,
    known: Known,
}

struct Node {
    store: StoreId,
    minter: Minter<Epochs>,
    skew: i64,
    disk: RowCopy,
    /// What the commit loop sees: the disk under the pending batch.
    pending: RowCopy,
    receipts: BTreeSet<usize>,
    receipts_on_disk: BTreeSet<usize>,
    /// The requests to acknowledge after the next fsync, each with the row to send then.
    after_fsync: Vec<(usize, Option<RowCopy>)>,
    /// The nodes from which it must catch up before it serves.
    fence: BTreeSet<usize>,
}

/// One attempt of a client.
#[derive(Default)]
struct Request {
    statement: Statement,
    at: usize,
    /// The replicas that are still to be read.
    reads: Vec<usize>,
    found: RowCopy,
    /// The statements that were acknowledged before it began, if it must replace them.
    after: Known,
    number: Option<usize>,
    acks: BTreeSet<usize>,
    is_over: bool,
}

pub(super) struct Run {
    random: Random,
    setting: Setting,
    shortcut: Option<Shortcut>,
    nodes: Vec<Node>,
    stores: u128,
    now: i64,
    backup: Option<RowCopy>,
    requests: Vec<Request>,
    /// The requests that are not stamped yet.
    open: Vec<usize>,
    statements: Vec<Statement>,
    authors: BTreeMap<Dot, usize>,
    network: Vec<(usize, RowCopy, Option<usize>)>,
    /// The node, the store and the amount of each idempotency key.
    keys: Vec<(usize, StoreId, i64)>,
    acked: Known,
    acked_keys: BTreeSet<usize>,
    hidden: usize,
}

impl RowCopy {
    fn merge(&mut self, other: &Self) {
        self.row.merge(&other.row);
        self.known |= other.known;
    }
}

impl Node {
    fn new(store: u128, skew: i64) -> Self {
        let minter = Minter { store: StoreId(store), epochs: Epochs(0), rule: SafeRule };
        Self {
            store: StoreId(store),
            minter,
            skew,
            disk: RowCopy::default(),
            pending: RowCopy::default(),
            receipts: BTreeSet::new(),
            receipts_on_disk: BTreeSet::new(),
            after_fsync: Vec::new(),
            fence: BTreeSet::new(),
        }
    }

    fn apply(&mut self, incoming: &RowCopy) {
        self.pending.row =
            apply(Some(&self.pending.row), &incoming.row, false, &mut self.minter).row;
        self.pending.known |= incoming.known;
    }
}

impl Run {
    pub(super) fn new(seed: u64, setting: Setting, shortcut: Option<Shortcut>) -> Self {
        let mut random = Random::new(seed);
        let mut skew = || i64::try_from(random.below(600)).expect("a small number") - 300;
        let nodes = (0..3).map(|store| Node::new(store, skew())).collect();
        Self {
            random,
            setting,
            shortcut,
            nodes,
            stores: 3,
            now: 1_000,
            backup: None,
            requests: Vec::new(),
            open: Vec::new(),
            statements: Vec::new(),
            authors: BTreeMap::new(),
            network: Vec::new(),
            keys: Vec::new(),
            acked: 0,
            acked_keys: BTreeSet::new(),
            hidden: 0,
        }
    }

    /// Returns how many hidden values the checks have seen.
    pub(super) fn run(mut self) -> Result<usize, Broken> {
        for _ in 0..STEPS {
            self.now += 1;
            let node = self.random.below(3);
            let other = self.random.below(3);
            match self.random.below(1_000) {
                0..130 => self.begin(node),
                130..400 => self.advance()?,
                400..640 => self.deliver(),
                640..890 => self.fsync(node)?,
                890..945 => self.exchange(node, other)?,
                945..965 => self.crash(node),
                965..975 => self.back_up_or_restore(),
                975..990 => self.purge()?,
                fault => self.empty(node, fault < 996)?,
            }
        }
        self.settle()?;
        let last = &self.nodes[0].disk;
        if self.nodes.iter().any(|node| node.disk != *last) {
            return Err("the replicas differ");
        }
        let is_lost = |key: &usize| !self.has_key(last.known, *key);
        if self.acked & !last.known != 0 || self.acked_keys.iter().any(is_lost) {
            return Err("an acknowledged write is lost");
        }
        Ok(self.hidden)
    }

    fn takes(&self, shortcut: Shortcut) -> bool {
        self.shortcut == Some(shortcut)
    }

    fn sends_early(&self) -> bool {
        !self.setting.has_counter || self.takes(Shortcut::SendBeforeFsync)
    }

    fn has_key(&self, known: Known, key: usize) -> bool {
        self.statements
            .iter()
            .enumerate()
            .any(|(at, statement)| statement.key == Some(key) && has(known, at))
    }

    fn begin(&mut self, mut at: usize) {
        let mut statement = Statement::random(&mut self.random, self.setting.has_counter);
        let at_any = self.takes(Shortcut::KeyAtAnyReplica);
        if statement.delta != 0 && self.random.in_100(50) {
            if self.keys.is_empty() || self.random.in_100(50) {
                self.keys.push((at, self.nodes[at].store, statement.delta));
            }
            let key = self.keys.len() - 1 - self.random.below(self.keys.len().min(3));
            let (named, store, delta) = self.keys[key];
            (statement.key, statement.delta) = (Some(key), delta);
            at = if at_any { at } else { named };
            if !at_any && self.nodes[at].store != store {
                return;
            }
        }
        let mut request = Request { at, ..Request::default() };
        if statement.delta == 0 || (at_any && statement.key.is_some()) {
            request.after = self.acked;
            request.reads = (0..3).filter(|other| *other != at).collect();
            if self.takes(Shortcut::NoReadFirst) {
                request.reads.clear();
            } else if self.setting.acks == 2 {
                request.reads.remove(self.random.below(2));
            }
        }
        if self.nodes[at].fence.is_empty() {
            self.submit(Request { statement, ..request });
        }
    }

    fn submit(&mut self, request: Request) {
        self.open.push(self.requests.len());
        self.requests.push(request);
    }

    /// Reads one more replica for a request, or stamps it.
    fn advance(&mut self) -> Result<(), Broken> {
        if self.open.is_empty() {
            return Ok(());
        }
        let place = self.random.below(self.open.len());
        let id = self.open[place];
        let request = &mut self.requests[id];
        if let Some(other) = request.reads.last().map(|other| &self.nodes[*other]) {
            if other.fence.is_empty() {
                request.reads.pop();
                request.found.merge(&other.disk);
            }
            return Ok(());
        }
        self.open.remove(place);
        let Request { at, statement: Statement { delta, key, .. }, .. } = *request;
        if self.takes(Shortcut::StampAgain) && delta != 0 && key.is_none() && self.random.in_100(10)
        {
            // The response is lost, and the coordinator asks another replica.
            self.requests[id].statement.key = Some(usize::MAX - id);
            let statement = self.requests[id].statement.clone();
            self.submit(Request { statement, at: (at + 1) % 3, ..Request::default() });
        }
        self.execute(id)
    }

    fn execute(&mut self, id: usize) -> Result<(), Broken> {
        let request = &self.requests[id];
        let node = &self.nodes[self.requests[id].at];
        let at = request.at;
        let seen = node.pending.known | request.found.known;
        let is_repeated = request.statement.key.is_some_and(|key| {
            let is_in_row = self.takes(Shortcut::KeyAtAnyReplica) && self.has_key(seen, key);
            is_in_row || node.receipts.contains(&key)
        });
        if request.after & !seen != 0 {
            return Err("an earlier acknowledged write was not replaced");
        }
        if is_repeated {
            self.nodes[at].apply(&self.requests[id].found);
        } else {
            self.stamp(id, seen);
        }
        let mut to_send = Some(self.nodes[at].pending.clone());
        if self.sends_early() {
            self.send(id, to_send.take().as_ref());
        }
        self.nodes[at].after_fsync.push((id, to_send));
        Ok(())
    }

    fn stamp(&mut self, id: usize, seen: Known) {
        let drops_cells = self.takes(Shortcut::VectorWithoutCells);
        let request = &mut self.requests[id];
        let number = self.statements.len();
        let node = &mut self.nodes[request.at];
        let mut found = request.found.row.clone();
        if drops_cells {
            let is_local = |version: &&_| node.pending.row.versions().contains(version);
            let local = found.versions().iter().filter(is_local).cloned().collect();
            found = Siblings::from_parts(found.vector().clone(), local, 0).expect("a valid row");
        }
        let value = u8::try_from(number).expect("a run has few statements");
        let write =
            request.statement.write(value, found, self.setting.has_counter, self.now + node.skew);
        let stamped =
            stamp(Some(&node.pending.row), &write, &mut node.minter).expect("a valid write");
        let is_new =
            |dot: &Dot| stamped.dot.is_some_and(|first| first.actor == dot.actor && first <= *dot);
        let new = stamped.row.versions().iter().map(|version| version.dot).filter(is_new);
        self.authors.extend(new.map(|dot| (dot, number)));
        node.pending = RowCopy { row: stamped.row, known: seen | 1 << number };
        node.receipts.extend(request.statement.key);
        request.number = Some(number);
        self.statements.push(Statement { seen, ..request.statement.clone() });
    }

    fn send(&mut self, id: usize, copy: Option<&RowCopy>) {
        let others = (0..3).filter(|to| *to != self.requests[id].at);
        self.network.extend(others.filter_map(|to| Some((to, copy?.clone(), Some(id)))));
    }

    fn deliver(&mut self) {
        if self.network.is_empty() {
            return;
        }
        let (to, copy, id) = self.network.remove(self.random.below(self.network.len()));
        match self.random.below(10) {
            0 | 1 => return,
            2 => self.network.push((to, copy.clone(), id)),
            _ => {}
        }
        self.nodes[to].apply(&copy);
        self.nodes[to].after_fsync.extend(id.map(|id| (id, None)));
    }

    fn fsync(&mut self, at: usize) -> Result<(), Broken> {
        let node = &mut self.nodes[at];
        node.receipts_on_disk.clone_from(&node.receipts);
        let waiting = std::mem::take(&mut node.after_fsync);
        if node.disk != node.pending {
            node.disk = node.pending.clone();
            self.check(at)?;
        }
        for (id, to_send) in waiting {
            self.send(id, to_send.as_ref());
            let request = &mut self.requests[id];
            request.acks.insert(at);
            let is_met =
                request.acks.contains(&request.at) && request.acks.len() >= self.setting.acks;
            if is_met && !std::mem::replace(&mut request.is_over, true) {
                self.acked |= request.number.map_or(0, |number| 1 << number);
                self.acked_keys.extend(request.statement.key);
            }
        }
        Ok(())
    }

    fn check(&mut self, at: usize) -> Result<(), Broken> {
        let RowCopy { row, known } = &self.nodes[at].disk;
        let statements = &self.statements[..];
        let authors = &self.authors;
        self.hidden += Check { row, known: *known, statements, authors }.run()?;
        // Each actor has at most one cell in each of four places, one shard, and three resets.
        if row.versions().len() > row.vector().len() * (5 + row.vector().len()) {
            return Err("the row has too many cells");
        }
        Ok(())
    }

    fn exchange(&mut self, source: usize, target: usize) -> Result<(), Broken> {
        if source != target && self.nodes[source].fence.is_empty() {
            let copy = self.nodes[source].disk.clone();
            self.nodes[target].apply(&copy);
            self.fsync(target)?;
            self.nodes[target].fence.remove(&source);
        }
        Ok(())
    }

    fn crash(&mut self, at: usize) {
        let renews = !self.takes(Shortcut::KeepWriterAfterCrash);
        let forgets = self.takes(Shortcut::ReceiptInMemory);
        let node = &mut self.nodes[at];
        (node.pending, node.after_fsync) = (node.disk.clone(), Vec::new());
        node.receipts = if forgets { BTreeSet::new() } else { node.receipts_on_disk.clone() };
        if renews {
            node.minter.store = StoreId(self.stores);
            self.stores += 1;
        }
        self.time_out(|node| node == at);
    }

    fn time_out(&mut self, is_affected: impl Fn(usize) -> bool) {
        self.open.retain(|id| !is_affected(self.requests[*id].at));
        self.requests.iter_mut().for_each(|request| request.is_over |= is_affected(request.at));
    }

    /// A disk is lost, or the row moves away and back. Either takes longer than a write may.
    fn empty(&mut self, at: usize, is_lost: bool) -> Result<(), Broken> {
        if self.nodes.iter().any(|node| !node.fence.is_empty()) {
            return Ok(());
        }
        (0..3).try_for_each(|node| self.fsync(node))?;
        self.time_out(|_| true);
        // A write that was acknowledged at ONE may be lost with a disk. The model leaves that out.
        if !is_lost || self.setting.acks == 1 {
            (0..3).try_for_each(|other| self.exchange(at, other))?;
        }
        let node = &mut self.nodes[at];
        if is_lost {
            *node = Node::new(self.stores, node.skew);
            self.stores += 1;
        }
        (node.disk, node.pending) = Default::default();
        node.fence = (0..3).filter(|other| *other != at).collect();
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Broken> {
        for _ in 0..4 {
            (0..3).try_for_each(|node| self.fsync(node))?;
            (0..9).try_for_each(|pair| self.exchange(pair / 3, pair % 3))?;
        }
        Ok(())
    }

    fn purge(&mut self) -> Result<(), Broken> {
        self.settle()?;
        let copy = self.nodes[0].disk.clone();
        if copy.row.is_removal() && self.nodes.iter().all(|node| node.disk == copy) {
            // `gc.age` passes.
            self.time_out(|_| true);
            (self.network, self.backup, self.now) = (Vec::new(), None, self.now + 1_000_000);
            for node in self.nodes.iter_mut().filter(|_| self.random.in_100(70)) {
                node.disk.row = Siblings::default();
                node.pending = node.disk.clone();
            }
        }
        Ok(())
    }

    fn back_up_or_restore(&mut self) {
        if let Some(backup) = &self.backup {
            self.network.extend((0..3).map(|to| (to, backup.clone(), None)));
        } else {
            let backup = self.backup.insert(RowCopy::default());
            self.nodes.iter().for_each(|node| backup.merge(&node.disk));
        }
    }
}
