//! Decides whether a data directory that has gone back may predate a purge.
//!
//! ```text
//! note    in a handshake: the lost time exceeds the strictest limit, so the store is in doubt
//! check   with the witness's metadata: refuse the tables that have rows and exceed their own limit
//! drop    if the operator allows it: delete their rows where enough other replicas are intact
//! ```
//!
//! Invariant: a store in doubt stays behind its fence and sends no row. It deletes rows only by
//! [`OldRowsVerdict`], and accepts none while it waits for that. The witnesses keep the places that
//! it lacks, so that a refused copy does not discredit its original.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::join_all;
use repair::tombstone::{OldRowsVerdict, ReplicaHealth};
use ring::{HostId, PartitionId};
use schema::{Member, Snapshot, Table, TableId, Wait};

use super::SEED_WAIT;
use super::witness::Witness;
use crate::cluster::Phase;
use crate::faults::plant;
use crate::peer::{Call, CallFailure, PeerAnswer, PeerRequest, Peers, Refusal};
use crate::replica::occupied_partitions;
use crate::store::commit::Removal;
use crate::store::engine::Family;
use crate::store::occupied::occupied_tables;
use crate::store::records::old_copy::{DropProgress, EndRefusal, LostTime, OldCopy};

/// The health of the other members. One that is missing is unknown.
type Health = BTreeMap<HostId, ReplicaHealth>;

impl Witness {
    /// Returns whether the store may register. If its rows may predate a purge, the node exits,
    /// unless it may drop them. If `snapshot` is older than the metadata of a witness, a later call
    /// decides.
    pub(super) async fn check_old_copy(&self, snapshot: &Snapshot) -> bool {
        let decided = self.decide(snapshot).await;
        if let Err(error) = &decided {
            tracing::error!(%error, "could not check the age of the data directory");
        }
        decided.unwrap_or(false)
    }

    /// Puts a renewed store in doubt if it has lost more than the strictest `wait` allows. The
    /// caller holds the lock `recovering`.
    pub(super) async fn note_loss(&self, lost: LostTime, wait: Wait) -> anyhow::Result<()> {
        if !self.exceeds(lost, wait) {
            return Ok(());
        }
        let engine = self.engine.as_ref();
        let store = self.commits.store_identity().store;
        let is_dropping = matches!(DropProgress::load(engine)?, Some(DropProgress::Allowed(_)));
        let copy = match OldCopy::load(engine)?.filter(|it| it.store == store || is_dropping) {
            Some(known) if known.lost.gap >= lost.gap => return Ok(()),
            Some(_) if self.commits.runs().is_refused() => return Ok(()),
            Some(known) => {
                let lost = LostTime { epoch: lost.epoch.max(known.lost.epoch), ..lost };
                OldCopy { lost, refused: None, ..known }
            }
            None => {
                let tables = occupied_tables(engine)?.into_iter().map(|it| (it.table, it.epoch));
                OldCopy { store, tables: tables.collect(), lost, refused: None }
            }
        };
        tracing::info!(lost = ?lost.gap, lost.epoch, "checking whether rows may predate a purge");
        Ok(self.commits.commit(copy).await?)
    }

    /// Drops the rows of the refused tables, if the operator has allowed that. Returns the phase of
    /// a node that has just registered. Peers do not respond to its survey before that.
    pub(super) async fn drop_old_rows(&self, peers: &Peers) -> Phase {
        self.try_to_drop(peers).await.unwrap_or_else(|error| Phase::Registering {
            obstacle: Some(format!("could not drop the old rows: {error}")),
        })
    }

    async fn decide(&self, snapshot: &Snapshot) -> anyhow::Result<bool> {
        let _turn = self.state.recovering.lock().await;
        let Some(mut copy) = OldCopy::load(self.engine.as_ref())? else { return Ok(true) };
        if copy.refused.is_none() {
            if snapshot.epoch() < copy.lost.epoch {
                return Ok(false);
            }
            let too_old = |&key: &(u32, u32)| {
                let table = current_table(snapshot, key.0, key.1)?;
                // Before a survey, every ring partition with another replica must wait.
                let verdicts = self.verdicts(snapshot, table, &Health::new());
                let is_too_old = self.exceeds(copy.lost, snapshot.value.waits.of(table.id))
                    && !self.occupied(snapshot, table, &verdicts, OldRowsVerdict::Wait).is_empty();
                is_too_old.then(|| (key, table.full_name()))
            };
            copy.refused = Some(copy.tables.iter().filter_map(too_old).collect());
            self.commits.commit(copy.clone()).await?;
        }
        let Some(tables) = copy.refused_names() else { return Ok(true) };
        let may_drop = copy.may_drop(self.engine.as_ref())?;
        if !may_drop {
            self.refuse_tables(tables);
        }
        Ok(may_drop)
    }

