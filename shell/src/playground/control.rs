//! Stops, pauses, starts, wipes and adds the nodes of a playground, as `cockroach demo` does.
//!
//! Each action changes a process and then waits until every running node has noticed, so that the
//! user's next statement sees the effect. Ctrl-C may end an action at any wait. The state of a node
//! is therefore read from its process, and no action leaves work that a later one cannot finish.

mod error;
mod partition;
mod roots;

use std::net::IpAddr;
use std::time::Duration;

use api::MemberStatus;
use parking_lot::{Mutex, MutexGuard};
use rustix::process::Signal;

use super::REST;
use super::node::{Nodes, ProcessState};
use super::place::{self, NODES_MAX};
use super::plan::{NodeName, Plan};
use super::probe;
use crate::command::NodeAction;
use crate::common::clock::now;

pub(crate) use error::NodeError;

/// How long each wait of an action may take, allowing for a busy machine.
const WAIT_LIMIT: Duration = Duration::from_mins(1);

/// The nodes of a playground.
#[derive(Debug)]
pub(crate) struct Playground {
    plan: Plan,
    nodes: Mutex<Nodes>,
}

/// A node as `\node` lists it.
#[derive(Debug)]
pub(crate) struct NodeSummary {
    pub(crate) node: NodeName,
    /// `up`, `not ready`, `paused` or `stopped`.
    pub(crate) state: &'static str,
    /// Its role in the ring, if any node responds and knows it.
    pub(crate) role: Option<String>,
    /// The number of ring partitions that it owns.
    pub(crate) partitions: Option<i32>,
    pub(crate) pid: Option<i32>,
    /// The numbers of the nodes that it cannot reach.
    pub(crate) cut_from: String,
}

/// `Ok` if a wait is over, and otherwise what it is waiting for.
type Progress = Result<(), String>;

impl Playground {
    /// Creates a playground that has started no node yet.
    pub(super) fn new(plan: Plan) -> Self {
        Self { plan, nodes: Mutex::default() }
    }

