//! The small records that a store keeps about itself, beside its rows.

pub mod clock_bound;
pub mod copy_mark;
pub mod declared;
pub mod dropped;
pub mod exchanged;
pub mod joined;
pub mod lone_writes;
pub mod old_copy;
pub mod peer_places;
pub mod recovered;
pub mod rewrite;
pub mod saved;
pub mod suspect_ranges;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::engine::{Engine, EngineError, Family};

/// Reads a postcard record. One that cannot be decoded is logged, and counts as missing.
pub(super) fn read<T: DeserializeOwned>(
    engine: &dyn Engine,
    key: &str,
) -> Result<Option<T>, EngineError> {
    let Some(record) = engine.get(Family::Local, key.as_bytes())? else { return Ok(None) };
    let decoded = postcard::from_bytes(&record);
    Ok(decoded.inspect_err(|error| tracing::error!(%error, key, "a record cannot be read")).ok())
}

pub(super) fn encode(record: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(record, Vec::new()).expect("encoding to memory cannot fail")
}
