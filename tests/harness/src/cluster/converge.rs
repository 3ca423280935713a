//! Waits until the running nodes of a cluster agree: on liveness, schema, members or rows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::fs;
use std::net::IpAddr;
use std::ops::RangeBounds;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use super::{Cluster, Node};
use crate::place::CQL_PORT;
use crate::{Advice, Consistency, admin, commands, wait};

/// Deadline for moves to finish after the last fault.
pub const MOVED_WITHIN: Duration = Duration::from_mins(1);

const SETTLED_WITHIN: Duration = Duration::from_mins(1);

impl Cluster {
    /// Waits until every running node sees exactly the running nodes as live.
    pub fn wait_alive(&self) -> Result<()> {
        let alive = self.running().count() as u64;
        self.running().try_for_each(|node| wait_sees(node, alive))
    }

    /// Waits until each node of a partitioned cluster sees only its own side as live.
    pub fn wait_parted(&self, sides: &[&[usize]]) -> Result<()> {
        sides.iter().try_for_each(|side| {
            side.iter().try_for_each(|node| wait_sees(&self.nodes[*node], side.len() as u64))
        })
    }

    /// Waits until all running nodes report the same schema version.
    pub fn wait_schema(&self) -> Result<()> {
        settle("one version of the schema", || {
            let versions: BTreeSet<_> =
                self.running().map(Node::schema_version).collect::<Result<_>>()?;
            ensure!(versions.len() == 1, "versions {versions:?}");
            Ok(())
        })
    }

    /// Waits until every running node reports `members` members and no moves.
    pub fn wait_settled(&self, members: usize) -> Result<()> {
        wait_settled_at(self.running(), members)
    }

    /// Waits until the sum of a metric over the running nodes is in a range.
    pub fn wait_total(&self, metric: &str, range: impl RangeBounds<u64>) -> Result<()> {
        settle(metric, || {
            let total = self.total(metric)?;
            ensure!(range.contains(&total), "the total is {total}");
            Ok(())
        })
    }

    /// Advances the clocks by more than `gc_age` three times, with purge rounds before and after. A
    /// purge needs two confirmations that are that far apart.
    pub fn skip_gc_ages(&self, gc_age: Duration) -> Result<()> {
        for _ in 0..3 {
            self.wait_purge_rounds()?;
            self.advance_clocks(gc_age + Duration::from_secs(1))?;
        }
        self.wait_purge_rounds()
    }

    fn wait_purge_rounds(&self) -> Result<()> {
        const ROUNDS: &str = "starling_purge_rounds_total";
        self.wait_total(ROUNDS, self.total(ROUNDS)? + 2 * self.running().count() as u64..)
    }

    /// Waits until the three replicas of every ring partition hold the same rows, byte for byte.
    pub fn wait_equal(&self) -> Result<()> {
        wait_equal_at(&self.running().map(Node::address).collect::<Vec<_>>(), 3, SETTLED_WITHIN)
    }

    /// Checks that every replica has exactly the `expected` rows of `select`, in any order. Every
    /// table must have three replicas, or one on each running node.
    pub fn expect_rows(
        &self,
        select: &str,
        expected: impl IntoIterator<Item: ToString>,
    ) -> Result<()> {
        // The replicas are compared first, because the read would repair them.
        let nodes: Vec<_> = self.running().map(Node::address).collect();
        wait_equal_at(&nodes, nodes.len().min(3), SETTLED_WITHIN)?;
        let mut expected: Vec<_> = expected.into_iter().map(|row| row.to_string()).collect();
        expected.sort();
        for node in self.running() {
            let read = || node.client()?.rows_at(select, Consistency::All)?.sorted();
            let rows = settle("all replicas to serve", read)?;
            ensure!(rows == expected, "{} reads {rows:?}, not {expected:?}", node.address());
        }
        Ok(())
    }

    /// Waits until `starling status` on a node advises a command that begins with `start`.
    pub fn advice(&self, node: usize, start: &str) -> Result<Advice> {
        let address = self.nodes[node].address();
        let find = || Advice::find(&commands::run_on(address, &["status"])?.stdout, start);
        settle("the status to advise a command", find)
    }
}

/// Like [`Cluster::wait_equal`], for any nodes, replication factor and amount of data.
pub fn wait_equal_at(nodes: &[IpAddr], replicas: usize, limit: Duration) -> Result<()> {
    wait::until_ok("all replicas to be equal", limit, || {
        let mut roots = BTreeMap::new();
        for node in nodes {
            let digests = admin::api(*node, "digests")?;
            let tables = digests["tables"].as_object().context("tables")?;
            for (table, partitions) in tables {
                for (partition, root) in partitions.as_object().context("partitions")? {
                    let of_node = (*node, root.clone());
                    let place = (table.clone(), partition.clone());
                    roots.entry(place).or_insert_with(Vec::new).push(of_node);
                }
            }
        }
        ensure!(!roots.is_empty(), "no node reports any digest");
        for (place, roots) in &roots {
            let is_one = roots.iter().all(|(_, root)| *root == roots[0].1);
            ensure!(is_one && roots.len() == replicas, "{place:?} differs: {roots:?}");
        }
        Ok(())
    })
}

/// Like [`Cluster::wait_settled`], but only for `nodes`.
pub fn wait_settled_at<'a>(nodes: impl Iterator<Item = &'a Node>, members: usize) -> Result<()> {
    let nodes: Vec<&Node> = nodes.collect();
    wait::until_ok("moves to finish", MOVED_WITHIN, || {
        for node in &nodes {
            let status = admin::api(node.address(), "status")?;
            admin::settled_members(&status, members).context(node.address())?;
        }
        Ok(())
    })
}

/// Retries `probe` for up to a minute, until the nodes have noticed a change.
pub fn settle<T>(what: &str, probe: impl FnMut() -> Result<T>) -> Result<T> {
    wait::until_ok(what, SETTLED_WITHIN, probe)
}

/// Like [`settle`], until `probe` returns the `expected` value.
pub fn settle_at<T: PartialEq<E> + Debug, E: Debug + Copy>(
    what: &str,
    expected: E,
    mut probe: impl FnMut() -> Result<T>,
) -> Result<()> {
    settle(what, || {
        let found = probe()?;
        ensure!(found == expected, "found {found:?} instead of {expected:?}");
        Ok(())
    })
}

/// Like [`settle`], until `probe` returns `true`.
pub fn settle_true(what: &str, probe: impl FnMut() -> Result<bool>) -> Result<()> {
    settle_at(what, true, probe)
}

/// Waits until a CQL socket of a paused node has more unread bytes than a keepalive has.
pub fn wait_for_request(node: IpAddr) -> Result<()> {
    let IpAddr::V4(node) = node else { bail!("{node} is not an IPv4 address") };
    let local = format!(": {:08X}:{CQL_PORT:04X} ", node.to_bits().swap_bytes());
    let unread = |socket: &str| u32::from_str_radix(socket.split(':').nth(4)?.get(..8)?, 16).ok();
    settle("a request to reach the paused node", || {
        let sockets = fs::read_to_string("/proc/net/tcp")?;
        ensure!(sockets.lines().any(|it| it.contains(&local) && unread(it) > Some(32)));
        Ok(())
    })
}

fn wait_sees(node: &Node, alive: u64) -> Result<()> {
    let what = format!("the live nodes of {}", node.address());
    settle_at(&what, alive, || admin::gauge(node.address(), "starling_nodes_alive"))
}
