//! The replica's side of a search of a secondary index.

use std::time::Duration;

use tokio::time::timeout;

use super::{Outcome, PeerHandler};
use crate::coord::SearchRequest;
use crate::peer::{Body, PeerAnswer, Refusal, encode};

impl PeerHandler {
    pub(super) async fn search(&self, body: &[u8], wait: Duration) -> Outcome {
        let request: SearchRequest = postcard::from_bytes(body).map_err(|_| Refusal::Damaged)?;
        if self.anti_entropy.fence().is_up() {
            return Err(Refusal::Fenced);
        }
        for tokens in request.tokens() {
            self.table(request.table_epoch(), &tokens, request.as_stand_in)?;
        }
        let found = if request.is_compatible() {
            let found = timeout(wait, self.replica.indexes().search(request.into_local())).await;
            found.map_err(|_| Refusal::Overloaded)?.map_err(|_| Refusal::StoreFailed)?
        } else {
            None
        };
        Ok((PeerAnswer::Candidates, Body::from_iter([encode(&found)])))
    }
}
