//! The binary operators `+ - * / %` and negation.
//!
//! ```text
//! tinyint + int -> int       bigint + float -> double     varint + float -> decimal
//! timestamp + 1mo, date - 1d     'a' + 'b'
//! ```
//!
//! Result types follow Cassandra: the result is as wide as the wider operand, and is a
//! floating-point or decimal type if either operand is. Overflow is an error, whereas Cassandra's
//! integers wrap around.

use sql::Operator;
use types::{BigInt, CqlType, Decimal, Duration, NUMBER_BYTES_MAX, Value, ValueError};

use super::cast::Number;
use super::instant::{MS_PER_DAY, has_part_of_ms};
use crate::error::{ArithmeticError, PlanError};
use crate::total::integer;

/// The largest power of ten that is expanded into digits.
const ZEROS_MAX: i64 = 10_000;
/// The minimum precision and scale of a decimal quotient.
const QUOTIENT_DIGITS_MIN: i64 = 32;
/// The maximum scale of a decimal quotient.
const QUOTIENT_SCALE_MAX: i64 = 1_000;

/// Returns the result type, or `None` if the operator does not support these types.
pub(crate) fn result(operator: Operator, left: &CqlType, right: &CqlType) -> Option<CqlType> {
    let is_sum = matches!(operator, Operator::Add | Operator::Subtract);
    match (left.thawed(), right.thawed()) {
        (left, right) if left.is_number() && right.is_number() => Some(wider(left, right)),
        (kind @ (CqlType::Timestamp | CqlType::Date), CqlType::Duration) if is_sum => {
            Some(kind.clone())
        }
        (CqlType::Bigint, CqlType::Duration) if is_sum => Some(CqlType::Timestamp),
        (CqlType::Ascii, CqlType::Ascii) if operator == Operator::Add => Some(CqlType::Ascii),
        (CqlType::Text | CqlType::Ascii, CqlType::Text | CqlType::Ascii)
            if operator == Operator::Add =>
        {
            Some(CqlType::Text)
        }
        _ => None,
    }
}

/// Returns the common numeric type of two operands.
fn wider(left: &CqlType, right: &CqlType) -> CqlType {
    let width = |kind: &CqlType| match kind {
        CqlType::Tinyint => 1,
        CqlType::Smallint => 2,
        CqlType::Int | CqlType::Float => 4,
        CqlType::Bigint | CqlType::Double => 8,
        _ => u8::MAX,
    };
    let has_point =
        |kind: &CqlType| matches!(kind, CqlType::Float | CqlType::Double | CqlType::Decimal);
    match (width(left).max(width(right)), has_point(left) || has_point(right)) {
        (1, _) => CqlType::Tinyint,
        (2, _) => CqlType::Smallint,
        (4, false) => CqlType::Int,
        (4, true) => CqlType::Float,
        (8, false) => CqlType::Bigint,
        (8, true) => CqlType::Double,
        (_, false) => CqlType::Varint,
        (_, true) => CqlType::Decimal,
    }
}

/// Returns the default type of a constant or marker on the right of an operand of type `left`.
pub(crate) fn beside(left: &CqlType) -> CqlType {
    match left.thawed() {
        CqlType::Timestamp | CqlType::Date => CqlType::Duration,
        kind => kind.clone(),
    }
}