    async fn try_to_drop(&self, peers: &Peers) -> anyhow::Result<Phase> {
        const AGAIN: Phase = Phase::Registering { obstacle: None };
        let engine = self.engine.as_ref();
        if !matches!(DropProgress::load(engine)?, Some(DropProgress::Allowed(_))) {
            return Ok(Phase::Member);
        }
        let Some(snapshot) = self.cluster.snapshot() else { return Ok(AGAIN) };
        // The other replicas may have recovered without a member that was given up.
        let is_given_up = snapshot.value.is_given_up(self.cluster.me());
        anyhow::ensure!(!is_given_up, "this node is being removed, and may have their only copy");
        let health = self.survey(peers, &snapshot).await;
        let _turn = self.state.recovering.lock().await;
        let Some(copy) = OldCopy::load(engine)? else { return Ok(Phase::Member) };
        // The survey may have reached a witness of a longer loss, which the next round judges.
        let Some(refused) = &copy.refused else { return Ok(AGAIN) };
        let ring = snapshot.ring.partitions();
        let mut ranges = Vec::new();
        let mut kept = Vec::new();
        for table in refused.keys().filter_map(|&(id, epoch)| current_table(&snapshot, id, epoch)) {
            let verdicts = self.verdicts(&snapshot, table, &health);
            let undecided = self.occupied(&snapshot, table, &verdicts, OldRowsVerdict::Wait);
            if !undecided.is_empty() {
                let obstacle = self.describe_wait(&snapshot, table, &undecided, &health);
                return Ok(Phase::Registering { obstacle: Some(obstacle) });
            }
            if !self.occupied(&snapshot, table, &verdicts, OldRowsVerdict::Keep).is_empty() {
                kept.push(table.full_name());
            }
            let runs = verdicts.chunk_by(|left, right| left.1 == right.1);
            for run in runs.filter(|run| run[0].1 == OldRowsVerdict::Drop) {
                let first = *ring.tokens_of(run[0].0).start();
                let last = *ring.tokens_of(run[run.len() - 1].0).end();
                ranges.push((table.table_epoch(), first..=last));
            }
        }
        tracing::info!(tables = copy.refused_names(), "deleting the rows that may predate a purge");
        for (table_epoch, tokens) in ranges {
            let mark = self.commits.marks().total(table_epoch, &tokens);
            if !self.commits.commit(Removal { table_epoch, tokens, mark }).await? {
                return Ok(AGAIN);
            }
        }
        let kept = (!kept.is_empty())
            .then(|| DropProgress::Kept { tables: kept.join(", "), at_us: self.clock.wall_us() });
        if let Some(warning) = kept.as_ref().and_then(|it| it.warning(self.clock.wall_us())) {
            tracing::warn!("{warning}");
        }
        self.commits.commit(EndRefusal { copy, kept }).await?;
        Ok(Phase::Member)
    }

    /// Asks the other members whether they are behind their fences. Unlike a repair session, an
    /// empty `Recall` gets a response from a store that is in doubt too.
    async fn survey(&self, peers: &Peers, snapshot: &Snapshot) -> Health {
        let call = Call::new(PeerRequest::Recall, Bytes::new(), PeerAnswer::Recall, Some);
        let ask = async |member: &Member| {
            let health = match peers.call(member, &call, SEED_WAIT).await {
                _ if snapshot.value.is_lost(member.host) => ReplicaHealth::GoneBack,
                Ok(_) => ReplicaHealth::Intact,
                Err(CallFailure::Refused(Refusal::Fenced)) => ReplicaHealth::GoneBack,
                Err(_) => return None,
            };
            Some((member.host, health))
        };
        let others = snapshot.value.members.iter().filter(|it| it.host != self.cluster.me());
        join_all(others.map(ask)).await.into_iter().flatten().collect()
    }

    /// Judges each ring partition of a table. During a move, its old replicas have every write.
    fn verdicts(
        &self,
        snapshot: &Snapshot,
        table: &Table,
        health: &Health,
    ) -> Vec<(PartitionId, OldRowsVerdict)> {
        let me = self.cluster.me();
        let judge = |partition| {
            let replicas = snapshot.keyspaces[&table.keyspace].placement.old(partition);
            let health_of = |host| health.get(host).copied().unwrap_or(ReplicaHealth::Unknown);
            let others = replicas.iter().filter(|host| **host != me);
            let others: Vec<_> = others.map(health_of).collect();
            let mut verdict = OldRowsVerdict::of(replicas.len(), &others);
            plant!(
                self.faults,
                DropLastCopies,
                if verdict == OldRowsVerdict::Keep {
                    verdict = OldRowsVerdict::Drop;
                }
            );
            (partition, verdict)
        };
        snapshot.ring.partitions().iter().map(judge).collect()
    }

    /// Returns the ring partitions with the verdict `wanted` in which this store has rows.
    fn occupied(
        &self,
        snapshot: &Snapshot,
        table: &Table,
        verdicts: &[(PartitionId, OldRowsVerdict)],
        wanted: OldRowsVerdict,
    ) -> Vec<PartitionId> {
        let judged = verdicts.iter().filter(|(_, verdict)| *verdict == wanted);
        let judged: Vec<_> = judged.map(|(partition, _)| *partition).collect();
        let ring = snapshot.ring.partitions();
        occupied_partitions(self.engine.as_ref(), Family::Rows, table.table_epoch(), ring, &judged)
    }

    fn describe_wait(
        &self,
        snapshot: &Snapshot,
        table: &Table,
        partitions: &[PartitionId],
        health: &Health,
    ) -> String {
        let placement = &snapshot.keyspaces[&table.keyspace].placement;
        let replicas = partitions.iter().flat_map(|partition| placement.old(*partition));
        let silent = replicas.filter(|it| **it != self.cluster.me() && !health.contains_key(it));
        let silent: BTreeSet<_> = silent.map(|host| snapshot.node_name(*host)).collect();
        format!(
            "the old rows of {} are dropped only if most of their replicas are intact, and these \
             do not respond: {}. Start them, or remove those that are lost for good",
            table.full_name(),
            Vec::from_iter(silent).join(", ")
        )
    }

    fn exceeds(&self, lost: LostTime, wait: Wait) -> bool {
        lost.gap > wait.age_max(lost.copied_us, self.gc_age / 2)
    }
}

fn current_table(snapshot: &Snapshot, id: u32, epoch: u32) -> Option<&Table> {
    snapshot.table_by_id(TableId(id)).filter(|table| table.epoch == epoch).map(|it| &**it)
}
