//! `CAST(a AS type)`: conversions between numeric types, between time types, and to text.
//!
//! Casting a fractional number to an integer truncates it, as in Cassandra. A number that does not
//! fit the integer type is an error, where Cassandra wraps around or saturates.

use types::{BigInt, CqlType, Decimal, NUMBER_BYTES_MAX, Value, ValueError};

use super::instant::{day_of_ms, instant_ms};
use super::text::text;
use crate::error::PlanError;

/// The largest power of ten that is expanded into digits.
const ZEROS_MAX: u32 = 10_000;

/// A number of any type.
pub(super) enum Number {
    Integer(BigInt),
    Decimal(Decimal),
    Float(f64),
}

/// Whether values of one type can be cast to another.
pub(crate) fn is_castable(from: &CqlType, to: &CqlType) -> bool {
    let is_text = |kind: &CqlType| matches!(kind, CqlType::Text | CqlType::Ascii);
    let has_text = |kind: &CqlType| {
        kind.is_number()
            || matches!(
                kind,
                CqlType::Ascii
                    | CqlType::Boolean
                    | CqlType::Date
                    | CqlType::Inet
                    | CqlType::Time
                    | CqlType::Timestamp
                    | CqlType::Timeuuid
                    | CqlType::Uuid
            )
    };
    match to {
        _ if from == to => true,
        to if is_text(to) => has_text(from),
        CqlType::Timestamp => matches!(from, CqlType::Timeuuid | CqlType::Date),
        CqlType::Date => matches!(from, CqlType::Timeuuid | CqlType::Timestamp | CqlType::Bigint),
        CqlType::Bigint | CqlType::Varint if *from == CqlType::Timestamp => true,
        to => from.is_number() && to.is_number(),
    }
}

/// Casts a value. The caller must have checked [`is_castable`].
pub(crate) fn cast(from: &CqlType, to: &CqlType, value: &[u8]) -> Result<Vec<u8>, PlanError> {
    if from == to || to.is_counter() {
        return Ok(value.to_vec());
    }
    let refused = |source| PlanError::Value { name: format!("CAST(… AS {to})"), source };
    let decoded = Value::decode(from, value).map_err(refused)?;
    let cast = match to {
        CqlType::Text | CqlType::Ascii => Value::Text(text(&decoded)),
        CqlType::Timestamp => Value::Timestamp(instant_ms(from, value)),
        CqlType::Date => Value::Date(day_of_ms(instant_ms(from, value))),
        // A float is converted with its shortest digits, not with those of the nearest double.
        CqlType::Decimal if *from == CqlType::Float => {
            Value::parse(to, &text(&decoded)).map_err(|_| refused(no_number(to)))?
        }
        to => {
            let value = "a non-numeric value";
            let mismatch = || refused(ValueError::Mismatch { kind: to.clone(), value });
            Number::of(decoded).ok_or_else(mismatch)?.value(to).map_err(refused)?
        }
    };
    cast.encode(to).map_err(refused)
}

impl Number {
    pub(super) fn of(value: Value) -> Option<Self> {
        Some(match value {
            Value::Tinyint(number) => Self::Integer(number.into()),
            Value::Smallint(number) => Self::Integer(number.into()),
            Value::Int(number) => Self::Integer(number.into()),
            Value::Bigint(number) | Value::Timestamp(number) => Self::Integer(number.into()),
            Value::Varint(number) => Self::Integer(number),
            Value::Decimal(number) => Self::Decimal(number),
            Value::Float(number) => Self::Float(number.into()),
            Value::Double(number) => Self::Float(number),
            _ => return None,
        })
    }

    #[expect(clippy::cast_possible_truncation, reason = "a cast to float rounds")]
    fn value(self, to: &CqlType) -> Result<Value, ValueError> {
        Ok(match to {
            CqlType::Tinyint => Value::Tinyint(self.narrow(to)?),
            CqlType::Smallint => Value::Smallint(self.narrow(to)?),
            CqlType::Int => Value::Int(self.narrow(to)?),
            CqlType::Bigint => Value::Bigint(self.narrow(to)?),
            CqlType::Varint => Value::Varint(self.integer(to)?),
            CqlType::Decimal => Value::Decimal(self.decimal(to)?),
            CqlType::Float => Value::Float(self.float() as f32),
            _ => Value::Double(self.float()),
        })
    }

    /// Returns the integer part, if it fits the type `to`.
    fn narrow<T: TryFrom<BigInt>>(self, to: &CqlType) -> Result<T, ValueError> {
        self.integer(to)?.try_into().map_err(|_| ValueError::OutOfRange { kind: to.clone() })
    }

    /// The integer part.
    pub(super) fn integer(self, to: &CqlType) -> Result<BigInt, ValueError> {
        match self {
            Self::Integer(number) => Ok(number),
            Self::Decimal(number) => truncated(number, to),
            Self::Float(number) => {
                let digits = format!("{:.0}", number.trunc());
                digits.parse().map_err(|_| no_number(to))
            }
        }
    }

    pub(super) fn decimal(self, to: &CqlType) -> Result<Decimal, ValueError> {
        match self {
            Self::Integer(unscaled) => Ok(Decimal { unscaled, scale: 0 }),
            Self::Decimal(number) => Ok(number),
            Self::Float(number) => {
                match Value::parse(&CqlType::Decimal, &text(&Value::Double(number))) {
                    Ok(Value::Decimal(number)) => Ok(number),
                    _ => Err(no_number(to)),
                }
            }
        }
    }

    /// Returns the nearest `f64`. Parsing the decimal digits gives correct rounding.
    pub(super) fn float(self) -> f64 {
        match self {
            Self::Integer(number) => number.to_string().parse().unwrap_or(f64::NAN),
            Self::Decimal(Decimal { unscaled, scale }) => {
                let exponent = i64::from(scale).wrapping_neg();
                format!("{unscaled}e{exponent}").parse().unwrap_or(f64::NAN)
            }
            Self::Float(number) => number,
        }
    }
}

/// Returns the integer part of a decimal.
fn truncated(number: Decimal, to: &CqlType) -> Result<BigInt, ValueError> {
    let Decimal { unscaled, scale } = number;
    let zeros = scale.unsigned_abs();
    // The scale exceeds the number of digits, so the integer part is zero.
    if scale > 0 && u64::from(zeros) > unscaled.bits() {
        return Ok(BigInt::default());
    }
    if scale < 0 && zeros > ZEROS_MAX {
        return Err(ValueError::TooManyDigits { kind: to.clone(), max: NUMBER_BYTES_MAX });
    }
    let power = BigInt::from(10).pow(zeros);
    Ok(if scale > 0 { unscaled / power } else { unscaled * power })
}

/// Builds the error for infinity or NaN, which only floating-point types can hold.
fn no_number(to: &CqlType) -> ValueError {
    ValueError::Mismatch { kind: to.clone(), value: "infinity or NaN" }
}
