//! The internode messages of range reads: the request for a page, and the page in the response.
//!
//! The encoding and the decoding are both here, so that they stay in step; `node` calls the encoder.

use std::sync::Arc;

use bytes::Bytes;
use schema::{Conflict, KeyRange, Order, Pushdown, ReadDigest, TableEpoch};

use super::{RangeRequestKind, SegmentRead, table_epoch};
use crate::coord::drive::len;
use crate::coord::range::evaluate::{decode_evaluated, encode_evaluated, evaluate};
use crate::coord::range::page::{PageResponse, merge_pages};
use crate::peer::{Body, PeerAnswer, PeerRequest, RangeRequest, RowList};
use crate::replica::{EncodedPage, PageQuery};

/// A page is abridged if its range tombstones take more memory than this. That is about 1 KiB on
/// the wire.
const HEADS_BYTES_MAX: usize = 8 << 10;

/// What a page contains. Only pages of the same form have comparable digests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageForm {
    /// Every stored row, and whole range tombstones. See `Reader::scan_range`.
    Stored,
    /// No shadowed rows. See `Reader::seek_range`.
    Unshadowed {
        /// Whether the response may leave out the range tombstones if there are many.
        may_abridge: bool,
    },
}

impl PageForm {
    /// Returns the query for a page of this form.
    pub fn query(
        self,
        conflict: Conflict,
        range: KeyRange,
        order: Order,
        rows_max: u32,
    ) -> PageQuery {
        PageQuery { conflict, range, order, rows_max, omits_shadowed: self != Self::Stored }
    }

    pub(in crate::coord) fn may_abridge(self) -> bool {
        self == Self::Unshadowed { may_abridge: true }
    }

    /// Returns the same form, with all range tombstones of the page.
    pub(super) fn unabridged(self) -> Self {
        if self.may_abridge() { Self::Unshadowed { may_abridge: false } } else { self }
    }
}

/// Returns the parameters of a request for a segment, and the two bounds in its body.
pub(in crate::coord) fn range_request(
    segment_read: &SegmentRead<'_>,
    wanted: RangeRequestKind,
) -> (RangeRequest, [Bytes; 2]) {
    let SegmentRead { read, segment, rows_max, .. } = segment_read;
    let tokens = &segment.tokens;
    let TableEpoch { table, epoch } = table_epoch(read);
    let start = segment.range.start().clone();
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
    (range, [start, segment.range.end().cloned().unwrap_or_default()])
}

pub(in crate::coord) fn page_request(
    segment_read: &SegmentRead<'_>,
    wanted: RangeRequestKind,
    form: PageForm,
    metadata_epoch: u64,
) -> (PeerRequest, Body) {
    let SegmentRead { selected, pushdown, .. } = segment_read;
    let (range, [start, end]) = range_request(segment_read, wanted);
    if let Some(selected) = selected {
        let request = PeerRequest::ReadSelected(RangeRequest { start_len: 0, ..range });
        return (request, Body::from_iter([range_list(selected)]));
    }
    if let Some(pushdown) = pushdown
        && wanted == RangeRequestKind::Evaluated
    {
        let seeks = form != PageForm::Stored;
        let pushdown = pushdown.message().clone();
        let pushdown_len = len(&pushdown);
        let request = PeerRequest::EvaluateRange { range, seeks, pushdown_len, metadata_epoch };
        return (request, Body::from_iter([pushdown, start, end]));
    }
    let request = match form {
        PageForm::Stored => PeerRequest::ReadRange(range),
        PageForm::Unshadowed { may_abridge } => PeerRequest::SeekRange { range, may_abridge },
    };
    (request, Body::from_iter([start, end]))
}

/// Encodes the body of [`PeerRequest::ReadSelected`].
pub(super) fn range_list(ranges: &[KeyRange]) -> Bytes {
    let mut list = RowList::default();
    for range in ranges {
        let end = if range.is_single_key() { None } else { range.end() };
        list.push(range.start(), end.map_or(&[], |end| end));
    }
    list.into_body()
}

/// Decodes the body of [`PeerRequest::ReadSelected`]. Returns `None` if it is malformed.
pub fn selected_ranges(body: Bytes) -> Option<Vec<KeyRange>> {
    let range = |(start, end): (Bytes, Bytes)| {
        if end.is_empty() { KeyRange::single(&start) } else { KeyRange::between(start, end) }
    };
    Some(RowList::read(body)?.into_iter().map(range).collect())
}

