//! The internode messages of range reads: the request for a page, and the page in the response.
//!
//! The encoding and the decoding are both here, so that they stay in step; `node` calls the encoder.

use bytes::Bytes;
use repair::cells::Ranges;
use schema::{Conflict, KeyRange, Order, RowCopy, TableEpoch};

use super::len;
use super::range::{PieceRead, RangeRequestKind, table_epoch};
use crate::peer::{Body, PeerAnswer, PeerRequest, RangeRequest, RowList};
use crate::replica::{FetchFailure, Reader, ReplicaPage};

/// A page is abridged if its range tombstones take more memory than this. That is about 1 KiB on
/// the wire.
const HEADS_BYTES_MAX: usize = 8 << 10;

/// What a page contains. Only pages of the same form have comparable digests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageForm {
    /// Every stored row, and whole range tombstones. See [`Reader::fetch_range`].
    Stored,
    /// No shadowed rows. See [`Reader::seek_range`].
    Unshadowed {
        /// Whether the response may leave out the range tombstones if there are many.
        may_abridge: bool,
    },
}

impl PageForm {
    /// Reads a page of this form from the local replica.
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable or the replica is fenced.
    pub fn read(
        self,
        reader: &Reader<'_>,
        conflict: Conflict,
        range: &KeyRange,
        order: Order,
        rows_max: u32,
    ) -> Result<ReplicaPage, FetchFailure> {
        match self {
            Self::Stored => reader.fetch_range(conflict, range, order, rows_max),
            Self::Unshadowed { .. } => reader.seek_range(range, order, rows_max),
        }
    }

    pub(super) fn may_abridge(self) -> bool {
        self == Self::Unshadowed { may_abridge: true }
    }

    /// Returns the same form, with all range tombstones of the page.
    pub(super) fn unabridged(self) -> Self {
        if self.may_abridge() { Self::Unshadowed { may_abridge: false } } else { self }
    }
}

pub(super) fn page_request(
    piece_read: &PieceRead<'_>,
    wanted: RangeRequestKind,
    form: PageForm,
) -> (PeerRequest, Body) {
    let PieceRead { read, piece, rows_max } = piece_read;
    let tokens = &piece.tokens;
    let TableEpoch { table, epoch } = table_epoch(read);
    let start = piece.range.start().clone();
    let range = RangeRequest {
        table,
        table_epoch: epoch,
        first: tokens.start().value(),
        last: tokens.end().value(),
        start_len: len(&start),
        rows_max: *rows_max,
        is_reverse: read.order == Order::Reverse,
        as_stand_in: wanted == RangeRequestKind::HeldPage,
        digest: wanted == RangeRequestKind::Digest,
    };
    let request = match form {
        PageForm::Stored => PeerRequest::ReadRange(range),
        PageForm::Unshadowed { may_abridge } => PeerRequest::SeekRange { range, may_abridge },
    };
    let end = piece.range.end().cloned().unwrap_or_default();
    (request, Body::from_iter([start, end]))
}

/// Encodes a page, or its digest, as a response.
pub fn page_answer(page: &ReplicaPage, digest: bool, form: PageForm) -> (PeerAnswer, Body) {
    if digest {
        return (PeerAnswer::Digest(page.digest().0), Body::new());
    }
    // An incomplete page without rows needs its last head, which tells where it ends.
    let is_abridged = form.may_abridge()
        && !(page.has_more && page.rows.is_empty())
        && page.heads.iter().map(|(_, ranges)| ranges.bytes()).sum::<usize>() > HEADS_BYTES_MAX;
    let mut rows = RowList::default();
    for (prefix, ranges) in page.heads.iter().filter(|_| !is_abridged) {
        rows.push(prefix, &ranges.encode());
    }
    for (key, row) in &page.rows {
        rows.push(key, &row.encode());
    }
    let heads = u32::try_from(page.heads.len()).expect("a page is at most a few megabytes");
    let answer = if is_abridged {
        PeerAnswer::AbridgedRows { more: page.has_more, digest: page.digest().0 }
    } else {
        PeerAnswer::Rows { heads, more: page.has_more }
    };
    (answer, Body::from_iter([rows.into_body()]))
}

pub(super) fn decode_page(
    conflict: Conflict,
    order: Order,
    body: Bytes,
    heads: u32,
    has_more: bool,
) -> Option<ReplicaPage> {
    let mut list = RowList::read(body)?.into_iter();
    let decode_head = |(prefix, ranges)| Some((prefix, Ranges::decode(&ranges).ok()?));
    let heads = list.by_ref().take(heads as usize).map(decode_head).collect::<Option<Vec<_>>>()?;
    let decode_row = |(key, row)| Some((key, RowCopy::decode(conflict, &row).ok()?));
    let rows = list.map(decode_row).collect::<Option<Vec<_>>>()?;
    // A page that made no progress must be the last one, or the next round would repeat it. Range
    // tombstones count as progress only in forward order, where they precede their CQL partition's
    // rows.
    let has_moved = !rows.is_empty() || (order == Order::Forward && !heads.is_empty());
    (has_moved || !has_more).then_some(ReplicaPage { heads, rows, has_more })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_range_tombstones_are_sent_only_if_the_coordinator_needs_them() {
        let mut ranges = Ranges::default();
        for key in 0..200 {
            ranges.cover(vec![key].into(), Some(vec![key + 1].into()), key.into());
        }
        let page = ReplicaPage { heads: vec![("p".into(), ranges)], ..ReplicaPage::default() };
        let form = PageForm::Unshadowed { may_abridge: true };
        let (answer, body) = page_answer(&page, false, form);
        assert_eq!(answer, PeerAnswer::AbridgedRows { more: false, digest: page.digest().0 });
        assert!(body[0].is_empty());
        let (answer, body) = page_answer(&page, false, form.unabridged());
        assert_eq!(answer, PeerAnswer::Rows { heads: 1, more: false });
        assert_eq!(
            decode_page(Conflict::Lww, Order::Forward, body[0].clone(), 1, false),
            Some(page)
        );
    }
}
