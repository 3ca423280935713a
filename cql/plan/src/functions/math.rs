//! The math functions `abs`, `exp`, `log`, `log10` and `round`.
//!
//! Each returns the type of its argument. A result that does not fit an integer type is an error.

use sql::FunctionId;
use types::{BigInt, CqlType, Decimal, Value, ValueError};

use super::cast::cast;
use super::precise::{exp, ln, log10};
use crate::error::{ArithmeticError, PlanError};

/// A function of one number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Math {
    Abs,
    Exp,
    Log,
    Log10,
    Round,
}

impl Math {
    pub(super) fn of_id(id: FunctionId) -> Option<Self> {
        Some(match id {
            FunctionId::Abs => Self::Abs,
            FunctionId::Exp => Self::Exp,
            FunctionId::Log => Self::Log,
            FunctionId::Log10 => Self::Log10,
            FunctionId::Round => Self::Round,
            _ => return None,
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Abs => "abs",
            Self::Exp => "exp",
            Self::Log => "log",
            Self::Log10 => "log10",
            Self::Round => "round",
        }
    }

    fn invalid(self, source: ValueError) -> PlanError {
        PlanError::Value { name: format!("{}()", self.name()), source }
    }

    pub(super) fn of(self, kind: &CqlType, number: &[u8]) -> Result<Vec<u8>, PlanError> {
        let refused = |source| self.invalid(source);
        let overflow = || PlanError::Overflow { function: self.name(), kind: kind.clone() };
        let value = match (self, Value::decode(kind, number).map_err(refused)?) {
            (Self::Exp | Self::Log | Self::Log10, Value::Varint(unscaled)) => {
                let result = self.precise(&Decimal { unscaled, scale: 0 }, kind)?;
                let result = Value::Decimal(result).encode(&CqlType::Decimal).map_err(refused)?;
                return cast(&CqlType::Decimal, kind, &result).map_err(|_| overflow());
            }
            (Self::Exp | Self::Log | Self::Log10, Value::Decimal(number)) => {
                Value::Decimal(self.precise(&number, kind)?)
            }
            (Self::Abs, Value::Tinyint(number)) => {
                Value::Tinyint(number.checked_abs().ok_or_else(overflow)?)
            }
            (Self::Abs, Value::Smallint(number)) => {
                Value::Smallint(number.checked_abs().ok_or_else(overflow)?)
            }
            (Self::Abs, Value::Int(number)) => {
                Value::Int(number.checked_abs().ok_or_else(overflow)?)
            }
            (Self::Abs, Value::Bigint(number)) => {
                Value::Bigint(number.checked_abs().ok_or_else(overflow)?)
            }
            (Self::Abs, Value::Varint(number)) => Value::Varint(absolute(number)),
            (Self::Abs, Value::Decimal(Decimal { unscaled, scale })) => {
                Value::Decimal(Decimal { unscaled: absolute(unscaled), scale })
            }
            (Self::Round, Value::Decimal(number)) => Value::Decimal(rounded(number)),
            (Self::Round, Value::Float(_) | Value::Double(_))
            | (Self::Abs | Self::Exp | Self::Log | Self::Log10, _) => {
                let double = cast(kind, &CqlType::Double, number)?;
                let double = double.first_chunk().copied().map_or(f64::NAN, f64::from_be_bytes);
                let result = match self {
                    Self::Abs => double.abs(),
                    Self::Exp => double.exp(),
                    Self::Log => double.ln(),
                    Self::Log10 => double.log10(),
                    // Java rounds ties toward positive infinity. Adding 0.5 first would change
                    // large numbers.
                    Self::Round => {
                        let below = double.floor();
                        // Adding 0.0 turns -0.0 into 0.0.
                        below + if double - below >= 0.5 { 1.0 } else { 0.0 }
                    }
                };
                return cast(&CqlType::Double, kind, &result.to_be_bytes()).map_err(|_| overflow());
            }
            (Self::Round, whole) => whole,
        };
        value.encode(kind).map_err(refused)
    }

    /// Computes the exponential or a logarithm of an arbitrary-precision number.
    fn precise(self, number: &Decimal, kind: &CqlType) -> Result<Decimal, PlanError> {
        if self != Self::Exp && number.unscaled <= BigInt::default() {
            let (function, takes) = (self.name().to_owned(), format!("one {kind} above zero"));
            return Err(PlanError::Arguments { function, takes });
        }
        let result = match self {
            Self::Log => ln(number),
            Self::Log10 => log10(number),
            _ => exp(number),
        };
        result.map_err(|error| match error {
            ArithmeticError::Value(source) => self.invalid(source),
            _ => PlanError::Overflow { function: self.name(), kind: kind.clone() },
        })
    }
}

fn absolute(number: BigInt) -> BigInt {
    if number < BigInt::default() { -number } else { number }
}

/// Rounds to the nearest integer, with ties away from zero.
fn rounded(number: Decimal) -> Decimal {
    let Decimal { unscaled, scale } = number;
    let digits = scale.unsigned_abs();
    if scale <= 0 {
        return Decimal { unscaled, scale };
    }
    if u64::from(digits) > unscaled.bits() {
        return Decimal { unscaled: BigInt::default(), scale: 0 };
    }
    let power = BigInt::from(10).pow(digits);
    let half = &power / 2;
    let away = if unscaled < BigInt::default() { unscaled - half } else { unscaled + half };
    Decimal { unscaled: away / power, scale: 0 }
}