    pub(super) fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Locks the processes. The signal handler needs the lock, so it is not held during a wait.
    pub(super) fn nodes(&self) -> MutexGuard<'_, Nodes> {
        self.nodes.lock()
    }

    /// Returns the nodes that are neither stopped nor paused.
    pub(super) fn running(&self) -> Vec<NodeName> {
        self.all().filter(|node| self.state(*node) == ProcessState::Running).collect()
    }

    /// Returns the addresses of the nodes that serve clients.
    pub(crate) fn serving(&self) -> Vec<IpAddr> {
        let running = self.running().into_iter().map(|node| node.address);
        running.filter(|address| probe::unready(*address).is_none()).collect()
    }

    /// Describes every node.
    pub(crate) fn list(&self) -> Vec<NodeSummary> {
        let serving = self.serving();
        let view = serving.iter().find_map(|address| probe::view(*address).ok());
        let summary = |node: NodeName| {
            let member = view.as_ref().and_then(|view| probe::member(view, node.address));
            let state = match self.state(node) {
                ProcessState::Running if serving.contains(&node.address) => "up",
                ProcessState::Running => "not ready",
                other => other.name(),
            };
            let pid = self.nodes().pid(node.index);
            NodeSummary {
                node,
                state,
                role: member.map(|member| member.role.clone()),
                partitions: member.and_then(|member| member.partitions.try_into().ok()),
                pid: pid.and_then(|pid| pid.try_into().ok()),
                cut_from: partition::numbers(&self.cut_from(node)),
            }
        };
        self.all().map(summary).collect()
    }

    /// Returns the node with this number, if the action applies to it now.
    pub(crate) fn check(&self, action: NodeAction, number: usize) -> Result<NodeName, NodeError> {
        use {NodeAction as Do, ProcessState as Is};
        let node = self.find(number)?;
        match (action, self.state(node)) {
            (Do::Stop | Do::Kill, state @ Is::Stopped)
            | (Do::Pause, state @ Is::Paused)
            | (Do::Start | Do::Resume, state @ Is::Running) => {
                return Err(NodeError::Already { node, state: state.name() });
            }
            (Do::Pause | Do::Resume, Is::Stopped) | (Do::Start, Is::Paused) => {
                self.require_running(node)?;
            }
            (Do::Wipe, _) if node.index == 0 && self.plan.seed_count() == 1 => {
                return Err(NodeError::OnlySeed { node });
            }
            (Do::Wipe, _) => self
                .require_others(Some(node), "a wiped node fetches its rows from the other nodes")?,
            _ => {}
        }
        Ok(node)
    }

    /// Performs an action that [`Self::check`] has accepted. Returns a description of the outcome.
    pub(crate) async fn act(
        &self,
        action: NodeAction,
        node: NodeName,
    ) -> Result<String, NodeError> {
        let done = match action {
            NodeAction::Stop => self.end(node, Signal::TERM).await.map(|()| "stopped")?,
            NodeAction::Kill => self.end(node, Signal::KILL).await.map(|()| "killed")?,
            NodeAction::Pause => {
                self.nodes().signal(node.index, Signal::STOP).map(|()| "paused")?
            }
            NodeAction::Resume => {
                self.nodes().signal(node.index, Signal::CONT)?;
                self.nodes().send_cuts(&self.plan)?;
                return Ok(format!("resumed {node}; {}", self.wait_until_up(node).await?));
            }
            NodeAction::Start => return Ok(format!("started {node}; {}", self.start(node).await?)),
            NodeAction::Wipe => {
                // An earlier wipe may have been interrupted.
                self.wait(node, || {
                    Ok(self.are_others_ready(node).and_then(|()| self.restore_votes()))
                })
                .await?;
                self.end(node, Signal::KILL).await?;
                place::erase_rows(&self.plan.data(node.index))?;
                self.start(node).await?;
                return Ok(format!("wiped and restarted {node}; anti-entropy has refilled it"));
            }
        };
        self.wait(node, || Ok(self.is_seen_down(node))).await?;
        let seen = if self.running().is_empty() {
            "no node is running"
        } else {
            "the cluster sees it down"
        };
        Ok(format!("{done} {node}; {seen}"))
    }

    /// Starts a new node and waits until it owns its share of the ring.
    pub(crate) async fn add(&self) -> Result<String, NodeError> {
        let node = self.plan.node(self.nodes().count());
        if node.index >= NODES_MAX {
            return Err(NodeError::Full);
        }
        self.require_others(None, "a new node takes its share of the ring from all other nodes")?;
        place::check_ports(&[node.address])?;
        place::add_home(&self.plan.dir, node.index)?;
        self.start(node).await?;
        self.wait(node, || Ok(self.has_joined(node))).await?;
        Ok(format!("added {node}; it owns its share of the ring"))
    }

    fn all(&self) -> impl Iterator<Item = NodeName> {
        let count = self.nodes().count();
        (0..count).map(|index| self.plan.node(index))
    }

    fn find(&self, number: usize) -> Result<NodeName, NodeError> {
        let count = self.nodes().count();
        self.all().find(|node| node.number() == number).ok_or(NodeError::Unknown { number, count })
    }

    fn state(&self, node: NodeName) -> ProcessState {
        self.nodes().state(node.index)
    }

    fn require_running(&self, node: NodeName) -> Result<(), NodeError> {
        let state = self.state(node);
        let remedy = match state {
            ProcessState::Running => return Ok(()),
            ProcessState::Paused => "resume",
            ProcessState::Stopped => "start",
        };
        Err(NodeError::Inactive { node, state: state.name(), remedy })
    }

    /// Fails unless all nodes other than `except` are running, and no link is cut.
    fn require_others(
        &self,
        except: Option<NodeName>,
        purpose: &'static str,
    ) -> Result<(), NodeError> {
        let mut others = self.all().filter(|node| Some(*node) != except);
        let running = others.try_for_each(|node| self.require_running(node));
        let linked = if self.is_partitioned() { Err(NodeError::Partitioned) } else { Ok(()) };
        running.and(linked).map_err(|cause| NodeError::Needs { purpose, cause: Box::new(cause) })
    }

    /// Sends a signal, and waits for the process to exit.
    async fn end(&self, node: NodeName, signal: Signal) -> Result<(), NodeError> {
        self.nodes().signal(node.index, signal)?;
        let has_exited = || match self.state(node) {
            ProcessState::Stopped => Ok(()),
            _ => Err("its process has not exited".to_owned()),
        };
        self.wait(node, || Ok(has_exited())).await
    }

    /// Starts a node. Returns a description of its state.
    async fn start(&self, node: NodeName) -> Result<&'static str, NodeError> {
        self.nodes().start(&self.plan, node.index)?;
        let state = self.wait_until_up(node).await?;
        if self.reachable(node).len() == self.all().count() {
            self.wait(node, || Ok(self.restore_votes())).await?;
        }
        Ok(state)
    }

    /// Waits until a node is up, or as close to that as it can get. Returns a description of its
    /// state.
    async fn wait_until_up(&self, node: NodeName) -> Result<&'static str, NodeError> {
        // A restarted node is not ready until a peer has confirmed that it was not rolled back.
        let is_alone = self.all().count() > 1 && self.reachable(node) == [node];
        self.wait(node, || {
            self.nodes().check(&self.plan, node.index)?;
            let sees = self.sees_only_its_side(node);
            Ok(if is_alone { sees } else { sees.and_then(|()| self.is_seen_up(node)) })
        })
        .await?;
        let is_waiting = is_alone && probe::unready(node.address).is_some();
        Ok(match (is_waiting, self.is_partitioned()) {
            (false, _) => "it is up",
            (true, false) => "it is not ready until a second node runs",
            (true, true) => "it is not ready until it reaches a second node",
        })
    }

    /// Polls until `progress` reports the end of the wait, fails, or the time is over.
    async fn wait(
        &self,
        node: NodeName,
        progress: impl Fn() -> Result<Progress, NodeError>,
    ) -> Result<(), NodeError> {
        let begun = now();
        while let Err(why) = progress()? {
            if begun.elapsed() >= WAIT_LIMIT {
                return Err(NodeError::Timeout { node, limit: WAIT_LIMIT, why });
            }
            tokio::time::sleep(REST).await;
        }
        Ok(())
    }

    fn is_seen_down(&self, node: NodeName) -> Progress {
        self.running().into_iter().try_for_each(|other| {
            let is_up = probe::member(&probe::view(other.address)?, node.address)
                .is_some_and(MemberStatus::is_up);
            if is_up { Err(format!("{other} still sees it up")) } else { Ok(()) }
        })
    }

    /// Checks that the node is ready, and that each running node of its side sees it up.
    fn is_seen_up(&self, node: NodeName) -> Progress {
        let own = probe::view(node.address)?;
        if !own.ready {
            return Err(own.reason);
        }
        self.reachable(node).into_iter().try_for_each(|other| {
            let theirs = probe::view(other.address)?;
            let is_current =
                |member: &MemberStatus| member.is_up() && member.store_id == own.store_id;
            let is_seen = probe::member(&theirs, node.address).is_some_and(is_current);
            if is_seen { Ok(()) } else { Err(format!("{other} does not see it up yet")) }
        })
    }

    fn are_others_ready(&self, node: NodeName) -> Progress {
        let mut others = self.all().filter(|other| *other != node);
        others.find_map(|other| probe::unready(other.address)).map_or(Ok(()), Err)
    }

    fn has_joined(&self, node: NodeName) -> Progress {
        self.running().into_iter().try_for_each(|other| {
            let view = probe::view(other.address)?;
            let owns =
                probe::member(&view, node.address).is_some_and(|member| member.partitions > 0);
            match view.moves.into_iter().next() {
                Some(moving) => Err(moving),
                None if owns => Ok(()),
                None => Err("it owns no ring partitions yet".to_owned()),
            }
        })
    }

    /// Gives each wiped seed its vote back. Otherwise two wipes would leave no majority of seeds.
    fn restore_votes(&self) -> Progress {
        self.running().into_iter().filter(|node| node.index < self.plan.seed_count()).try_for_each(
            |seed| {
                let view = probe::view(seed.address)?;
                match probe::lost_vote(&view).filter(|_| !view.acceptors.contains(&view.store_id)) {
                    Some(old) => probe::replace_seed(seed.address, old, &view.store_id),
                    None => Ok(()),
                }
            },
        )
    }
}
