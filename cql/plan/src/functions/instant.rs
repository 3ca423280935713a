//! Conversions between timestamps, dates and timeuuids (version 1 UUIDs).

use types::{CqlType, Duration, Value};

use crate::error::PlanError;

/// The offset from the UUID epoch (year 1582) to the Unix epoch, in 100 ns ticks.
pub(super) const UUID_EPOCH: i64 = 0x01B2_1DD2_1381_4000;
pub(super) const TICKS_PER_MS: i64 = 10_000;
pub(super) const TICKS_PER_US: i64 = 10;
pub(super) const US_PER_MS: i64 = 1_000;
pub(super) const MS_PER_DAY: i64 = 86_400_000;

/// Converts a timestamp, a timeuuid or the start of a date to milliseconds since the Unix epoch.
pub(super) fn instant_ms(kind: &CqlType, value: &[u8]) -> i64 {
    match kind {
        CqlType::Timeuuid => {
            let bytes: [u8; 8] = value.first_chunk().copied().unwrap_or_default();
            let [l0, l1, l2, l3, m0, m1, h0, h1] = bytes;
            let ticks = i64::from_be_bytes([h0 & 0x0F, h1, m0, m1, l0, l1, l2, l3]);
            ticks.wrapping_sub(UUID_EPOCH).div_euclid(TICKS_PER_MS)
        }
        CqlType::Date => match Value::decode(kind, value) {
            Ok(Value::Date(day)) => i64::from(day) * MS_PER_DAY,
            _ => 0,
        },
        _ => number(value),
    }
}

/// Returns the day of an instant, clamped to the range of `date`.
pub(super) fn day_of_ms(ms: i64) -> i32 {
    let day = ms.div_euclid(MS_PER_DAY).clamp(i32::MIN.into(), i32::MAX.into());
    i32::try_from(day).expect("it was clamped to these bounds")
}

pub(super) fn date(ms: i64) -> Vec<u8> {
    Value::Date(day_of_ms(ms)).encode(&CqlType::Date).expect("every i32 is a valid date")
}

pub(super) fn ticks_of_ms(ms: i64) -> i64 {
    ms.wrapping_mul(TICKS_PER_MS).wrapping_add(UUID_EPOCH)
}

/// Builds a timeuuid for `us` microseconds since the Unix epoch. `number` orders timeuuids with
/// equal times.
pub(crate) fn timeuuid_at(us: i64, number: u64) -> [u8; 16] {
    let mut node = number.to_be_bytes();
    node[0] = 0x80; // The variant of RFC 4122.
    timeuuid_of(us.wrapping_mul(TICKS_PER_US).wrapping_add(UUID_EPOCH), node)
}

/// Builds a timeuuid from its time and its clock sequence and node bytes.
pub(super) fn timeuuid_of(ticks: i64, node: [u8; 8]) -> [u8; 16] {
    let [h0, h1, m0, m1, l0, l1, l2, l3] = ticks.to_be_bytes();
    let mut id = [0; 16];
    id[..8].copy_from_slice(&[l0, l1, l2, l3, m0, m1, h0 & 0x0F | 0x10, h1]);
    id[8..].copy_from_slice(&node);
    id
}

pub(super) fn number(value: &[u8]) -> i64 {
    value.try_into().map_or(0, i64::from_be_bytes)
}

/// Whether a duration is more precise than a timestamp.
pub(super) fn has_part_of_ms(duration: Duration) -> bool {
    duration.nanos() % 1_000_000 != 0
}

/// `floor(time, duration[, start])`: rounds a time down to a multiple of the duration after
/// `start`. For a timeuuid, `start` and the result are timestamps.
pub(super) fn floor(
    kind: &CqlType,
    arguments: &[Option<Vec<u8>>],
) -> Result<Option<Vec<u8>>, PlanError> {
    let [Some(value), Some(span), rest @ ..] = arguments else { return Ok(None) };
    let start = match rest {
        [] => 0,
        [Some(start), ..] if *kind == CqlType::Timeuuid => number(start),
        [Some(start), ..] => instant_ms(kind, start),
        [None, ..] => return Ok(None),
    };
    let refused = |takes: String| PlanError::Arguments { function: "floor".to_owned(), takes };
    let Ok(Value::Duration(span)) = Value::decode(&CqlType::Duration, span) else {
        return Ok(None);
    };
    if span.months() < 0 || span.days() < 0 || span.nanos() < 0 {
        return Err(refused("no negative durations".to_owned()));
    }
    if *kind == CqlType::Time {
        return floor_of_day(number(value), span).map(Some).map_err(refused);
    }
    if *kind == CqlType::Date && span.nanos() != 0 {
        return Err(refused(format!("whole days for a date, not {span}")));
    }
    if has_part_of_ms(span) {
        return Err(refused(format!("whole milliseconds for a timestamp, not {span}")));
    }
    let floor = span.floor(instant_ms(kind, value), start);
    let floor = floor.ok_or_else(|| refused("times that a timestamp can hold".to_owned()))?;
    let is_date = *kind == CqlType::Date;
    Ok(Some(if is_date { date(floor) } else { floor.to_be_bytes().to_vec() }))
}

/// Like [`floor`], but for a time of day.
fn floor_of_day(nanos: i64, span: Duration) -> Result<Vec<u8>, String> {
    if span.months() != 0 || span.days() != 0 {
        return Err(format!("a duration under one day for a time, not {span}"));
    }
    let past = nanos.checked_rem(span.nanos()).unwrap_or_default();
    Ok((nanos - past).to_be_bytes().to_vec())
}
