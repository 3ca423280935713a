//! What one node does for [`PeerRequest::ReadSlices`], and the encoding of both messages.
//!
//! ```text
//! request    a row list: the pushdown, then each CQL partition's kind of request and its ranges
//! response   a row list: each CQL partition's `PeerAnswer` (postcard) and the body of that
//! ```
//!
//! Invariant: the page of a CQL partition does not depend on the other partitions of the request,
//! so its digest is comparable between nodes. The limits only decide where the response ends.

use std::sync::Arc;

use bytes::Bytes;
use schema::{KeyRange, Order, Pushdown, RowKey, Table};

use super::RangeRequestKind;
use super::page_codec::{
    PageForm, evaluated_answer, local_response, page_answer, parse_response, range_list,
    selected_ranges,
};
use crate::coord::range::page::PageResponse;
use crate::peer::{Body, PeerAnswer, PeerRequest, RowList, SlicesRequest, encode};
use crate::replica::{EncodedPage, FetchFailure, Reader};

/// The parts of one CQL partition that are read at one instant; see [`Reader::slices`].
pub type Slices = Arc<[KeyRange]>;

/// A request to one node.
#[derive(Debug)]
pub struct SlicesQuery {
    pub(super) table: Arc<Table>,
    pub(super) request: SlicesRequest,
    pub(super) pushdown: Option<Arc<dyn Pushdown>>,
    pub(super) partitions: Vec<(RangeRequestKind, Slices)>,
}

/// A node's responses for the first CQL partitions of a [`SlicesQuery`].
#[derive(Debug)]
pub(in crate::coord) struct SlicesResponse {
    /// Each response, with the size of its rows.
    pub(in crate::coord) pages: Vec<(PageResponse, usize)>,
    /// Whether the next partition has exceeded the byte limit.
    pub(in crate::coord) is_full: bool,
}

impl SlicesQuery {
    /// Decodes a request. Returns `None` if it is malformed.
    pub fn decode(
        table: Arc<Table>,
        request: SlicesRequest,
        body: &Bytes,
        decode_pushdown: impl FnOnce(Bytes) -> Option<Arc<dyn Pushdown>>,
    ) -> Option<Self> {
        let mut entries = RowList::read(body.clone())?.into_iter();
        let pushdown = Some(entries.next()?.1).filter(|encoded| !encoded.is_empty());
        let decode = |(kind, ranges): (Bytes, Bytes)| {
            let ranges = selected_ranges(ranges).filter(|ranges| !ranges.is_empty())?;
            Some((postcard::from_bytes(&kind).ok()?, Slices::from(ranges)))
        };
        let partitions = entries.map(decode).collect::<Option<_>>()?;
        Some(Self { table, request, pushdown: pushdown.and_then(decode_pushdown), partitions })
    }

    /// Returns the ranges of each CQL partition, and whether the node is read as its stand-in.
    pub fn ranges(&self) -> impl Iterator<Item = (&[KeyRange], bool)> {
        self.partitions
            .iter()
            .map(|(kind, ranges)| (&ranges[..], *kind == RangeRequestKind::HeldPage))
    }

    /// Runs the query for another node.
    ///
    /// # Errors
    /// As [`Reader::slices`].
    pub fn answer(&self, reader: &Reader<'_>) -> Result<(PeerAnswer, Body), FetchFailure> {
        let mut list = RowList::default();
        let is_full = self.read_each(reader, |wanted, page| {
            let may_abridge = wanted == RangeRequestKind::Evaluated;
            let pushdown = if may_abridge { self.pushdown.as_deref() } else { None };
            let evaluated = pushdown.and_then(|pushdown| evaluated_answer(&page, pushdown));
            let (answer, body) = evaluated.unwrap_or_else(|| {
                let form = PageForm::Unshadowed { may_abridge };
                page_answer(&page, wanted == RangeRequestKind::Digest, form)
            });
            let answer = encode(&answer);
            list.push(&answer, &body.concat());
            Ok(())
        })?;
        Ok((PeerAnswer::Slices { is_full }, Body::from_iter([list.into_body()])))
    }

    /// Runs the query for this node.
    pub(in crate::coord) fn run(
        &self,
        reader: &Reader<'_>,
    ) -> Result<SlicesResponse, FetchFailure> {
        let mut pages = Vec::with_capacity(self.partitions.len());
        let is_full = self.read_each(reader, |wanted, page| {
            let found = local_response(&page, wanted, self.pushdown.as_deref());
            pages.push((found, page.rows().len()));
            Ok(())
        })?;
        Ok(SlicesResponse { pages, is_full })
    }

    pub(in crate::coord) fn encode(&self) -> (PeerRequest, Body) {
        let mut list = RowList::default();
        list.push(&[], self.pushdown.as_ref().map_or(&[][..], |pushdown| &pushdown.message()[..]));
        for (wanted, ranges) in &self.partitions {
            list.push(&[*wanted as u8], &range_list(ranges));
        }
        (PeerRequest::ReadSlices(self.request), Body::from_iter([list.into_body()]))
    }

    /// Decodes the response to this query. Returns `None` if it is malformed.
    pub(in crate::coord) fn parse(&self, body: &Bytes, is_full: bool) -> Option<SlicesResponse> {
        let mut pages = Vec::with_capacity(self.partitions.len());
        for (entry, &(wanted, _)) in RowList::entries(body).zip(&self.partitions) {
            let (answer, part) = entry?;
            let answer: PeerAnswer = postcard::from_bytes(answer).ok()?;
            let table = (self.table.conflict, self.order());
            let part = body.slice_ref(part);
            let asked = (wanted, wanted == RangeRequestKind::Evaluated);
            pages.push(parse_response(table, asked, &answer, &part)?);
        }
        Some(SlicesResponse { pages, is_full })
    }

    fn order(&self) -> Order {
        if self.request.is_reverse { Order::Reverse } else { Order::Forward }
    }

    /// Reads the CQL partitions in order, up to the limits. Returns whether the byte limit has ended
    /// the read.
    fn read_each(
        &self,
        reader: &Reader<'_>,
        mut visit: impl FnMut(RangeRequestKind, Arc<EncodedPage>) -> Result<(), FetchFailure>,
    ) -> Result<bool, FetchFailure> {
        let SlicesRequest { rows_max, total_rows_max, bytes_max, needs_first, .. } = self.request;
        let conflict = self.table.conflict;
        let mut rows = 0;
        let has_clustering = self.table.clustering_key().next().is_some();
        for (at, (wanted, ranges)) in self.partitions.iter().enumerate() {
            let read = |reader: &Reader<'_>| {
                if has_clustering {
                    reader.slices(conflict, ranges, self.order(), rows_max)
                } else {
                    reader.only_row(conflict, &ranges[0])
                }
            };
            let page = if at == 0 && needs_first {
                read(reader)?
            } else {
                match reader.while_within(bytes_max as usize, read) {
                    Ok(Some(page)) => page,
                    Ok(None) => return Ok(true),
                    // An unreadable partition must not hide those before it.
                    Err(_) if at > 0 => break,
                    Err(failure) => return Err(failure),
                }
            };
            // A static row does not count.
            let has_static = RowKey::is_of_static_row(ranges[0].start());
            rows += page.row_count().saturating_sub(usize::from(has_static));
            visit(*wanted, page)?;
            if rows >= total_rows_max as usize {
                break;
            }
        }
        Ok(false)
    }
}
