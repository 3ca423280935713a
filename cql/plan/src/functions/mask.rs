//! Data masking functions, which replace sensitive values in results.
//!
//! ```text
//! mask_inner('secret', 1, 2)   s***et      mask_default('secret')   ****
//! mask_outer('secret', 1, 2)   *ecr**      mask_default(42)         0
//! ```

use std::net::{IpAddr, Ipv4Addr};

use bytes::Bytes;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use types::{BigInt, CqlType, Decimal, Duration, Value, ValueError};
use uuid::Uuid;

use crate::budget::{Budget, ITEM_BYTES};
use crate::error::PlanError;

/// The default mask for a string.
const TEXT: &str = "****";
/// The default mask for a character.
const PADDING: char = '*';
/// The default mask for a timeuuid: the least one of 1970-01-01T00:00:00Z.
const TIMEUUID: Uuid = Uuid::from_u128(0x1381_4000_1dd2_11b2_8080_8080_8080_8080);

/// Returns the default mask for a type.
pub(super) fn default(kind: &CqlType) -> Result<Vec<u8>, ValueError> {
    value(kind).encode(kind)
}

/// Returns the number of values in the default mask for a type. Nested vectors multiply it.
pub(super) fn default_values(kind: &CqlType) -> usize {
    let sum = |kinds: &[CqlType]| kinds.iter().map(default_values).fold(1, usize::saturating_add);
    match kind.thawed() {
        CqlType::Tuple(of) => sum(of),
        CqlType::Vector(of, len) => default_values(of).saturating_mul(usize::from(*len)),
        // Each value has a copy of its field names.
        CqlType::User(user) => {
            let names = user.names.iter().map(|name| 1 + name.len() / ITEM_BYTES).sum();
            sum(&user.kinds).saturating_add(names)
        }
        _ => 1,
    }
}

fn value(kind: &CqlType) -> Value {
    match kind {
        CqlType::Ascii | CqlType::Text => Value::Text(TEXT.to_owned()),
        CqlType::Bigint => Value::Bigint(0),
        CqlType::Blob => Value::Blob(Bytes::new()),
        CqlType::Boolean => Value::Boolean(false),
        CqlType::Double => Value::Double(0.0),
        CqlType::Float => Value::Float(0.0),
        CqlType::Int => Value::Int(0),
        CqlType::Inet => Value::Inet(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        CqlType::Timestamp => Value::Timestamp(0),
        CqlType::Timeuuid => Value::Uuid(TIMEUUID),
        CqlType::Uuid => Value::Uuid(Uuid::nil()),
        CqlType::Tinyint => Value::Tinyint(0),
        CqlType::Smallint => Value::Smallint(0),
        CqlType::Varint => Value::Varint(BigInt::default()),
        CqlType::Decimal => Value::Decimal(Decimal { unscaled: BigInt::default(), scale: 0 }),
        CqlType::Date => Value::Date(0),
        CqlType::Time => Value::Time(0),
        CqlType::Duration => Value::Duration(Duration::default()),
        CqlType::List(_) => Value::List(Vec::new()),
        CqlType::Set(_) => Value::Set(Vec::new()),
        CqlType::Map(..) => Value::Map(Vec::new()),
        CqlType::Tuple(of) => Value::Tuple(of.iter().map(|of| Some(value(of))).collect()),
        CqlType::Vector(of, len) => Value::List(vec![value(of); usize::from(*len)]),
        CqlType::User(user) => {
            let field = |(name, of): (&str, &CqlType)| (name.to_owned(), Some(value(of)));
            Value::User(user.fields().map(field).collect())
        }
        CqlType::Frozen(_) | CqlType::Counter => value(kind.thawed()),
    }
}

/// Implements `mask_inner` and `mask_outer`, which hide the middle or the ends of a string.
pub(super) fn part(
    function: &str,
    text: &str,
    arguments: &[Option<Vec<u8>>],
    hides_inner: bool,
    budget: &Budget,
) -> Result<Vec<u8>, PlanError> {
    let refused = |takes: &str| PlanError::Arguments {
        function: function.to_owned(),
        takes: takes.to_owned(),
    };
    let count = |at: usize| {
        let count = arguments.get(at).and_then(Option::as_deref).and_then(|it| it.try_into().ok());
        usize::try_from(count.map_or(0, i32::from_be_bytes))
            .map_err(|_| refused("only non-negative character counts"))
    };
    let (begin, end) = (count(1)?, count(2)?);
    let padding = match arguments.get(3).and_then(Option::as_deref).map(std::str::from_utf8) {
        None => PADDING,
        Some(padding) => {
            let mut chars = padding.unwrap_or_default().chars();
            match (chars.next(), chars.next()) {
                (Some(one), None) => one,
                _ => return Err(refused("a padding of one character")),
            }
        }
    };
    budget.check(text.len().saturating_mul(padding.len_utf8()))?;
    let behind = text.chars().count().saturating_sub(end);
    let mask = |(at, char)| {
        let is_inner = at >= begin && at < behind;
        if is_inner == hides_inner { padding } else { char }
    };
    Ok(text.chars().enumerate().map(mask).collect::<String>().into_bytes())
}

/// The hash of a value's bytes.
pub(super) fn hash(value: &[u8], algorithm: Option<&[u8]>) -> Result<Vec<u8>, PlanError> {
    let name = algorithm.map_or("SHA-256".into(), String::from_utf8_lossy);
    Ok(match name.to_ascii_uppercase().as_str() {
        "SHA-224" => Sha224::digest(value).to_vec(),
        "SHA-256" => Sha256::digest(value).to_vec(),
        "SHA-384" => Sha384::digest(value).to_vec(),
        "SHA-512" => Sha512::digest(value).to_vec(),
        _ => {
            let takes = "SHA-224, SHA-256, SHA-384 or SHA-512".to_owned();
            return Err(PlanError::Arguments { function: "mask_hash".to_owned(), takes });
        }
    })
}
