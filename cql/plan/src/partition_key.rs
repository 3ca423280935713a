//! Serializes partition keys and computes their tokens.

use ring::{KeyError, Token};

use super::error::PlanError;

/// Returns the token of a partition key. The empty key of a view has the minimum token.
pub(super) fn token_of<C: AsRef<[u8]>>(columns: &[C]) -> Result<Token, PlanError> {
    match serialized(columns) {
        Ok(key) => Ok(Token::of_key(&key)),
        Err(PlanError::EmptyKey) => Ok(Token::MIN),
        Err(error) => Err(error),
    }
}

/// Serializes a partition key, and rejects an empty one.
pub(super) fn serialized<C: AsRef<[u8]>>(columns: &[C]) -> Result<Vec<u8>, PlanError> {
    let key = ring::partition_key(columns).map_err(|error| match error {
        KeyError::TooLong { bytes } => PlanError::KeyTooLong { len: bytes },
        _ => PlanError::EmptyKey,
    })?;
    if key.is_empty() { Err(PlanError::EmptyKey) } else { Ok(key) }
}
