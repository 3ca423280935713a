//! Decides when written values expire: by USING TTL, USING EXPIRY or the table's default TTL.
//!
//! Invariant: a value that is written `USING EXPIRY` with the `expiry()` of another one disappears
//! together with it. A `timestamp` has only milliseconds, so statements judge expiry by a clock
//! that counts whole milliseconds. A stored expiry between two of them takes effect at the later
//! one, and that is the one which `expiry()` returns.

use repair::version::Expiry;
use schema::Table;
use sql::Using;
use types::CqlType;

use super::bind::{Bound, BoundValues, Expression, Markers};
use super::error::PlanError;

/// The maximum TTL: twenty years, in seconds.
pub(super) const TTL_MAX: i32 = 630_720_000;
const US_PER_MS: i64 = 1_000;
const US_PER_SECOND: i64 = 1_000_000;

/// Returns the time by which a statement starts TTLs and judges expiry, given the wall clock. Both
/// are in microseconds since the Unix epoch.
pub fn expiry_clock_us(wall_us: i64) -> i64 {
    wall_us.saturating_sub(wall_us.rem_euclid(US_PER_MS))
}

/// Returns the result of `expiry()`, in milliseconds since the Unix epoch. `None` means never.
pub(super) fn timestamp_ms(expiry: Expiry) -> Option<i64> {
    let Expiry::At(instant_us) = expiry else { return None };
    Some(instant_us.saturating_add(US_PER_MS - 1).div_euclid(US_PER_MS))
}

/// The expiry of a statement's values, before they are bound. The default is never.
#[derive(Debug, Clone, Default)]
pub(super) struct ExpiryPlan {
    clause: Option<Clause>,
    /// The table's default TTL in seconds. 0 means no TTL.
    default_ttl: i32,
}

#[derive(Debug, Clone)]
enum Clause {
    Ttl(Expression),
    At(Expression),
}

impl ExpiryPlan {
    /// Plans the expiry of an INSERT or an UPDATE.
    pub(super) fn new(
        using: &Using,
        table: &Table,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let clause = match (using.ttl(), using.expiry()) {
            (None, None) => None,
            (Some(ttl), None) => {
                Some(Clause::Ttl(markers.expression(ttl, "[ttl]", &CqlType::Int)?))
            }
            (None, Some(instant)) => {
                Some(Clause::At(markers.expression(instant, "[expiry]", &CqlType::Timestamp)?))
            }
            (Some(_), Some(_)) => return Err(PlanError::TtlAndExpiry),
        };
        let default_ttl = i32::try_from(table.default_ttl).unwrap_or(TTL_MAX).min(TTL_MAX);
        Ok(Self { clause, default_ttl })
    }

    /// Returns the expiry. The clause overrides the table's default, unless its value is unset.
    /// Null means never, and so does a TTL of 0.
    pub(super) fn bind(&self, values: &BoundValues<'_>, now_us: i64) -> Result<Expiry, PlanError> {
        match &self.clause {
            Some(Clause::Ttl(ttl)) if ttl.bind(values)? != Bound::Unset => {
                after_ttl(ttl.bind_int_or_null(values)?.unwrap_or(0), now_us)
            }
            Some(Clause::At(instant)) => match instant.bind(values)? {
                Bound::Value(timestamp) => at_timestamp(&timestamp, now_us),
                Bound::Null => Ok(Expiry::Never),
                Bound::Unset => after_ttl(self.default_ttl, now_us),
            },
            Some(Clause::Ttl(_)) | None => after_ttl(self.default_ttl, now_us),
        }
    }
}

fn after_ttl(ttl: i32, now_us: i64) -> Result<Expiry, PlanError> {
    match ttl {
        0 => Ok(Expiry::Never),
        ttl if ttl < 0 => Err(PlanError::TtlNegative { ttl }),
        ttl if ttl > TTL_MAX => Err(PlanError::TtlTooLarge { ttl, max: TTL_MAX }),
        ttl => Ok(Expiry::At(now_us.saturating_add(i64::from(ttl) * US_PER_SECOND))),
    }
}

/// The instant may be in the past, because a value can expire while it is being copied. The limit
/// applies in both directions, so that seconds are refused instead of being read as a day in 1970.
fn at_timestamp(timestamp: &[u8], now_us: i64) -> Result<Expiry, PlanError> {
    let instant_ms = timestamp.try_into().map_err(|_| PlanError::ExpiryRange)?;
    let instant_us = i64::from_be_bytes(instant_ms).saturating_mul(US_PER_MS);
    if instant_us.abs_diff(now_us) > (i64::from(TTL_MAX) * US_PER_SECOND).unsigned_abs() {
        return Err(PlanError::ExpiryRange);
    }
    Ok(Expiry::At(instant_us))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_copy_expires_together_with_its_original(stored_us in 0..5_000_i64) {
            let original = Expiry::At(stored_us);
            let copy = at_timestamp(&timestamp_ms(original).unwrap().to_be_bytes(), 0).unwrap();
            prop_assert_eq!(timestamp_ms(copy), timestamp_ms(original));
            for now_us in (0..7_000).map(expiry_clock_us) {
                prop_assert_eq!(copy.is_over(now_us), original.is_over(now_us));
            }
        }
    }
}
