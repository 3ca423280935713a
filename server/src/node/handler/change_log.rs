//! The requests that concern this node's change logs.

use std::future::ready;
use std::time::Duration;

use tokio::time::timeout_at;

use super::{Outcome, PeerHandler, refusal, with_body};
use crate::peer::{Body, PeerAnswer, Refusal, decode, encode};
use crate::replica::{LogAnswer, LogQuery};

impl PeerHandler {
    /// Returns the next entries of a log.
    pub(super) async fn read_changes(&self, body: &[u8], wait: Duration) -> Outcome {
        let mut query: LogQuery = decode(body)?;
        let (memory, deadline) = (self.replica.memory(), self.clock.now() + wait);
        let _permit = if query.bytes_max > memory.large_bytes {
            let permit = memory.replica.reserve(ready(None), query.bytes_max, deadline).await;
            Some(permit.ok_or(Refusal::Overloaded)?)
        } else {
            None
        };
        let is_cut = query.bytes_max > self.peers.pool.row_bytes_max();
        query.bytes_max = query.bytes_max.min(self.peers.pool.row_bytes_max());
        let answer = timeout_at(deadline, self.replica.read_log(query)).await;
        let answer = answer.map_err(|_| Refusal::Overloaded)?.map_err(|_| Refusal::NotReady)?;
        if let LogAnswer::Page { page, next_bytes, .. } = &answer
            && is_cut
            && page.entries.is_empty()
            && *next_bytes > 0
        {
            return Err(Refusal::TooLarge { bytes: *next_bytes as u64 });
        }
        Ok(with_body(PeerAnswer::Changes, encode(&answer)))
    }

    /// Appends the entries that a leaving node hands over.
    pub(super) async fn inherit_changes(&self, body: &[u8]) -> Outcome {
        self.replica.inherit(decode(body)?).await.map_err(|failure| refusal(&failure))?;
        Ok((PeerAnswer::Applied, Body::new()))
    }
}
