//! The faults of the chaos test: how each is injected and healed.

use std::time::Duration;

use anyhow::Result;
use harness::proxy::Condition;
use harness::{Cluster, TestRng};

use super::NODES;

/// A fault that lasts for a while.
#[derive(Debug, Clone, Copy)]
enum Fault {
    Killed(usize),
    Paused(usize),
    /// These two nodes are isolated from the other three.
    Parted(usize, usize),
    /// All traffic from this node is dropped.
    Unheard(usize),
    /// All traffic to this node is dropped.
    Deaf(usize),
    /// The first does not reach the second.
    OneWay(usize, usize),
    HalfOpen(usize, usize),
    Slow(usize, usize),
    /// All links of this node have limited bandwidth.
    Narrow(usize),
    Corrupting(usize, usize),
    Reset(usize),
}

/// Injects random faults, one at a time.
pub(crate) struct Nemesis {
    chance: TestRng,
    /// The kinds of fault not yet used in this round.
    kinds: Vec<usize>,
    fault: Option<Fault>,
}

const KINDS: usize = 11;

impl Nemesis {
    pub(crate) fn new(chance: TestRng) -> Self {
        Self { chance, kinds: Vec::new(), fault: None }
    }

    /// Injects a fault.
    pub(crate) fn strike(&mut self, cluster: &mut Cluster) -> Result<()> {
        let fault = self.draw();
        eprintln!("fault: {fault:?}");
        self.fault = Some(fault);
        let others = |node: usize| (0..NODES).filter(move |other| *other != node);
        let links = || cluster.links();
        match fault {
            Fault::Killed(node) => cluster.node(node).kill()?,
            Fault::Paused(node) => cluster.node(node).pause()?,
            Fault::Parted(a, b) => {
                let rest: Vec<_> = (0..NODES).filter(|node| *node != a && *node != b).collect();
                links().part(&[&[a, b], &rest]);
            }
            Fault::Unheard(node) => {
                others(node).for_each(|other| links().set(node, other, &Condition::cut()));
            }
            Fault::Deaf(node) => {
                others(node).for_each(|other| links().set(other, node, &Condition::cut()));
            }
            Fault::OneWay(a, b) => links().set(a, b, &Condition::cut()),
            Fault::HalfOpen(a, b) => links().set(a, b, &Condition::half_open()),
            Fault::Slow(a, b) => {
                let slow = Condition::slow(Duration::from_millis(300));
                links().set_between(a, b, &slow.with_jitter(Duration::from_millis(200)));
            }
            Fault::Narrow(node) => others(node)
                .for_each(|other| links().set_between(node, other, &Condition::narrow(30_000))),
            Fault::Corrupting(a, b) => links().set_between(a, b, &Condition::corrupting(5_000)),
            Fault::Reset(node) => others(node).for_each(|other| {
                links().reset(node, other);
                links().reset(other, node);
            }),
        }
        Ok(())
    }

    /// Heals the current fault.
    pub(crate) fn relent(&mut self, cluster: &mut Cluster) -> Result<()> {
        match self.fault.take() {
            Some(Fault::Killed(node)) => cluster.node(node).start()?,
            Some(Fault::Paused(node)) => cluster.node(node).resume()?,
            Some(_) => cluster.links().heal(),
            None => {}
        }
        Ok(())
    }

    /// Heals everything and waits until every node is ready.
    pub(crate) fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.relent(cluster)?;
        cluster.links().heal();
        cluster.wait_ready()
    }

    /// Draws a fault. Every kind occurs once before any repeats.
    fn draw(&mut self) -> Fault {
        if self.kinds.is_empty() {
            self.kinds = (0..KINDS).collect();
        }
        let at = self.chance.below(self.kinds.len());
        let kind = self.kinds.swap_remove(at);
        let a = self.chance.below(NODES);
        let b = (a + 1 + self.chance.below(NODES - 1)) % NODES;
        match kind {
            0 => Fault::Killed(a),
            1 => Fault::Paused(a),
            2 => Fault::Parted(a, b),
            3 => Fault::Unheard(a),
            4 => Fault::Deaf(a),
            5 => Fault::OneWay(a, b),
            6 => Fault::HalfOpen(a, b),
            7 => Fault::Slow(a, b),
            8 => Fault::Narrow(a),
            9 => Fault::Corrupting(a, b),
            _ => Fault::Reset(a),
        }
    }
}
