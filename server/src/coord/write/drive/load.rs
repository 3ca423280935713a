//! Sends many sorted rows of a restore to all their replicas, which add them as one file each.

use bytes::Bytes;
use futures::future::join_all;
use ring::HostId;
use schema::Snapshot;
use tokio::time::Instant;

use crate::coord::Coordinator;
use crate::peer::{Body, Class, PeerAnswer, PeerRequest, RowList, Target};

impl Coordinator {
    /// Merges a [`RowList`] in key order into `replicas`, which are those of all its rows in
    /// `snapshot`. Returns whether it is durable on each of them, and no newer metadata may have
    /// other replicas. Otherwise the caller must use [`Self::restore_rows`].
    pub async fn load_rows(
        &self,
        snapshot: &Snapshot,
        replicas: &[HostId],
        rows: Bytes,
        deadline: Instant,
    ) -> bool {
        let me = self.cluster.me();
        let alive = self.cluster.alive();
        let epoch = snapshot.epoch();
        let is_possible = !replicas.is_empty()
            && replicas.iter().all(|host| alive.contains(host))
            && rows.len() <= self.pool.row_bytes_max();
        let Some(span) = RowList::span(&rows).filter(|_| is_possible) else { return false };
        let created_us = self.clock.wall_us();
        let loads = replicas.iter().map(async |host| {
            if *host == me {
                let loaded = self.replica.load(&span, vec![rows.clone()]).await;
                return loaded.is_ok() && self.cluster.epoch() == epoch;
            }
            let Some(member) = snapshot.member(*host) else { return false };
            let target = Target { address: member.internode, host: Some(*host) };
            let request = PeerRequest::LoadRows { created_us };
            let body = Body::from_iter([rows.clone()]);
            let reply = self.pool.call(target, Class::Upkeep, epoch, request, body, deadline).await;
            reply.is_ok_and(|reply| reply.answer == PeerAnswer::Applied && reply.epoch == epoch)
        });
        join_all(loads).await.into_iter().all(|is_loaded| is_loaded)
    }
}
