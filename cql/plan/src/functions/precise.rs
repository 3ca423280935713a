//! Exponentials and logarithms of decimals, with the same precision as Cassandra.
//!
//! The computation uses fixed-point integers with [`PLACES`] fractional digits.
//!
//! ```text
//! exp(x) = 10^k · e^r      where x = k · ln 10 + r
//! ln(m · 10^k) = ln m + k · ln 10
//! ```

use types::{BigInt, CqlType, Decimal, ValueError};

use super::arithmetic::{power_of_ten, rounded, without_zeros};
use crate::error::ArithmeticError;

/// The number of significant digits in a result.
const DIGITS: i64 = 32;
/// The number of fractional digits in intermediate values.
const PLACES: i64 = 80;
/// The natural logarithm of 10, to [`PLACES`] digits.
const LN_10: &str =
    "230258509299404568401799145468436420760110148862877297603332790096757260967735248";
/// How many times the argument is halved, so that the Taylor series needs fewer terms.
const HALVINGS: u32 = 8;

/// e to the power of a number.
pub(super) fn exp(number: &Decimal) -> Result<Decimal, ArithmeticError> {
    if number.unscaled == BigInt::default() {
        return Ok(Decimal { unscaled: BigInt::from(1), scale: 0 });
    }
    let (x, ln_10) = (fixed(number)?, ln_10());
    let tens = rounded(&x, &ln_10);
    let power = exp_fixed(&(x - &tens * &ln_10))?;
    let tens: i64 = tens.try_into().map_err(|_| out_of_range())?;
    significant(power, PLACES - tens)
}

/// The natural logarithm of a positive number.
pub(super) fn ln(number: &Decimal) -> Result<Decimal, ArithmeticError> {
    let one = power_of_ten(i64::from(number.scale).max(0))?;
    let behind_one = Decimal {
        unscaled: &number.unscaled * power_of_ten((-i64::from(number.scale)).max(0))? - &one,
        scale: number.scale.max(0),
    };
    // This close to 1, ln(x) equals x - 1 within the result's precision.
    if fixed(&behind_one)?.magnitude() < power_of_ten(PLACES / 2)?.magnitude() {
        return significant(behind_one.unscaled, behind_one.scale.into()).and_then(shortest);
    }
    significant(ln_fixed(number)?, PLACES)
}

/// The base-10 logarithm of a positive number.
pub(super) fn log10(number: &Decimal) -> Result<Decimal, ArithmeticError> {
    let Decimal { unscaled, scale } = shortest(number.clone())?;
    if unscaled == BigInt::from(1) {
        return shortest(Decimal { unscaled: -BigInt::from(scale), scale: 0 });
    }
    let quotient = rounded(&(ln_fixed(number)? * power_of_ten(PLACES)?), &ln_10());
    significant(quotient, PLACES)
}

/// Strips the trailing zeros of an exact result.
fn shortest(number: Decimal) -> Result<Decimal, ArithmeticError> {
    without_zeros(number.unscaled, number.scale.into()).ok_or_else(out_of_range)
}

fn out_of_range() -> ArithmeticError {
    ArithmeticError::OutOfRange { kind: CqlType::Decimal }
}

fn ln_10() -> BigInt {
    LN_10.parse().expect("LN_10 is a valid integer")
}

/// Converts a decimal to fixed point with [`PLACES`] fractional digits.
fn fixed(number: &Decimal) -> Result<BigInt, ArithmeticError> {
    let zeros = PLACES - i64::from(number.scale);
    if zeros >= 0 {
        return Ok(&number.unscaled * power_of_ten(zeros)?);
    }
    // More digits are cut off than the number has, so the result is zero.
    if zeros.unsigned_abs() > number.unscaled.bits() {
        return Ok(BigInt::default());
    }
    Ok(rounded(&number.unscaled, &power_of_ten(-zeros)?))
}

/// The exponential of a small fixed-point number, by Taylor series.
fn exp_fixed(x: &BigInt) -> Result<BigInt, ArithmeticError> {
    let one = power_of_ten(PLACES)?;
    let x = x / (1_u32 << HALVINGS);
    let (mut sum, mut term, mut place) = (one.clone(), one.clone(), 0_u32);
    while term != BigInt::default() {
        place += 1;
        term = term * &x / &one / place;
        sum += &term;
    }
    for _ in 0..HALVINGS {
        sum = &sum * &sum / &one;
    }
    Ok(sum)
}

/// The natural logarithm by Halley's method, which triples the number of correct digits per step.
fn ln_fixed(number: &Decimal) -> Result<BigInt, ArithmeticError> {
    const STEPS: usize = 4;
    let digits = number.unscaled.magnitude().to_string();
    let count =
        i64::try_from(digits.len()).map_err(|_| ValueError::TooLarge { kind: CqlType::Decimal })?;
    // Between 0.1 and 1.
    let scale = i32::try_from(count).map_err(|_| out_of_range())?;
    let mantissa = fixed(&Decimal { unscaled: number.unscaled.clone(), scale })?;
    let near: f64 = format!("0.{}", &digits[..digits.len().min(17)]).parse().unwrap_or(1.0);
    let guess = format!("{:.15}", near.ln()).replace('.', "").parse::<BigInt>();
    let mut ln = guess.unwrap_or_default() * power_of_ten(PLACES - 15)?;
    for _ in 0..STEPS {
        let power = exp_fixed(&ln)?;
        ln += (&mantissa - &power) * 2 * power_of_ten(PLACES)? / (&mantissa + &power);
    }
    Ok(ln + (count - i64::from(number.scale)) * ln_10())
}

/// Rounds to at most [`DIGITS`] significant digits.
fn significant(unscaled: BigInt, scale: i64) -> Result<Decimal, ArithmeticError> {
    let count = i64::try_from(unscaled.magnitude().to_string().len()).unwrap_or(i64::MAX);
    let surplus = count - DIGITS;
    let (unscaled, scale) = if surplus > 0 {
        (rounded(&unscaled, &power_of_ten(surplus)?), scale - surplus)
    } else {
        (unscaled, scale)
    };
    Ok(Decimal { unscaled, scale: scale.try_into().map_err(|_| out_of_range())? })
}

#[cfg(test)]
mod tests {
    use types::Value;

    use super::*;

    fn decimal(text: &str) -> Decimal {
        match Value::parse(&CqlType::Decimal, text) {
            Ok(Value::Decimal(number)) => number,
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn digits_are_right_to_the_last() {
        for (number, power) in [
            ("10", "22026.465794806716516957900645284"),
            ("0", "1"),
            ("1", "2.7182818284590452353602874713527"),
            ("-1", "0.36787944117144232159552377016146"),
            ("1e-40", "1.0000000000000000000000000000000"),
        ] {
            assert_eq!(exp(&decimal(number)).unwrap().to_string(), power);
        }
        for (number, wanted) in [
            ("10", "2.3025850929940456840179914546844"),
            ("1", "0"),
            ("2", "0.69314718055994530941723212145818"),
            ("0.5", "-0.69314718055994530941723212145818"),
            ("1.00000000000000000000000000000000000000000000000001", "1E-50"),
        ] {
            assert_eq!(ln(&decimal(number)).unwrap().to_string(), wanted);
        }
        assert_eq!(log10(&decimal("1000")).unwrap().to_string(), "3");
        assert_eq!(log10(&decimal("0.001")).unwrap().to_string(), "-3");
        assert!(exp(&decimal("1e300")).is_err());
        assert!(ln(&decimal("1e-2000000000")).is_err());
    }
}
