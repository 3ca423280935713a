//! Keeps a node writable that restarts while all its peers are down.
//!
//! No peer can tell such a node whether its disk is an old copy. Dots are still safe, because they
//! are minted under a new writer id. Votes and receipts are not, so the store stays unconfirmed.

use super::Membership;
use crate::faults::plant;
use crate::store::records::lone_writes::{ForgetLoneWrites, has_lone_writes};

impl Membership {
    /// Lets the unconfirmed store stamp writes. Call this after all peers were asked in vain.
    pub(super) fn stamp_alone(&self) {
        let Some(snapshot) = self.cluster.snapshot() else { return };
        let registered = snapshot.member(self.cluster.me()).map(|member| member.internode);
        // At another address, this may be a copy whose writes would never reach the cluster.
        if registered != Some(self.address.internode) {
            return;
        }
        plant!(self.witness.faults, KeepWriterAlone, self.commits.writer().keep());
        self.commits.writer().mint_alone();
    }

    /// Deletes the record of those writes once every member has had the chance to refuse the store.
    /// Returns whether the record is gone.
    pub(super) async fn forget_lone_writes(&self) -> bool {
        if !has_lone_writes(self.engine.as_ref()) {
            return true;
        }
        let is_accepted = self.silent_members() == 0 && !self.commits.runs().is_refused();
        is_accepted && self.commits.commit(ForgetLoneWrites).await.is_ok()
    }
}
