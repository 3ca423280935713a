//! Session tokens: a causal session's history, serialized for another process.
//!
//! ```text
//! version 1 | row count u32 | per row: table, key part count u32, each key part, context
//! ```
//!
//! Strings and byte strings have a u32 length prefix. Numbers are big-endian. The cluster seals
//! each context, so the nodes reject one that was tampered with.

use std::fmt;
use std::str::FromStr;

use bytes::{Buf, BufMut, Bytes};

use crate::Context;
use crate::table::KeyCells;

/// The format version.
const VERSION: u8 = 1;
/// A key cannot have more parts than the maximum number of columns in a table.
const PARTS_MAX: u32 = 65_535;

/// One row and the session's latest context for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) table: String,
    pub(super) key: KeyCells,
    pub(super) context: Context,
}

/// The history of a [`CausalSession`](crate::CausalSession), which can be passed to another process
/// as bytes or as hexadecimal text.
///
/// A token contains primary keys, so it is as sensitive as they are.
///
/// ```
/// use starling_driver::Token;
///
/// let token: Token = "0100000000".parse().unwrap();
/// assert_eq!(token.len(), 0, "somebody who has seen nothing");
/// assert_eq!(token.to_string().parse(), Ok(token));
/// assert!("01".parse::<Token>().is_err());
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Token(Vec<Seen>);

/// Why a token cannot be parsed.
///
/// ```
/// use starling_driver::{Token, TokenError};
///
/// assert_eq!("no token".parse::<Token>(), Err(TokenError::Digits));
/// assert_eq!("0200000000".parse::<Token>(), Err(TokenError::Version { version: 2 }));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The text does not consist of pairs of hexadecimal digits.
    #[error("invalid token: expected pairs of hexadecimal digits")]
    Digits,
    /// This client does not support the token's format version.
    #[error("unsupported token version {version}")]
    Version {
        /// The version.
        version: u8,
    },
    /// The token is truncated, has trailing bytes, or has an invalid field.
    #[error("malformed token")]
    Malformed,
}

impl Token {
    pub(super) fn of(seen: Vec<Seen>) -> Self {
        Self(seen)
    }

    pub(super) fn seen(&self) -> &[Seen] {
        &self.0
    }

    /// Returns the number of rows in the token.
    ///
    /// ```
    /// use starling_driver::{Token, TokenError};
    ///
    /// let hex = "0100000001000000036b2e7500000001000000016200000003020202";
    /// assert_eq!(hex.parse().map(|token: Token| token.len()), Ok::<_, TokenError>(1));
    /// ```
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the token has no rows.
    ///
    /// ```
    /// assert!(starling_driver::Token::default().is_empty());
    /// ```
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Serializes the token.
    ///
    /// ```
    /// assert_eq!(starling_driver::Token::default().to_bytes(), [1, 0, 0, 0, 0]);
    /// ```
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.put_u32(length(self.0.len()));
        for Seen { table, key, context } in &self.0 {
            put(&mut out, table.as_bytes());
            out.put_u32(length(key.0.len()));
            key.0.iter().for_each(|part| put(&mut out, part));
            put(&mut out, context.as_bytes());
        }
        out
    }

    /// Parses a token from its bytes.
    ///
    /// ```
    /// use starling_driver::{Token, TokenError};
    ///
    /// assert_eq!(Token::from_bytes(vec![1, 0, 0, 0, 0]), Ok(Token::default()));
    /// assert_eq!(Token::from_bytes(vec![1, 0]), Err(TokenError::Malformed));
    /// ```
    pub fn from_bytes(bytes: impl Into<Bytes>) -> Result<Self, TokenError> {
        let mut rest: Bytes = bytes.into();
        match rest.try_get_u8() {
            Ok(VERSION) => {}
            Ok(version) => return Err(TokenError::Version { version }),
            Err(_) => return Err(TokenError::Malformed),
        }
        let rows = number(&mut rest)?;
        let mut seen = Vec::new();
        for _ in 0..rows {
            seen.push(take_row(&mut rest)?);
        }
        if rest.is_empty() { Ok(Self(seen)) } else { Err(TokenError::Malformed) }
    }
}

/// Reads one row. Counts are never used to preallocate, so a bogus count just exhausts the input.
fn take_row(rest: &mut Bytes) -> Result<Seen, TokenError> {
    let table = String::from_utf8(take(rest)?.into()).map_err(|_| TokenError::Malformed)?;
    let parts = number(rest)?;
    if parts > PARTS_MAX {
        return Err(TokenError::Malformed);
    }
    let key = (0..parts).map(|_| take(rest)).collect::<Result<_, _>>()?;
    Ok(Seen { table, key: KeyCells(key), context: Context::from_bytes(take(rest)?) })
}

fn take(rest: &mut Bytes) -> Result<Bytes, TokenError> {
    let length = usize::try_from(number(rest)?).map_err(|_| TokenError::Malformed)?;
    let is_whole = rest.len() >= length;
    // Copy, so that a small slice does not keep the whole buffer alive.
    is_whole.then(|| Bytes::copy_from_slice(&rest.split_to(length))).ok_or(TokenError::Malformed)
}

fn number(rest: &mut Bytes) -> Result<u32, TokenError> {
    rest.try_get_u32().map_err(|_| TokenError::Malformed)
}

fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(length(bytes.len()));
    out.put_slice(bytes);
}

fn length(length: usize) -> u32 {
    u32::try_from(length).expect("keys and contexts fit in a protocol frame")
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.to_bytes()))
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        Self::from_bytes(hex::decode(text).map_err(|_| TokenError::Digits)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> Token {
        let row = |table: &str, key: &[&'static str], context: u8| Seen {
            table: table.to_owned(),
            key: KeyCells(key.iter().map(|part| Bytes::from_static(part.as_bytes())).collect()),
            context: Context::from_bytes(vec![context; 3]),
        };
        Token::of(vec![row("k.t", &["a", ""], 1), row("k.u", &["b"], 2)])
    }

    #[test]
    fn a_token_round_trips_through_bytes_and_text() {
        assert_eq!(Token::from_bytes(token().to_bytes()), Ok(token()));
        assert_eq!(token().to_string().parse(), Ok(token()));
        assert_eq!(token().to_string().to_uppercase().parse(), Ok(token()));
    }

    #[test]
    fn the_version_1_encoding_is_stable() {
        let one = Token::of(token().0.split_off(1));
        assert_eq!(
            one.to_string(),
            "0100000001000000036b2e75000000010000000162\
                                     00000003020202"
        );
    }

    #[test]
    fn truncated_overlong_and_unknown_version_tokens_are_refused() {
        let whole = token().to_bytes();
        for end in 0..whole.len() {
            assert_eq!(
                Token::from_bytes(whole[..end].to_vec()),
                Err(TokenError::Malformed),
                "{end} bytes"
            );
        }
        let longer = [whole.as_slice(), &[0]].concat();
        assert_eq!(Token::from_bytes(longer), Err(TokenError::Malformed));
        assert_eq!(Token::from_bytes(vec![9]), Err(TokenError::Version { version: 9 }));
        assert_eq!("0".parse::<Token>(), Err(TokenError::Digits));
        assert_eq!("0é".parse::<Token>(), Err(TokenError::Digits));
    }

    #[test]
    fn a_false_count_allocates_nothing() {
        let lying = [&[VERSION][..], &u32::MAX.to_be_bytes()].concat();
        assert_eq!(Token::from_bytes(lying), Err(TokenError::Malformed));
    }
}
