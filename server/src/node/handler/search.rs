//! The replica's side of a query with a secondary index: the search, and the read of its rows.

use std::time::Duration;

use bytes::Bytes;
use ring::{HostId, Token};
use schema::TableEpoch;
use tokio::time::timeout;

use super::{Outcome, PeerHandler};
use crate::coord::{PageForm, SearchRequest, page_answer, selected_ranges};
use crate::peer::{Body, PeerAnswer, RangeRequest, Refusal};
use crate::replica::Reader;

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
            let found = timeout(wait, self.replica.search(request.into_local())).await;
            found.map_err(|_| Refusal::Overloaded)?.map_err(|_| Refusal::StoreFailed)?
        } else {
            None
        };
        let body = postcard::to_stdvec(&found).expect("serializing to memory cannot fail");
        Ok((PeerAnswer::Candidates, Body::from_iter([body.into()])))
    }

    pub(super) async fn read_selected(
        &self,
        from: HostId,
        request: RangeRequest,
        body: Bytes,
        wait: Duration,
    ) -> Outcome {
        if self.anti_entropy.fence().is_up() {
            return Err(Refusal::Fenced);
        }
        let table_epoch = TableEpoch { table: request.table, epoch: request.table_epoch };
        let tokens = Token::new(request.first)..=Token::new(request.last);
        let conflict = self.table(table_epoch, &tokens, request.as_stand_in)?.conflict;
        let owned = table_epoch.range_of_tokens(&tokens);
        let ranges = selected_ranges(body).ok_or(Refusal::Damaged)?;
        if ranges.iter().any(|range| range.within(&owned) != *range) {
            return Err(Refusal::Damaged);
        }
        let read = move |reader: &Reader<'_>| {
            let page = reader.select(conflict, &ranges, request.rows_max)?;
            Ok(page_answer(&page, request.digest, PageForm::Stored))
        };
        self.answer_read(from, wait, read).await
    }
}
