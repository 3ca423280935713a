//! What earlier releases have left in the cluster metadata. A start converts it once.

use schema::MetadataChange;

use super::{Membership, PROPOSE_WAIT};

impl Membership {
    /// Requests a share of the ring if this member lacks one. Release 0.1.0 gave none to nodes that
    /// joined after the first keyspace. Returns `false` if the caller should retry.
    pub(super) async fn ask_for_share(&self) -> bool {
        let me = self.cluster.me();
        let Some(snapshot) = self.cluster.snapshot() else { return false };
        let Some(member) = snapshot.value.member(me) else { return false };
        if !snapshot.value.lacks_share(me) {
            return true;
        }
        let change = MetadataChange::Join(member.clone());
        let deadline = self.clock.now() + PROPOSE_WAIT;
        let proposed = self.proposals.propose_replacing(member.clone(), change, deadline).await;
        proposed
            .inspect_err(|error| tracing::info!(%error, "this node owns no partitions yet"))
            .is_ok()
    }
}
