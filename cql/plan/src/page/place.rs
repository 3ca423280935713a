//! Paging states: where a page ended, and what LIMIT still allows.
//!
//! ```text
//! rows left of LIMIT u32, 0: no LIMIT
//! rows given by the partition u32         only with PER PARTITION LIMIT and DISTINCT
//! range u32                             only where the statement has several
//! length u32 and an open group            only with GROUP BY; 0: none is open
//! 0, at its beginning | 1 and the end of the last row's key
//! big endian
//! ```
//!
//! sealed for the statement with its values: for what it says and for the rows that it names. So a
//! state is good on any node and after a restart, and for nothing but the next page of the same
//! statement. Of the last row's key it holds what the statement does not say: the clustering
//! columns, in a scan the token and the partition key too; never the table's epoch, so that a
//! TRUNCATE between two pages ends the result and is no error.

use bytes::Bytes;
use schema::Secret;

use crate::context::BindContext;
use crate::error::PlanError;
use crate::key::RowRange;
use crate::seal::{Purpose, SealError, seal};
use crate::using;

/// Where a page ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    /// The range that is to be read on, counted in the order of the read.
    pub(super) row_range: usize,
    /// The end of the key of its last row that was read; none before the first one.
    pub(super) behind: Option<Bytes>,
    /// How many result rows the partition of that key has given.
    pub(super) taken: usize,
}

/// What a paging state says.
pub(super) struct Resumed {
    /// How many result rows LIMIT still allows; none without LIMIT.
    pub(super) left: Option<usize>,
    pub(super) place: Place,
    /// The group that the page ended within.
    pub(super) group: Option<Bytes>,
}

/// How the paging states of one execution are sealed.
#[derive(Debug, Clone)]
pub(super) struct PagingSeal {
    secret: Secret,
    subject: [u8; 32],
    made_us: i64,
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
            made_us: request.wall_us,
            has_partition_limit,
            has_groups: false,
            row_ranges: row_ranges.len(),
        }
    }

    pub(super) fn with_groups(self, has_groups: bool) -> Self {
        Self { has_groups, ..self }
    }

    /// The state of a page that ended here; `group` is the open one, empty without one.
    pub(super) fn seal(&self, place: &Place, left: Option<usize>, group: &[u8]) -> Bytes {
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
        seal(&self.secret, Purpose::Paging, &self.subject, self.made_us, &content).into()
    }

    /// What a state says that came with a request.
    ///
    /// # Errors
    /// [`PlanError::BadPagingState`] for one of another statement, an expired or a forged one.
    pub(super) fn open(
        &self,
        sealed: &[u8],
        request: &BindContext<'_>,
    ) -> Result<Resumed, PlanError> {
        let refused = |source| PlanError::BadPagingState { source };
        let opened = using::opener(request).open(Purpose::Paging, &self.subject, sealed);
        self.read(opened.map_err(refused)?).ok_or_else(|| refused(SealError::Forged))
    }

    fn read(&self, mut content: &[u8]) -> Option<Resumed> {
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
        let place = Place { row_range, behind, taken };
        Some(Resumed { left: (left > 0).then_some(left), place, group })
    }
}

/// What a paging state belongs to: a statement and the rows that it names.
fn subject(statement: &[u8; 32], row_ranges: &[RowRange]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(statement);
    for row_range in row_ranges {
        for part in row_range.parts() {
            // With its length in front, no part can pass for the end of the one before it.
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(&part);
        }
    }
    hasher.finalize().into()
}
