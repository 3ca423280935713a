//! The internode request of an index search, in the postcard encoding.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use ring::Token;
use schema::{KeyRange, TERM_VERSION, TableEpoch, VIEW_TERM_VERSION};
use serde::{Deserialize, Serialize};

use crate::coord::range::scan::ScanSegment;
use crate::replica::{LocalSearch, SearchQuery};

/// The body of [`PeerRequest::Search`](crate::peer::PeerRequest::Search).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SearchRequest {
    table: u32,
    table_epoch: u32,
    /// The first and the last token of each segment, in order.
    tokens: Vec<(i64, i64)>,
    /// The start of the first segment, and the end of the last one.
    start: Bytes,
    end: Option<Bytes>,
    query: SearchQuery,
    /// The [`TERM_VERSION`] by which the coordinator has encoded the query.
    term_version: u32,
    keys_max: u32,
    /// Whether the receiver is searched as a stand-in.
    pub as_stand_in: bool,
}

impl SearchRequest {
    pub(in crate::coord) fn new<'a>(
        table_epoch: TableEpoch,
        segments: impl Iterator<Item = &'a ScanSegment> + Clone,
        query: &SearchQuery,
        keys_max: u32,
        as_stand_in: bool,
    ) -> Self {
        let tokens =
            |segment: &ScanSegment| (segment.tokens.start().value(), segment.tokens.end().value());
        Self {
            table: table_epoch.table,
            table_epoch: table_epoch.epoch,
            tokens: segments.clone().map(tokens).collect(),
            start: segments
                .clone()
                .next()
                .map(|first| first.range.start().clone())
                .unwrap_or_default(),
            end: segments.last().and_then(|last| last.range.end().cloned()),
            query: query.clone(),
            term_version: term_version(query),
            keys_max,
            as_stand_in,
        }
    }

    /// The table.
    pub fn table_epoch(&self) -> TableEpoch {
        TableEpoch { table: self.table, epoch: self.table_epoch }
    }

    /// The token range of each segment.
    pub fn tokens(&self) -> impl Iterator<Item = RangeInclusive<Token>> {
        self.tokens.iter().map(|(first, last)| Token::new(*first)..=Token::new(*last))
    }

    /// Whether this node's entries use the query's encoding of terms. During a rolling upgrade they
    /// may not, and the rows must then be scanned.
    pub fn is_compatible(&self) -> bool {
        self.term_version == term_version(&self.query)
            || matches!(self.query, SearchQuery::Nearest(_))
    }

    /// Returns the search that the receiver runs.
    pub fn into_local(self) -> LocalSearch {
        let table_epoch = self.table_epoch();
        let whole = KeyRange::new(self.start.clone(), self.end.clone());
        let ranges = self
            .tokens()
            .map(|tokens| table_epoch.range_of_tokens(&tokens).within(&whole))
            .collect();
        LocalSearch { table_epoch, ranges, query: Arc::new(self.query), keys_max: self.keys_max }
    }
}

fn term_version(query: &SearchQuery) -> u32 {
    if matches!(query, SearchQuery::View(_)) { VIEW_TERM_VERSION } else { TERM_VERSION }
}

#[cfg(test)]
mod tests {
    use schema::{IndexId, IndexSearch, NearestSearch, TermRange, ViewSearch};

    use super::*;
    use crate::replica::Candidates;

    #[test]
    fn the_encodings_are_stable() {
        let segment = ScanSegment {
            tokens: Token::new(1)..=Token::new(2),
            range: KeyRange::between("a", "b"),
        };
        let search = IndexSearch { index: IndexId(5), terms: vec![TermRange::of_term(b"t")] };
        let table_epoch = TableEpoch { table: 3, epoch: 4 };
        let request = SearchRequest::new(
            table_epoch,
            [&segment].into_iter(),
            &SearchQuery::Terms(search),
            6,
            true,
        );
        assert!(request.is_compatible());
        let request = SearchRequest { term_version: 9, ..request };
        assert!(!request.is_compatible());
        let golden = b"\x03\x04\x01\x02\x04\x01a\x01\x01b\0\x05\x01\x01t\x01\x02t\0\x09\x06\x01";
        assert_eq!(postcard::to_stdvec(&request).unwrap(), golden);
        let nearest = NearestSearch { index: IndexId(5), query: vec![1.0], limit: 7 };
        let encoded = postcard::to_stdvec(&SearchQuery::Nearest(nearest)).unwrap();
        assert_eq!(encoded, b"\x01\x05\x01\0\0\x80\x3F\x07");
        let view =
            ViewSearch { index: IndexId(5), terms: TermRange::of_term(b"t"), is_reverse: true };
        let encoded = postcard::to_stdvec(&SearchQuery::View(view)).unwrap();
        assert_eq!(encoded, b"\x02\x05\x01t\x01\x02t\0\x01");
        let found =
            Candidates { keys: vec!["k".into()], frontier: Some("l".into()), next_score: None };
        assert_eq!(postcard::to_stdvec(&Some(found)).unwrap(), b"\x01\x01\x01k\x01\x01l\0");
    }
}
