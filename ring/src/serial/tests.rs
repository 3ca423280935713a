use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use uuid::Uuid;

use super::*;

/// The ids of the writes to a key, in order. Each write appends its id to the value that it read.
type Chain = Vec<usize>;

const NODES: usize = 3;

fn host(number: usize) -> HostId {
    HostId(Uuid::from_u128(number as u128))
}

/// One statement. Each mask selects the other nodes that a kind of request reaches.
#[derive(Debug, Clone)]
struct Step {
    proposer: usize,
    key: usize,
    is_write: bool,
    prepare: u8,
    read: u8,
    accept: u8,
    /// Whether the proposer crashes before its own commit.
    crashes: bool,
}

#[derive(Default)]
struct Node {
    acceptor: Acceptor<usize, Chain>,
    rows: [Chain; 2],
    term: Option<(Ballot, Progress)>,
}

/// Three replicas that follow the protocol, and the latest value that a client has been told.
#[derive(Default)]
struct Model {
    nodes: [Node; NODES],
    acknowledged: [Chain; 2],
    counter: u64,
    skips_recovery: bool,
    skips_cancelling: bool,
}

fn reached(proposer: usize, mask: u8) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |node| *node != proposer && mask & (1 << node) != 0)
}

/// Merges two values of a key. Returns an error if they belong to different histories.
fn merge(row: &mut Chain, other: &Chain) -> Result<(), &'static str> {
    if other.starts_with(row) {
        row.clone_from(other);
    }
    if row.starts_with(other) { Ok(()) } else { Err("two values were chosen") }
}

impl Model {
    fn run(mut self, steps: &[Step]) -> Result<(), &'static str> {
        for (id, step) in steps.iter().enumerate() {
            if !self.execute(id, step)? {
                self.nodes[step.proposer].term = None;
            }
        }
        Ok(())
    }

    /// Returns whether the term continues.
    fn execute(&mut self, id: usize, step: &Step) -> Result<bool, &'static str> {
        if self.nodes[step.proposer].term.is_none() && !self.start_term(step)? {
            return Ok(false);
        }
        let (ballot, _) = self.nodes[step.proposer].term.clone().unwrap();
        let cancels = !self.skips_cancelling;
        let mut asked: Vec<_> = reached(step.proposer, step.read).chain([step.proposer]).collect();
        asked.retain(|at| self.nodes[*at].acceptor.admit(ballot, cancels).is_ok());
        if asked.len() < 2 {
            return Ok(false);
        }
        let mut value = Chain::new();
        asked.iter().try_for_each(|at| merge(&mut value, &self.nodes[*at].rows[step.key]))?;
        if step.is_write {
            value.push(id);
            if !self.propose(step, step.key, &value, cancels)? {
                return Ok(false);
            }
        } else {
            asked.iter().try_for_each(|at| merge(&mut self.nodes[*at].rows[step.key], &value))?;
        }
        if !value.starts_with(&self.acknowledged[step.key]) {
            return Err("a stale value was returned");
        }
        self.acknowledged[step.key] = value;
        Ok(true)
    }

    fn start_term(&mut self, step: &Step) -> Result<bool, &'static str> {
        self.counter += 1;
        let counter = self.counter;
        let host = host(step.proposer);
        let ballot = Ballot { since: 0, counter, host, store: StoreId(0) };
        let mut promises = Vec::new();
        for at in reached(step.proposer, step.prepare).chain([step.proposer]) {
            self.nodes[at].acceptor.prepare(ballot).unwrap();
            promises.push(self.nodes[at].acceptor.clone());
        }
        if promises.len() < 2 {
            return Ok(false);
        }
        self.nodes[step.proposer].term = Some((ballot, Progress::default()));
        for found in if self.skips_recovery { Vec::new() } else { recover(promises) } {
            if !self.propose(step, found.key, &found.value, false)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether a quorum has committed the value.
    fn propose(
        &mut self,
        step: &Step,
        key: usize,
        value: &Chain,
        is_established: bool,
    ) -> Result<bool, &'static str> {
        let proposer = &mut self.nodes[step.proposer];
        let (ballot, mut progress) = proposer.term.clone().unwrap();
        let proposal = Proposal { ballot, sequence: progress.begin(), key, value: value.clone() };
        if proposer.acceptor.accept(proposal.clone(), is_established).is_err() {
            return Ok(false);
        }
        let mut is_chosen = false;
        for at in reached(step.proposer, step.accept) {
            let node = &mut self.nodes[at];
            if node.acceptor.accept(proposal.clone(), is_established).is_ok() {
                node.acceptor.release(ballot, &progress);
                merge(&mut node.rows[key], value)?;
                is_chosen = true;
            }
        }
        if !is_chosen || step.crashes {
            return Ok(false);
        }
        let proposer = &mut self.nodes[step.proposer];
        merge(&mut proposer.rows[key], value)?;
        progress.finish(proposal.sequence);
        proposer.acceptor.release(ballot, &progress);
        proposer.term = Some((ballot, progress));
        Ok(true)
    }
}