/// Evaluates a binary operator.
///
/// # Errors
/// Returns [`PlanError::Arithmetic`] if the operation fails.
pub(super) fn arithmetic(
    operator: Operator,
    kinds: [&CqlType; 2],
    gives: &CqlType,
    values: [&[u8]; 2],
) -> Result<Vec<u8>, PlanError> {
    let worth = || -> Result<Vec<u8>, ArithmeticError> {
        let left = Value::decode(kinds[0], values[0])?;
        let right = Value::decode(kinds[1], values[1])?;
        let value = match (left, right) {
            (Value::Text(left), Value::Text(right)) => Value::Text(left + &right),
            (Value::Timestamp(_) | Value::Bigint(_), Value::Duration(duration))
                if has_part_of_ms(duration) =>
            {
                return Err(ArithmeticError::PartOfMillisecond { duration });
            }
            (Value::Timestamp(ms) | Value::Bigint(ms), Value::Duration(by)) => {
                Value::Timestamp(moved(operator, ms, by, gives)?)
            }
            (Value::Date(day), Value::Duration(by)) if by.nanos() == 0 => {
                let ms = moved(operator, i64::from(day) * MS_PER_DAY, by, gives)?;
                let day = i32::try_from(ms.div_euclid(MS_PER_DAY));
                Value::Date(day.map_err(|_| out_of_range(gives))?)
            }
            (Value::Date(_), Value::Duration(duration)) => {
                return Err(ArithmeticError::PartOfDay { duration });
            }
            (left, right) => numbers(operator, gives, left, right)?,
        };
        Ok(value.encode(gives)?)
    };
    let arguments = || kinds.map(CqlType::clone).to_vec();
    worth().map_err(|source| PlanError::Arithmetic { operator, arguments: arguments(), source })
}

/// Negates a number.
pub(super) fn negated(kind: &CqlType, number: &[u8]) -> Result<Vec<u8>, PlanError> {
    let worth = || -> Result<Vec<u8>, ArithmeticError> {
        let zero = Value::decode(kind, number)?;
        let value = match zero {
            // Subtracting from zero instead would not produce -0.0.
            Value::Float(number) => Value::Float(-number),
            Value::Double(number) => Value::Double(-number),
            Value::Decimal(number) => {
                Value::Decimal(Decimal { unscaled: -number.unscaled, scale: number.scale })
            }
            Value::Varint(number) => Value::Varint(-number),
            number => {
                let number = -small(&number).ok_or_else(|| out_of_range(kind))?;
                integer(kind, number).ok_or_else(|| out_of_range(kind))?
            }
        };
        Ok(value.encode(kind)?)
    };
    let (operator, arguments) = (Operator::Subtract, || vec![kind.clone()]);
    worth().map_err(|source| PlanError::Arithmetic { operator, arguments: arguments(), source })
}

fn out_of_range(kind: &CqlType) -> ArithmeticError {
    ArithmeticError::OutOfRange { kind: kind.clone() }
}

fn moved(
    operator: Operator,
    ms: i64,
    by: Duration,
    kind: &CqlType,
) -> Result<i64, ArithmeticError> {
    let moved = if operator == Operator::Subtract { by.before(ms) } else { by.after(ms) };
    moved.ok_or_else(|| out_of_range(kind))
}

/// Widens a fixed-size integer to `i128`, which can hold the product of two.
fn small(value: &Value) -> Option<i128> {
    Some(match value {
        Value::Tinyint(number) => (*number).into(),
        Value::Smallint(number) => (*number).into(),
        Value::Int(number) => (*number).into(),
        Value::Bigint(number) => (*number).into(),
        _ => return None,
    })
}

#[expect(clippy::cast_possible_truncation, reason = "float operands give a float result")]
fn numbers(
    operator: Operator,
    gives: &CqlType,
    left: Value,
    right: Value,
) -> Result<Value, ArithmeticError> {
    if let CqlType::Decimal = gives {
        return decimals(operator, decimal(left)?, decimal(right)?).map(Value::Decimal);
    }
    let mismatch = || ValueError::Mismatch { kind: gives.clone(), value: "a value" };
    let number = |value| Number::of(value).ok_or_else(mismatch);
    match gives {
        CqlType::Varint => {
            let (left, right) = (number(left)?.integer(gives)?, number(right)?.integer(gives)?);
            wholes(operator, &left, &right).map(Value::Varint)
        }
        CqlType::Double => {
            Ok(Value::Double(floats(operator, number(left)?.float(), number(right)?.float())))
        }
        CqlType::Float => {
            let (left, right) = (number(left)?.float() as f32, number(right)?.float() as f32);
            Ok(Value::Float(floats(operator, left, right)))
        }
        _ => {
            let (left, right) = small(&left).zip(small(&right)).ok_or_else(mismatch)?;
            let result = match operator {
                Operator::Add => left + right,
                Operator::Subtract => left - right,
                Operator::Multiply => left * right,
                Operator::Divide => {
                    left.checked_div(right).ok_or(ArithmeticError::DivisionByZero)?
                }
                Operator::Remainder => {
                    left.checked_rem(right).ok_or(ArithmeticError::DivisionByZero)?
                }
            };
            integer(gives, result).ok_or_else(|| out_of_range(gives))
        }
    }
}

