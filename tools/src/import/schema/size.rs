//! Estimates the size of a source table from `system.size_estimates`.
//!
//! A node reports only some token ranges. Tokens are spread evenly, so these are a fair sample.

use std::fmt;

use driver::Row;
use indicatif::{HumanBytes, HumanCount};

use super::name::{TableName, literal};
use super::query::{Side, text};

/// The number of tokens.
const RING: u128 = 1 << 64;

/// The estimated size of one copy of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::import) struct Size {
    /// The number of CQL partitions.
    pub(in crate::import) partitions: u64,
    pub(in crate::import) bytes: u64,
}

/// The estimate for one token range.
struct Sample {
    start: i64,
    end: i64,
    partitions: u64,
    mean_bytes: u64,
}

impl Size {
    /// Returns `None` if the source has no estimate. Cassandra counts only flushed rows, and only
    /// every five minutes. Some versions show the estimates only to roles with a grant.
    pub(super) async fn of(source: Side<'_>, name: &TableName) -> Option<Self> {
        let select = format!(
            "SELECT * FROM system.size_estimates WHERE keyspace_name = {} AND table_name = {}",
            literal(&name.keyspace),
            literal(&name.table)
        );
        Self::extrapolate(source.ask(&select).await.ok()?.rows.iter().filter_map(Sample::read))
    }

    pub(super) fn sum(sizes: &[Self]) -> Self {
        let total = |part: fn(&Self) -> u64| sizes.iter().map(part).fold(0, u64::saturating_add);
        Self { partitions: total(|it| it.partitions), bytes: total(|it| it.bytes) }
    }

    fn extrapolate(samples: impl Iterator<Item = Sample>) -> Option<Self> {
        let (mut tokens, mut partitions, mut bytes) = (0_u128, 0_u64, 0_u64);
        for sample in samples {
            let width = sample.end.wrapping_sub(sample.start).cast_unsigned();
            tokens += if width == 0 { RING } else { width.into() };
            partitions = partitions.saturating_add(sample.partitions);
            bytes = bytes.saturating_add(sample.partitions.saturating_mul(sample.mean_bytes));
        }
        let whole = |part: u64| u64::try_from(u128::from(part) * RING / tokens).unwrap_or(u64::MAX);
        (partitions > 0).then(|| Self { partitions: whole(partitions), bytes: whole(bytes) })
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "about {} partitions, {}", HumanCount(self.partitions), HumanBytes(self.bytes))
    }
}

impl Sample {
    fn read(row: &Row) -> Option<Self> {
        Some(Self {
            start: text(row, "range_start").parse().ok()?,
            end: text(row, "range_end").parse().ok()?,
            partitions: text(row, "partitions_count").parse().ok()?,
            mean_bytes: text(row, "mean_partition_size").parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ranges_of_one_node_are_scaled_to_the_ring() {
        let size = |ranges: &[(i64, i64)]| {
            let sample = |&(start, end)| Sample { start, end, partitions: 10, mean_bytes: 7 };
            Size::extrapolate(ranges.iter().map(sample)).map(|it| (it.partitions, it.bytes))
        };
        assert_eq!(size(&[(0, 1 << 62)]), Some((40, 280)));
        assert_eq!(size(&[(0, 1 << 62), (1 << 62, i64::MIN)]), Some((40, 280)));
        assert_eq!(size(&[(5, 5)]), Some((10, 70)));
        assert_eq!(size(&[]), None);
    }
}
