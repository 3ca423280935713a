//! Estimates the size of a table's rows in the memtables. The Rust bindings of RocksDB estimate
//! only SSTables.
//!
//! Tokens are uniformly distributed. The estimate therefore reads the first few CQL partitions of
//! each slice of the ring, and extrapolates from the share of the slice that they span. It is exact
//! for a small table.

use ring::Token;
use rocksdb::{ColumnFamily, DB, ReadOptions, ReadTier};
use schema::{RowKey, TableEpoch};

/// A slice has 2 to this power tokens, so the ring has 64 slices.
const SLICE_BITS: u32 = 58;

/// The number of CQL partitions that are read in each slice.
const SAMPLE_PARTITIONS: u32 = 8;

/// No more rows of a table are read. Only very wide CQL partitions reach this limit, and their
/// remaining rows are left out.
const ROWS_MAX: usize = 100_000;

/// Returns the estimated bytes of the keys and values, and the number of rows that were read.
pub(super) fn estimate(db: &DB, family: &ColumnFamily, table: TableEpoch) -> (u64, usize) {
    let range = table.range();
    let mut options = ReadOptions::default();
    options.set_read_tier(ReadTier::Memtable);
    if let Some(end) = range.end() {
        options.set_iterate_upper_bound(end.to_vec());
    }
    let mut rows = db.raw_iterator_cf_opt(family, options);
    rows.seek(range.start());
    let mut bytes = 0_u64;
    let mut read = 0;
    let mut sample = Sample::default();
    while let Some((key, value)) = rows.item()
        && read < ROWS_MAX
    {
        let Some(token) = RowKey::token_of(key) else { break };
        let place = place_of(token);
        let row_bytes = (key.len() + value.len()) as u64;
        let slice = place >> SLICE_BITS;
        read += 1;
        if sample.last.is_none_or(|last| last >> SLICE_BITS != slice) {
            bytes = bytes.saturating_add(std::mem::take(&mut sample).bytes);
        }
        sample.partitions += u32::from(sample.last.replace(place) != Some(place));
        if sample.partitions <= SAMPLE_PARTITIONS {
            sample.bytes += row_bytes;
            rows.next();
            continue;
        }
        // This CQL partition only marks the end of the sample, which avoids a bias.
        let spanned = u128::from(place - (slice << SLICE_BITS));
        let whole = (u128::from(std::mem::take(&mut sample).bytes) << SLICE_BITS) / spanned;
        bytes = bytes.saturating_add(whole.try_into().unwrap_or(u64::MAX));
        let Some(next) = (slice + 1).checked_mul(1 << SLICE_BITS) else { break };
        let next = Token::new(i64::MIN.wrapping_add_unsigned(next));
        rows.seek(table.range_of_tokens(&(next..=next)).start());
    }
    (bytes.saturating_add(sample.bytes), read)
}

/// The rows that were read in one slice.
#[derive(Default)]
struct Sample {
    bytes: u64,
    partitions: u32,
    /// The place of the latest CQL partition.
    last: Option<u64>,
}

/// Returns the distance of a token from the start of the ring.
fn place_of(token: Token) -> u64 {
    token.value().abs_diff(i64::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::open_rocks;
    use crate::store::engine::{Batch, Durability, Engine, Family};

    #[test]
    fn small_and_wide_tables_are_measured_and_large_ones_are_sampled() {
        let (_folder, engine) = open_rocks();
        let cases = [(1, 0, 1, 0), (2, 50, 1, 0), (3, 3, 1_000, 0), (4, 20_000, 1, 20)];
        for (table, partitions, rows_each, error_percent) in cases {
            let table = TableEpoch { table, epoch: 0 };
            let mut batch = Batch::default();
            let mut written = 0;
            for partition in (0..partitions).map(u32::to_be_bytes) {
                for row in (0..rows_each).map(u32::to_be_bytes) {
                    let key = RowKey::new(table, Token::of_key(&partition), &partition, &row);
                    written += key.as_bytes().len() as u64 + 100;
                    batch.put(Family::Rows, key.as_bytes().clone(), vec![0; 100]);
                }
            }
            engine.commit(&batch, Durability::Unsynced).unwrap();
            let (bytes, read) = engine.maintenance().memtable_bytes_of(table);
            assert!(bytes.abs_diff(written) <= written * error_percent / 100, "{bytes} {written}");
            assert!(read <= 3_000, "{read}");
        }
        engine.db.flush_cf(engine.family(Family::Rows)).unwrap();
        assert_eq!(
            engine.maintenance().memtable_bytes_of(TableEpoch { table: 4, epoch: 0 }),
            (0, 0)
        );
    }
}
