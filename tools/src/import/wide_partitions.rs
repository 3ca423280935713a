//! Bounds the responses of Cassandra, which limits a page only by its number of rows.
//!
//! Tokens are hashes, so the CQL partitions that were read predict the size of the next ones. Within
//! a partition, any number of large rows can follow small ones. A long request therefore has a
//! `PER PARTITION LIMIT`, and a partition that reaches it is read again with short requests.
//!
//! Invariant: of a response with that limit, only complete partitions are used.

/// The most rows of one CQL partition in a response.
pub(super) const PARTITION_ROWS_MAX: u16 = 256;

/// Given the token of each result row, returns the first one whose rows may be incomplete.
pub(super) fn first_incomplete(tokens: &[i64], has_more: bool) -> Option<i64> {
    let last = || tokens.last().copied().unwrap_or(i64::MIN);
    first_with(tokens, PARTITION_ROWS_MAX).or_else(|| has_more.then(last))
}

/// Whether a long request would soon reach the limit, if the response is long enough to tell.
pub(super) fn are_wide(tokens: &[i64]) -> Option<bool> {
    let is_long = tokens.len() >= usize::from(PARTITION_ROWS_MAX);
    is_long.then(|| first_with(tokens, PARTITION_ROWS_MAX / 2).is_some())
}

/// Returns the first token with at least this many rows.
fn first_with(tokens: &[i64], rows: u16) -> Option<i64> {
    tokens.chunk_by(i64::eq).find(|run| run.len() >= usize::from(rows)).map(|run| run[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_incomplete_at_the_limit_and_at_the_end_of_a_page() {
        let limit = usize::from(PARTITION_ROWS_MAX);
        let tokens = |rows| [vec![1], vec![2; rows], vec![3]].concat();
        assert_eq!(first_incomplete(&tokens(limit - 1), false), None);
        assert_eq!(first_incomplete(&tokens(limit - 1), true), Some(3));
        assert_eq!(first_incomplete(&tokens(limit), false), Some(2));
        assert_eq!(first_incomplete(&tokens(limit), true), Some(2));
        assert_eq!(first_incomplete(&[], true), Some(i64::MIN));
    }
}