/// Encodes the result of a pushdown on a page as a response, unless it cannot be evaluated.
pub fn evaluated_answer(page: &EncodedPage, pushdown: &dyn Pushdown) -> Option<(PeerAnswer, Body)> {
    let body = encode_evaluated(evaluate(page, pushdown)?)?;
    let answer =
        PeerAnswer::EvaluatedRows { digest: page.digest().0, page_bytes: len(page.rows()) };
    Some((answer, Body::from_iter([body])))
}

/// Encodes a page, or its digest, as a response.
pub fn page_answer(page: &EncodedPage, digest: bool, form: PageForm) -> (PeerAnswer, Body) {
    if digest {
        return (PeerAnswer::Digest(page.digest().0), Body::new());
    }
    let more = page.has_more();
    // An incomplete page without rows needs its last head, which tells where it ends.
    let is_abridged = form.may_abridge()
        && !(more && page.row_count() == 0)
        && page.heads().iter().map(|(_, ranges)| ranges.bytes()).sum::<usize>() > HEADS_BYTES_MAX;
    if is_abridged {
        let answer = PeerAnswer::AbridgedRows { more, digest: page.digest().0 };
        return (answer, Body::from_iter([page.rows().clone()]));
    }
    let mut list = RowList::default();
    for (prefix, ranges) in page.heads() {
        list.push(prefix, &ranges.encode());
    }
    let heads = u32::try_from(page.heads().len()).expect("a page is at most a few megabytes");
    (PeerAnswer::Rows { heads, more }, Body::from_iter([list.into_body(), page.rows().clone()]))
}

/// Turns a page of this node into the response that another node would send.
pub(in crate::coord) fn local_response(
    page: &Arc<EncodedPage>,
    wanted: RangeRequestKind,
    pushdown: Option<&dyn Pushdown>,
) -> PageResponse {
    let pushdown = pushdown
        .filter(|pushdown| wanted == RangeRequestKind::Evaluated && pushdown.helps_locally());
    match (wanted, pushdown.and_then(|pushdown| evaluate(page, pushdown))) {
        (RangeRequestKind::Digest, _) => PageResponse::Digest(page.digest()),
        (_, Some(evaluated)) => PageResponse::Abridged(evaluated, page.digest()),
        _ => PageResponse::Page(Arc::clone(page)),
    }
}

/// Decodes a response, and returns it with the size of the page's rows. Returns `None` if it is
/// malformed, or is not what was asked for.
pub(in crate::coord) fn parse_response(
    (conflict, order): (Conflict, Order),
    (wanted, may_abridge): (RangeRequestKind, bool),
    answer: &PeerAnswer,
    body: &Bytes,
) -> Option<(PageResponse, usize)> {
    Some(match *answer {
        PeerAnswer::Rows { heads, more } => {
            let page = parse_page(order, body, heads, more)?;
            (PageResponse::Page(Arc::new(page)), body.len())
        }
        PeerAnswer::AbridgedRows { more, digest } if may_abridge => {
            let page = parse_page(order, body, 0, more)?.decode(conflict).ok()?;
            (PageResponse::Abridged(merge_pages(vec![page], order), ReadDigest(digest)), body.len())
        }
        PeerAnswer::EvaluatedRows { digest, page_bytes }
            if wanted == RangeRequestKind::Evaluated =>
        {
            let page = decode_evaluated(conflict, body)?;
            (PageResponse::Abridged(page, ReadDigest(digest)), page_bytes as usize)
        }
        PeerAnswer::Digest(digest) if wanted == RangeRequestKind::Digest => {
            (PageResponse::Digest(ReadDigest(digest)), 0)
        }
        _ => return None,
    })
}

fn parse_page(order: Order, body: &Bytes, heads: u32, has_more: bool) -> Option<EncodedPage> {
    let page = EncodedPage::from_body(body, heads as usize, has_more)?;
    // A page that made no progress must be the last one, or the next round would repeat it. Range
    // tombstones count as progress only in forward order, where they precede their CQL partition's
    // rows.
    let has_moved = page.row_count() > 0 || (order == Order::Forward && !page.heads().is_empty());
    (has_moved || !has_more).then_some(page)
}
