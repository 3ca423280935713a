//! The requests by which nodes detect that a data directory was rolled back.

use ring::StoreId;

use super::{Outcome, PeerHandler, with_body};
use crate::peer::{Body, PeerAnswer, PlaceExchange as _, Refusal, decode, encode};
use crate::store::records::clock_bound::peer_bound;

impl PeerHandler {
    /// Checks a place that a peer knows of this store, and returns the current one.
    pub(super) async fn check_place(&self, body: &[u8], epoch: u64) -> Outcome {
        let (presented, wait) = decode(body)?;
        self.witness.update_time().await.map_err(|_| Refusal::StoreFailed)?;
        let report = self.witness.check(presented, wait, epoch).await.ok_or(Refusal::NotReady)?;
        Ok(with_body(PeerAnswer::Applied, encode(&report)))
    }

    /// Returns the highest write time bound that a peer's store has announced.
    pub(super) fn highest_bound(&self, store: StoreId) -> Outcome {
        let stored_us =
            peer_bound(self.engine.as_ref(), store).map_err(|_| Refusal::StoreFailed)?;
        let bound_us = stored_us.max(self.cluster.clock_bound_of(store));
        Ok((PeerAnswer::HighestEpoch { epoch: 0, bound_us }, Body::new()))
    }
}
