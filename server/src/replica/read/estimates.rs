//! Estimates the number and size of a table's CQL partitions.
//!
//! Tokens are uniformly distributed. The replica therefore reads the first few CQL partitions of a
//! token range, and extrapolates from the share of the tokens that they span. As in Cassandra,
//! deleted rows count until they are purged.

use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;
use ring::Token;
use schema::{KeyRange, Order, RowKey, TableEpoch};

use crate::replica::Replica;
use crate::store::engine::{Engine, EngineError, Family};

/// A sample ends after this many CQL partitions, or after two if it has read this many bytes.
const SAMPLE_PARTITIONS: u64 = 16;
const SAMPLE_BYTES: u64 = 256 << 10;

/// At most this many rows of a CQL partition are read. The size of the others comes from the
/// engine's index.
const PARTITION_ROWS_MAX: u32 = 100;

impl Replica {
    /// Returns the number of CQL partitions with these tokens, and their mean size in bytes.
    ///
    /// # Errors
    /// The rows cannot be read.
    pub fn estimate_size(
        &self,
        table: TableEpoch,
        tokens: &RangeInclusive<Token>,
    ) -> Result<(u64, u64), EngineError> {
        let mut rest = table.range_of_tokens(tokens);
        let mut count = 0;
        let mut bytes = 0;
        while let Some(found) = first_partition(self.engine.as_ref(), &rest)? {
            count += 1;
            bytes += found.bytes;
            if count >= SAMPLE_PARTITIONS || (count >= 2 && bytes >= SAMPLE_BYTES) {
                // The last CQL partition only marks the end of the sample. This avoids a bias.
                let span = |end: Token| u128::from(tokens.start().distance_to(end)) + 1;
                let all = u128::from(count - 1) * span(*tokens.end()) / span(found.token);
                return Ok((u64::try_from(all).unwrap_or(u64::MAX).max(count), bytes / count));
            }
            let Some(end) = found.keys.end() else { break };
            rest = rest.within(&KeyRange::from(end.clone()));
        }
        Ok((count, bytes.checked_div(count).unwrap_or(0)))
    }
}

/// One CQL partition of a sample.
struct Sampled {
    token: Token,
    keys: KeyRange,
    bytes: u64,
}

/// Measures the first CQL partition in a range.
fn first_partition(engine: &dyn Engine, range: &KeyRange) -> Result<Option<Sampled>, EngineError> {
    let mut found = None::<Sampled>;
    let mut rows = 0;
    let mut is_whole = true;
    engine.scan_once(Family::Rows, range, Order::Forward, &mut |key, value| {
        if found.is_none() {
            let Ok(row) = RowKey::read(Bytes::copy_from_slice(key)) else {
                return ControlFlow::Continue(());
            };
            found = Some(Sampled {
                token: row.token(),
                keys: row.partition().range_with_static(),
                bytes: 0,
            });
        }
        let Some(found) = found.as_mut().filter(|found| found.keys.contains(key)) else {
            return ControlFlow::Break(());
        };
        found.bytes += (key.len() + value.len()) as u64;
        rows += 1;
        is_whole = rows < PARTITION_ROWS_MAX && found.bytes < SAMPLE_BYTES;
        if is_whole { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    if let Some(found) = found.as_mut()
        && !is_whole
    {
        found.bytes = found.bytes.max(engine.maintenance().bytes_of(Family::Rows, &found.keys));
    }
    Ok(found)
}