fn floats<F>(operator: Operator, left: F, right: F) -> F
where
    F: std::ops::Add<Output = F>
        + std::ops::Sub<Output = F>
        + std::ops::Mul<Output = F>
        + std::ops::Div<Output = F>
        + std::ops::Rem<Output = F>,
{
    match operator {
        Operator::Add => left + right,
        Operator::Subtract => left - right,
        Operator::Multiply => left * right,
        Operator::Divide => left / right,
        Operator::Remainder => left % right,
    }
}

fn wholes(operator: Operator, left: &BigInt, right: &BigInt) -> Result<BigInt, ArithmeticError> {
    let is_division = matches!(operator, Operator::Divide | Operator::Remainder);
    if is_division && *right == BigInt::default() {
        return Err(ArithmeticError::DivisionByZero);
    }
    Ok(match operator {
        Operator::Add => left + right,
        Operator::Subtract => left - right,
        Operator::Multiply => left * right,
        Operator::Divide => left / right,
        Operator::Remainder => left % right,
    })
}

/// Converts a number to a decimal. As in Cassandra, a fixed-size integer gets the scale with which
/// Java prints it as a double: `3.0`, but `3.0E9` from 10⁷ up.
fn decimal(value: Value) -> Result<Decimal, ArithmeticError> {
    let kind = CqlType::Decimal;
    if let Some(number) = small(&value) {
        let (mut unscaled, mut scale) = (number * 10, 1);
        while number.abs() >= 10_000_000 && unscaled % 10 == 0 && unscaled.abs() >= 100 {
            (unscaled, scale) = (unscaled / 10, scale - 1);
        }
        return Ok(Decimal { unscaled: BigInt::from(unscaled), scale });
    }
    let mismatch = || ValueError::Mismatch { kind: kind.clone(), value: "a value" };
    Ok(Number::of(value).ok_or_else(mismatch)?.decimal(&kind)?)
}

fn decimals(operator: Operator, left: Decimal, right: Decimal) -> Result<Decimal, ArithmeticError> {
    match operator {
        Operator::Multiply => {
            let scale = left.scale.checked_add(right.scale);
            let scale = scale.ok_or_else(|| out_of_range(&CqlType::Decimal))?;
            Ok(Decimal { unscaled: left.unscaled * right.unscaled, scale })
        }
        Operator::Divide => quotient(&left, &right),
        Operator::Add | Operator::Subtract | Operator::Remainder => {
            let scale = left.scale.max(right.scale);
            let aligned = |number: Decimal| {
                let zeros = i64::from(scale) - i64::from(number.scale);
                Ok::<_, ArithmeticError>(number.unscaled * power_of_ten(zeros)?)
            };
            let surplus = i64::from(scale) - i64::from(left.scale);
            let (left, right) = (aligned(left)?, aligned(right)?);
            let unscaled = wholes(operator, &left, &right)?;
            let zeros = match operator {
                Operator::Remainder if surplus > 0 => trailing_zeros(&(left / right), surplus),
                _ => 0,
            };
            let scale = i32::try_from(i64::from(scale) - zeros);
            let scale = scale.map_err(|_| out_of_range(&CqlType::Decimal))?;
            Ok(Decimal { unscaled: unscaled / power_of_ten(zeros)?, scale })
        }
    }
}

/// Counts the zeros at the end of a quotient, up to `max`. Java drops as many from the remainder.
fn trailing_zeros(quotient: &BigInt, max: i64) -> i64 {
    match quotient.magnitude().to_string().as_str() {
        "0" => max,
        digits => {
            let zeros = digits.len() - digits.trim_end_matches('0').len();
            i64::try_from(zeros).map_or(max, |zeros| zeros.min(max))
        }
    }
}

