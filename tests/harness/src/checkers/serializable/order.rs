//! Builds the graph of dependencies, and checks it for cycles and against real time.
//!
//! A node is something that happens at one instant: a committed write, a read, or the evaluation of
//! one condition of a failed write. The first nodes are the operations, in the history's order.
//!
//! Real time needs no edges. If a cycle contains real time, then some node has an ancestor that
//! began after the node ended.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use super::versions::Versions;
use super::{Anomaly, Event, History, Outcome, ReadKind, Step, Violation, WriteId};

struct Node {
    operation: usize,
    /// The latest time at which it can have happened.
    end: Duration,
    earlier: BTreeSet<usize>,
    later: BTreeSet<usize>,
}

struct Graph<'a, K> {
    history: &'a History<K>,
    versions: &'a Versions<'a, K>,
    nodes: Vec<Node>,
}

/// Fails unless the operations have a serial order that agrees with real time.
pub(super) fn check<K: Copy + Ord + fmt::Debug>(
    history: &History<K>,
    versions: &Versions<'_, K>,
) -> Result<(), Violation> {
    let mut graph = Graph { history, versions, nodes: Vec::new() };
    for at in 0..history.operations.len() {
        graph.add_node(at, versions.done_by(at).unwrap_or(Duration::MAX));
    }
    for (at, operation) in history.operations.iter().enumerate() {
        match &operation.event {
            Event::Read(ReadKind::Serial, key, found) => graph.add_finding(at, *key, *found),
            Event::Read(_, key, found) => graph.add_origin(at, *key, *found),
            Event::Write(_, steps, Outcome::Failed(failed)) => {
                for (position, step) in steps.iter().enumerate() {
                    let node = graph.add_node(at, operation.end);
                    if failed.contains(&position) {
                        graph.add_false_condition(node, step);
                    } else {
                        graph.add_finding(node, step.key, step.expected);
                    }
                }
            }
            Event::Write(_, steps, _) => {
                for step in steps.iter().filter(|_| versions.done_by(at).is_some()) {
                    graph.add_finding(at, step.key, step.expected);
                }
            }
        }
    }
    graph.sort()
}

impl<K: Copy + Ord + fmt::Debug> Graph<'_, K> {
    fn add_node(&mut self, operation: usize, end: Duration) -> usize {
        self.nodes.push(Node { operation, end, earlier: BTreeSet::new(), later: BTreeSet::new() });
        self.nodes.len() - 1
    }

    fn add_edge(&mut self, earlier: usize, later: usize) {
        if earlier != later {
            self.nodes[earlier].later.insert(later);
            self.nodes[later].earlier.insert(earlier);
        }
    }

    /// A node follows the write of the value that it has found.
    fn add_origin(&mut self, node: usize, key: K, found: Option<WriteId>) {
        if let Some(writer) = found.and_then(|id| self.versions.writer(key, id)) {
            self.add_edge(writer, node);
        }
    }

    /// A node has found the current value of a key.
    fn add_finding(&mut self, node: usize, key: K, found: Option<WriteId>) {
        self.add_origin(node, key, found);
        if !self.history.is_reliable(key, self.nodes[node].end) {
            return;
        }
        if found.is_some() {
            for replacer in self.versions.replacers(key, found) {
                self.add_edge(node, replacer);
            }
        } else {
            for (writes, ends) in self.versions.lives(key) {
                self.add_outside(node, writes[0], &ends);
            }
        }
    }

    /// A node has not found the expected value. If that is `None`, any write may be the reason.
    fn add_false_condition(&mut self, node: usize, step: &Step<K>) {
        if let Some(id) = step.expected
            && let Some(writer) = self.versions.writer(step.key, id)
            && self.history.is_reliable(step.key, self.nodes[node].end)
        {
            let ends = self.versions.ends_of_value(step.key, id);
            self.add_outside(node, writer, &ends);
        }
    }

    /// A node precedes the write `first`, or follows one of `ends`. There is an edge only if real
    /// time excludes all choices but one.
    fn add_outside(&mut self, node: usize, first: usize, ends: &[usize]) {
        let versions = self.versions;
        let Node { operation, end, .. } = self.nodes[node];
        let start = self.history.operations[operation].start;
        if !versions.has_begun(ends, end) {
            self.add_edge(node, first);
        } else if let [only] = *ends
            && versions.done_by(only).is_some()
            && versions.done_by(first).is_some_and(|done_by| done_by < start)
        {
            self.add_edge(only, node);
        }
    }

    /// Visits the nodes in topological order.
    fn sort(&self) -> Result<(), Violation> {
        let start = |operation: usize| self.history.operations[operation].start;
        let mut waiting: Vec<usize> = self.nodes.iter().map(|node| node.earlier.len()).collect();
        let mut ready: Vec<usize> = (0..waiting.len()).filter(|at| waiting[*at] == 0).collect();
        // For each node, the operation that began last among it and its ancestors.
        let mut youngest: Vec<usize> = self.nodes.iter().map(|node| node.operation).collect();
        while let Some(at) = ready.pop() {
            let node = &self.nodes[at];
            let ancestor = youngest[at];
            if start(ancestor) > node.end {
                return Err(self.history.violation(Anomaly::RealTime, [ancestor, node.operation]));
            }
            for &later in &node.later {
                if start(ancestor) > start(youngest[later]) {
                    youngest[later] = ancestor;
                }
                waiting[later] -= 1;
                ready.extend((waiting[later] == 0).then_some(later));
            }
        }
        let Some(mut at) = waiting.iter().position(|count| *count > 0) else { return Ok(()) };
        // Each remaining node waits for another one, so this walk returns to a node.
        let mut path = Vec::new();
        while !path.contains(&at) {
            path.push(at);
            let mut earlier = self.nodes[at].earlier.iter().copied();
            at = earlier.find(|earlier| waiting[*earlier] > 0).expect("the node is waiting");
        }
        let cycle: Vec<usize> = path.into_iter().skip_while(|node| *node != at).collect();
        let operations = cycle.into_iter().rev().map(|node| self.nodes[node].operation);
        Err(self.history.violation(Anomaly::Cycle, operations))
    }
}