/// Runs seeded random schedules, and returns whether all of them are linearizable.
fn holds(model: impl Fn() -> Model) -> bool {
    let masks = [0..8_u8, 0..8_u8, 0..8_u8];
    let step = (0..NODES, 0..2_usize, any::<bool>(), masks, prop::bool::weighted(0.3)).prop_map(
        |(proposer, key, is_write, [prepare, read, accept], crashes)| Step {
            proposer,
            key,
            is_write,
            prepare,
            read,
            accept,
            crashes,
        },
    );
    let config = Config {
        cases: 2_000,
        max_shrink_iters: 0,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..Config::default()
    };
    let check = |steps: Vec<Step>| model().run(&steps).map_err(TestCaseError::fail);
    TestRunner::new(config).run(&prop::collection::vec(step, 60), check).is_ok()
}

#[test]
fn random_schedules_are_linearizable_only_with_recovery_and_cancelling() {
    assert!(holds(Model::default));
    assert!(!holds(|| Model { skips_recovery: true, ..Model::default() }));
    assert!(!holds(|| Model { skips_cancelling: true, ..Model::default() }));
}

#[test]
fn a_release_keeps_open_proposals_and_those_of_other_terms() {
    let ballot = |counter| Ballot { since: 0, counter, host: host(0), store: StoreId(0) };
    let mut acceptor = Acceptor::default();
    let mut progress = Progress::default();
    let old = Proposal { ballot: ballot(1), sequence: 1, key: 9, value: () };
    acceptor.accept(old, true).unwrap();
    for key in 0..3 {
        let proposal = Proposal { ballot: ballot(2), sequence: progress.begin(), key, value: () };
        acceptor.accept(proposal, false).unwrap();
    }
    progress.finish(1);
    acceptor.release(ballot(2), &progress);
    assert_eq!(
        acceptor.proposals().iter().map(|proposal| proposal.key).collect::<Vec<_>>(),
        [9, 0, 2]
    );
    assert_eq!(acceptor.prepare(ballot(2)), Err(Rejected(ballot(2))));
}

#[test]
fn a_quorum_is_a_majority_of_each_list_or_all_that_are_not_lost() {
    let [a, b, c, d] = [1, 2, 3, 4].map(host);
    let joint = Voters::of([&[a, b, c][..], &[a, b, d]]);
    assert!(joint.is_quorum(&[a, b]) && joint.is_quorum(&[a, c, d]));
    assert_eq!(joint.shortfall(&[a, c]), Some((1, 2)));
    assert!(!joint.without(|host| host == b).is_quorum(&[a, b, c]));
    assert!(Voters::of([&[a, b][..]]).without(|host| host == b).is_quorum(&[a]));
}