/// Divides two decimals, rounds half up and strips trailing zeros.
fn quotient(left: &Decimal, right: &Decimal) -> Result<Decimal, ArithmeticError> {
    if right.unscaled == BigInt::default() {
        return Err(ArithmeticError::DivisionByZero);
    }
    let (scales, digits) = ((i64::from(left.scale), i64::from(right.scale)), |number: &Decimal| {
        i64::try_from(number.unscaled.magnitude().to_string().len()).unwrap_or(i64::MAX)
    });
    // The number of integer digits in the quotient, give or take one.
    let in_front = (digits(left) - scales.0) - (digits(right) - scales.1);
    let scale = (QUOTIENT_DIGITS_MIN - in_front)
        .max(scales.0)
        .max(scales.1)
        .clamp(QUOTIENT_DIGITS_MIN, QUOTIENT_SCALE_MAX);
    let zeros = scale - scales.0 + scales.1;
    let (mut dividend, mut divisor) = (left.unscaled.clone(), right.unscaled.clone());
    if zeros < 0 {
        divisor *= power_of_ten(-zeros)?;
    } else {
        dividend *= power_of_ten(zeros)?;
    }
    let unscaled = rounded(&dividend, &divisor);
    without_zeros(unscaled, scale).ok_or_else(|| out_of_range(&CqlType::Decimal))
}

/// Divides and rounds to the nearest integer, with ties away from zero.
pub(super) fn rounded(dividend: &BigInt, divisor: &BigInt) -> BigInt {
    let (quotient, rest) = (dividend / divisor, dividend % divisor);
    if (rest * 2_u8).magnitude() < divisor.magnitude() {
        return quotient;
    }
    let zero = BigInt::default();
    if (*dividend < zero) == (*divisor < zero) { quotient + 1 } else { quotient - 1 }
}

/// Builds a decimal without trailing zeros. Returns `None` if the scale overflows.
pub(super) fn without_zeros(unscaled: BigInt, scale: i64) -> Option<Decimal> {
    let digits = unscaled.magnitude().to_string();
    if digits == "0" {
        return Some(Decimal { unscaled, scale: 0 });
    }
    let zeros = digits.len() - digits.trim_end_matches('0').len();
    let power = BigInt::from(10).pow(u32::try_from(zeros).ok()?);
    let scale = scale.checked_sub(i64::try_from(zeros).ok()?)?;
    Some(Decimal { unscaled: unscaled / power, scale: scale.try_into().ok()? })
}

pub(super) fn power_of_ten(zeros: i64) -> Result<BigInt, ArithmeticError> {
    let kind = CqlType::Decimal;
    let too_many = ValueError::TooManyDigits { kind, max: NUMBER_BYTES_MAX };
    match u32::try_from(zeros) {
        Ok(exponent) if zeros <= ZEROS_MAX => Ok(BigInt::from(10).pow(exponent)),
        _ => Err(too_many.into()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OPERATORS: [Operator; 5] = [
        Operator::Add,
        Operator::Subtract,
        Operator::Multiply,
        Operator::Divide,
        Operator::Remainder,
    ];

    proptest! {
        #[test]
        fn nothing_panics(
            at in 0..OPERATORS.len(), left: i64, right: i64, scales: (i32, i32), near: bool,
        ) {
            let operator = OPERATORS[at];
            let kinds = [CqlType::Bigint, CqlType::Double, CqlType::Varint, CqlType::Decimal];
            let scale = |scale: i32| if near { scale % 50 } else { scale };
            let number = |kind: &CqlType, number: i64, of: i32| match kind {
                CqlType::Bigint => Value::Bigint(number),
                CqlType::Double => Value::Double(f64::from_bits(number.cast_unsigned())),
                CqlType::Varint => Value::Varint(number.into()),
                _ => Value::Decimal(Decimal { unscaled: number.into(), scale: scale(of) }),
            };
            for one in &kinds {
                for other in &kinds {
                    let gives = result(operator, one, other).unwrap();
                    let left = number(one, left, scales.0).encode(one).unwrap();
                    let right = number(other, right, scales.1).encode(other).unwrap();
                    let value = arithmetic(operator, [one, other], &gives, [&left, &right]);
                    if let Ok(value) = value {
                        prop_assert!(Value::decode(&gives, &value).is_ok());
                    }
                }
            }
        }
    }
}
