//! Encodes paging states: the position where a page ended, and the remaining LIMIT.
//!
//! ```text
//! u32 remaining LIMIT             0: no LIMIT
//! u32 rows taken from partition   only with PER PARTITION LIMIT or DISTINCT
//! u32 range index                 only if the statement has several ranges
//! u32 length, then open group     only with GROUP BY; 0: no open group
//! u8 0 (start of the range), or u8 1 and the tail of the last row's key
//! all integers are big-endian
//! ```
//!
//! The state is sealed for the statement and the ranges that its values select. It is therefore
//! valid on any node and after a restart, but only for the same statement.
//!
//! The key tail holds only what the statement does not determine: the clustering columns, and for a
//! scan also the token and partition key. It omits the table epoch, so a TRUNCATE between two pages
//! ends the result instead of causing an error.

use bytes::Bytes;
use schema::Secret;

use crate::context::BindContext;
use crate::error::PlanError;
use crate::key::RowRange;
use crate::seal::{Purpose, SealError, seal};
use crate::using;

/// The position where a page ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PagePosition {
    /// The index of the range to resume, in read order.
    pub(super) row_range: usize,
    /// The key tail of the last row read from that range, or `None` at the start of the range.
    pub(super) behind: Option<Bytes>,
    /// The number of result rows taken from that row's CQL partition.
    pub(super) taken: usize,
}

/// A decoded paging state.
pub(super) struct PagingState {
    /// The number of result rows that LIMIT still allows, or `None` without LIMIT.
    pub(super) left: Option<usize>,
    pub(super) place: PagePosition,
    /// The encoded group that was open when the page ended.
    pub(super) group: Option<Bytes>,
}

/// Seals and opens the paging states of one execution.
#[derive(Debug, Clone)]
pub(super) struct PagingSeal {
    secret: Secret,
    subject: [u8; 32],
    created_us: i64,
    has_partition_limit: bool,
    has_groups: bool,
    row_ranges: usize,
}

impl PagingSeal {
    pub(super) fn new(
        statement: &[u8; 32],
        row_ranges: &[RowRange],
        has_partition_limit: bool,
        request: &BindContext<'_>,
    ) -> Self {
        Self {
            secret: request.snapshot.value.secrets.current.clone(),
            subject: subject(statement, row_ranges),
            created_us: request.wall_us,
            has_partition_limit,
            has_groups: false,
            row_ranges: row_ranges.len(),
        }
    }

    pub(super) fn with_groups(self, has_groups: bool) -> Self {
        Self { has_groups, ..self }
    }

    /// Seals the paging state for `place`. `group` is the encoded open group, or empty if there is
    /// none.
    pub(super) fn seal(&self, place: &PagePosition, left: Option<usize>, group: &[u8]) -> Bytes {
        let number = |number: usize| u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes();
        let mut content = number(left.unwrap_or(0)).to_vec();
        if self.has_partition_limit {
            content.extend_from_slice(&number(place.taken));
        }
        if self.row_ranges > 1 {
            content.extend_from_slice(&number(place.row_range));
        }
        if self.has_groups {
            content.extend_from_slice(&number(group.len()));
            content.extend_from_slice(group);
        }
        content.push(u8::from(place.behind.is_some()));
        content.extend_from_slice(place.behind.as_deref().unwrap_or_default());
        seal(&self.secret, Purpose::Paging, &self.subject, self.created_us, &content).into()
    }

    /// Verifies and decodes the paging state of a request.
    ///
    /// # Errors
    /// Returns [`PlanError::BadPagingState`] if it is expired, forged, or from another statement.
    pub(super) fn open(
        &self,
        sealed: &[u8],
        request: &BindContext<'_>,
    ) -> Result<PagingState, PlanError> {
        let refused = |source| PlanError::BadPagingState { source };
        let opened = using::opener(request).open(Purpose::Paging, &self.subject, sealed);
        self.read(opened.map_err(refused)?).ok_or_else(|| refused(SealError::Forged))
    }

    fn read(&self, mut content: &[u8]) -> Option<PagingState> {
        let mut number = || {
            let (number, rest) = content.split_first_chunk::<4>()?;
            content = rest;
            usize::try_from(u32::from_be_bytes(*number)).ok()
        };
        let left = number()?;
        let taken = if self.has_partition_limit { number()? } else { 0 };
        let row_range = if self.row_ranges > 1 { number()? } else { 0 };
        let group = if self.has_groups { number()? } else { 0 };
        let (group, content) = content.split_at_checked(group)?;
        let group = (!group.is_empty()).then(|| Bytes::copy_from_slice(group));
        let (is_behind, key) = content.split_first()?;
        let behind = (*is_behind == 1).then(|| Bytes::copy_from_slice(key));
        if row_range > self.row_ranges {
            return None;
        }
        let place = PagePosition { row_range, behind, taken };
        Some(PagingState { left: (left > 0).then_some(left), place, group })
    }
}

/// Hashes the statement and its ranges into the subject that a paging state is sealed for.
fn subject(statement: &[u8; 32], row_ranges: &[RowRange]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(statement);
    for row_range in row_ranges {
        for part in row_range.parts() {
            // The length prefix keeps the boundaries between parts unambiguous.
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(&part);
        }
    }
    hasher.finalize().into()
}
