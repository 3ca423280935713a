//! The aggregate functions `count`, `min`, `max`, `sum` and `avg`.
//!
//! Nulls are ignored, and `sum` and `avg` also ignore the empty value. As in Cassandra, `count`,
//! `sum` and `avg` of no rows are zero, and `min` and `max` are null. A sum has the type of its
//! argument. On overflow the statement fails, whereas Cassandra's integers wrap around.

use types::key::encode_comparable;
use types::{BigInt, CqlType, Decimal, NUMBER_BYTES_MAX, Value, ValueError};

use super::error::PlanError;

/// An aggregate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Aggregate {
    /// The number of values.
    Count,
    /// The minimum.
    Min,
    /// The maximum.
    Max,
    /// The sum.
    Sum,
    /// The arithmetic mean.
    Avg,
}

/// The running state of an aggregate.
#[derive(Debug, Clone)]
pub(super) struct AggregateState {
    total: Aggregate,
    /// The function that error messages name.
    function: &'static str,
    kind: CqlType,
    count: i64,
    /// The minimum or maximum so far, as its order-preserving encoding and its value.
    best: Option<(Vec<u8>, Vec<u8>)>,
    sum: Sum,
}

/// A running sum, in a representation that suits the argument type.
#[derive(Debug, Clone)]
enum Sum {
    /// For integers of at most 64 bits. Overflow would take 2⁶⁴ values.
    Integers(i128),
    /// For floats, with the compensation term of Kahan summation. Both are multiplied by
    /// [`SCALE_DOWN`] once the sum for a mean would overflow.
    Floats { sum: f64, lost: f64, is_scaled: bool },
    /// For `varint` and `decimal`.
    Numbers(Decimal),
}

/// The maximum difference in scale between two summed decimals, which bounds the sum's length.
const ZEROS_MAX: u32 = 10_000;

/// 2⁻⁶⁴. Multiplying a large float by it is exact.
const SCALE_DOWN: f64 = 1.0 / 18_446_744_073_709_551_616.0;

impl Aggregate {
    /// Looks up an aggregate by name.
    pub(super) fn find(name: &str) -> Option<Self> {
        Some(match name {
            "count" => Self::Count,
            "min" => Self::Min,
            "max" => Self::Max,
            "sum" => Self::Sum,
            "avg" => Self::Avg,
            _ => return None,
        })
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Min => "min",
            Self::Max => "max",
            Self::Sum => "sum",
            Self::Avg => "avg",
        }
    }

    /// Returns the result type for an argument of type `of`.
    pub(super) fn kind(self, of: Option<&CqlType>) -> CqlType {
        match (self, of) {
            (Self::Count, _) | (_, None) => CqlType::Bigint,
            (_, Some(of)) => of.clone(),
        }
    }

    /// Returns the initial state for an argument of this type.
    pub(super) fn begin(self, kind: CqlType) -> AggregateState {
        let sum = match kind {
            CqlType::Float | CqlType::Double => {
                Sum::Floats { sum: 0.0, lost: 0.0, is_scaled: false }
            }
            CqlType::Varint | CqlType::Decimal => {
                Sum::Numbers(Decimal { unscaled: BigInt::default(), scale: 0 })
            }
            _ => Sum::Integers(0),
        };
        AggregateState { total: self, function: self.name(), kind, count: 0, best: None, sum }
    }
}

impl AggregateState {
    /// Sets the function that error messages name.
    pub(super) fn named(self, function: &'static str) -> Self {
        Self { function, ..self }
    }

    /// Adds one value.
    pub(super) fn add(&mut self, value: Option<&[u8]>) -> Result<(), PlanError> {
        let Some(value) = value else { return Ok(()) };
        if matches!(self.total, Aggregate::Sum | Aggregate::Avg) && self.kind.is_empty_value(value)
        {
            return Ok(());
        }
        self.count += 1;
        match self.total {
            Aggregate::Count => Ok(()),
            Aggregate::Min | Aggregate::Max => self.compare(value),
            Aggregate::Sum | Aggregate::Avg => self.sum(value),
        }
    }

    /// The size of the minimum, maximum or sum so far, in bytes.
    pub(super) fn bytes(&self) -> usize {
        match (&self.best, &self.sum) {
            (Some((_, value)), _) => value.len(),
            (None, Sum::Numbers(sum)) => usize::try_from(sum.unscaled.bits() / 8).unwrap_or(0),
            (None, _) => 0,
        }
    }

    /// Adds this many rows to a count.
    pub(super) fn add_rows(&mut self, rows: usize) {
        self.count = self.count.saturating_add(i64::try_from(rows).unwrap_or(i64::MAX));
    }

    /// Returns the partial state: the value count, and the minimum, maximum or sum.
    pub(super) fn state(&self) -> (i64, Option<Vec<u8>>) {
        let value = match self.total {
            Aggregate::Count => None,
            Aggregate::Min | Aggregate::Max => self.best.as_ref().map(|(_, value)| value.clone()),
            Aggregate::Sum | Aggregate::Avg => Some(self.sum.encode()),
        };
        (self.count, value)
    }

    /// Restores a partial [state](Self::state). Returns `None` if it does not match this aggregate.
    pub(super) fn resume(&mut self, count: i64, value: Option<&[u8]>) -> Option<()> {
        match (self.total, value) {
            (Aggregate::Count, _) | (Aggregate::Min | Aggregate::Max, None) => {}
            (Aggregate::Min | Aggregate::Max, Some(value)) => self.compare(value).ok()?,
            (Aggregate::Sum | Aggregate::Avg, value) => self.sum = self.sum.decode(value?)?,
        }
        self.count = count;
        Some(())
    }

    /// Returns the final value.
    pub(super) fn finish(self) -> Result<Option<Vec<u8>>, PlanError> {
        match self.total {
            Aggregate::Count => Ok(Some(self.count.to_be_bytes().to_vec())),
            Aggregate::Min | Aggregate::Max => Ok(self.best.map(|(_, value)| value)),
            Aggregate::Sum => self.encode(self.sum.clone()).map(Some),
            Aggregate::Avg => {
                let is_decimal = self.kind == CqlType::Decimal;
                self.encode(self.sum.clone().over(self.count.max(1), is_decimal)).map(Some)
            }
        }
    }

    fn compare(&mut self, value: &[u8]) -> Result<(), PlanError> {
        let mut sorts_as = Vec::with_capacity(value.len() + 3);
        encode_comparable(&self.kind, value, &mut sorts_as)
            .map_err(|source| self.refused(source))?;
        let is_better = match &self.best {
            None => true,
            Some((best, _)) if self.total == Aggregate::Min => sorts_as < *best,
            Some((best, _)) => sorts_as > *best,
        };
        if is_better {
            self.best = Some((sorts_as, value.to_vec()));
        }
        Ok(())
    }

    fn sum(&mut self, value: &[u8]) -> Result<(), PlanError> {
        let value = Value::decode(&self.kind, value).map_err(|source| self.refused(source))?;
        let added = self.sum.add(value, self.total);
        added.map_err(|source| self.refused(source))
    }

    #[expect(clippy::cast_possible_truncation, reason = "a sum of floats is a float")]
    fn encode(&self, sum: Sum) -> Result<Vec<u8>, PlanError> {
        let overflow = || PlanError::Overflow { function: self.function, kind: self.kind.clone() };
        let value = match (&self.kind, sum) {
            (CqlType::Float, Sum::Floats { sum, .. }) => Value::Float(sum as f32),
            (_, Sum::Floats { sum, .. }) => Value::Double(sum),
            (CqlType::Decimal, Sum::Numbers(sum)) => Value::Decimal(sum),
            (_, Sum::Numbers(sum)) => Value::Varint(sum.unscaled),
            (kind, Sum::Integers(sum)) => integer(kind, sum).ok_or_else(overflow)?,
        };
        value.encode(&self.kind).map_err(|source| self.refused(source))
    }

    fn refused(&self, source: ValueError) -> PlanError {
        PlanError::Value { name: format!("{}()", self.function), source }
    }
}

impl Sum {
    /// Encodes an integer sum in 16 bytes, a float sum and its compensation in 8 bytes each, and
    /// other sums as scale and digits. A scaled float sum has one more byte.
    fn encode(&self) -> Vec<u8> {
        match self {
            Self::Integers(sum) => sum.to_be_bytes().to_vec(),
            Self::Floats { sum, lost, is_scaled } => {
                let flag: &[u8] = if *is_scaled { &[1] } else { &[] };
                [&sum.to_be_bytes(), &lost.to_be_bytes(), flag].concat()
            }
            Self::Numbers(Decimal { unscaled, scale }) => {
                [&scale.to_be_bytes()[..], &unscaled.to_signed_bytes_be()].concat()
            }
        }
    }

    /// Decodes a sum with the same representation as `self`.
    fn decode(&self, bytes: &[u8]) -> Option<Self> {
        Some(match self {
            Self::Integers(_) => Self::Integers(i128::from_be_bytes(bytes.try_into().ok()?)),
            Self::Floats { .. } => {
                let (sum, rest) = bytes.split_first_chunk()?;
                let (lost, flag) = rest.split_first_chunk()?;
                let [sum, lost] = [*sum, *lost].map(f64::from_be_bytes);
                Self::Floats { sum, lost, is_scaled: !flag.is_empty() }
            }
            Self::Numbers(_) => {
                let (scale, digits) = bytes.split_first_chunk()?;
                let unscaled = BigInt::from_signed_bytes_be(digits);
                Self::Numbers(Decimal { unscaled, scale: i32::from_be_bytes(*scale) })
            }
        })
    }

    fn add(&mut self, value: Value, total: Aggregate) -> Result<(), ValueError> {
        match (&mut *self, value) {
            (Self::Integers(sum), Value::Tinyint(number)) => *sum += i128::from(number),
            (Self::Integers(sum), Value::Smallint(number)) => *sum += i128::from(number),
            (Self::Integers(sum), Value::Int(number)) => *sum += i128::from(number),
            (Self::Integers(sum), Value::Bigint(number)) => *sum += i128::from(number),
            (Self::Floats { .. }, Value::Float(number)) => self.add_float(number.into(), total),
            (Self::Floats { .. }, Value::Double(number)) => self.add_float(number, total),
            (Self::Numbers(sum), Value::Varint(number)) => sum.unscaled += number,
            (Self::Numbers(sum), Value::Decimal(number)) => add_decimal(sum, number)?,
            // The value was decoded with the aggregate's type, so no other pair occurs.
            _ => {}
        }
        Ok(())
    }

    fn add_float(&mut self, number: f64, total: Aggregate) {
        let Self::Floats { sum, lost, is_scaled } = self else { return };
        if total == Aggregate::Avg && !*is_scaled && (*sum + number).is_infinite() {
            (*sum, *lost, *is_scaled) = (*sum * SCALE_DOWN, *lost * SCALE_DOWN, true);
        }
        let number = if *is_scaled { number * SCALE_DOWN } else { number };
        let plain = *sum + number;
        // Compensation does not apply to infinities and NaN.
        if plain.is_finite() {
            let corrected = number - *lost;
            let next = *sum + corrected;
            *lost = (next - *sum) - corrected;
            *sum = next;
        } else {
            (*sum, *lost) = (plain, 0.0);
        }
    }

    /// Divides the sum by `count`.
    #[expect(clippy::cast_precision_loss, reason = "a mean of floats is approximate")]
    fn over(self, count: i64, is_decimal: bool) -> Self {
        match self {
            Self::Integers(sum) => Self::Integers(sum / i128::from(count)),
            Self::Floats { sum, is_scaled, .. } => {
                let sum = sum / count as f64 / if is_scaled { SCALE_DOWN } else { 1.0 };
                Self::Floats { sum, lost: 0.0, is_scaled: false }
            }
            Self::Numbers(Decimal { unscaled, scale }) => {
                let unscaled = rounded(&unscaled, count, is_decimal);
                Self::Numbers(Decimal { unscaled, scale })
            }
        }
    }
}

/// Converts a number to an integer type. Returns `None` if it does not fit.
pub(super) fn integer(kind: &CqlType, number: i128) -> Option<Value> {
    Some(match kind {
        CqlType::Tinyint => Value::Tinyint(number.try_into().ok()?),
        CqlType::Smallint => Value::Smallint(number.try_into().ok()?),
        CqlType::Int => Value::Int(number.try_into().ok()?),
        _ => Value::Bigint(number.try_into().ok()?),
    })
}

/// Adds a decimal. The sum takes the larger of the two scales.
fn add_decimal(sum: &mut Decimal, number: Decimal) -> Result<(), ValueError> {
    let zeros = sum.scale.abs_diff(number.scale);
    if zeros > ZEROS_MAX {
        let kind = CqlType::Decimal;
        return Err(ValueError::TooManyDigits { kind, max: NUMBER_BYTES_MAX });
    }
    let power = BigInt::from(10).pow(zeros);
    if sum.scale < number.scale {
        sum.unscaled = &sum.unscaled * power + number.unscaled;
        sum.scale = number.scale;
    } else {
        sum.unscaled += number.unscaled * power;
    }
    Ok(())
}

/// Divides a sum by `count`. Decimals are rounded half to even at their scale. Integers are
/// truncated.
fn rounded(sum: &BigInt, count: i64, is_decimal: bool) -> BigInt {
    let count = BigInt::from(count);
    let quotient = sum / &count;
    let rest = sum - &quotient * &count;
    if !is_decimal || rest == BigInt::default() {
        return quotient;
    }
    let zero = BigInt::default();
    let is_negative = *sum < zero;
    let twice = if is_negative { -rest } else { rest } * 2;
    let is_odd = &quotient % 2 != zero;
    let goes_on = twice > count || (twice == count && is_odd);
    match (goes_on, is_negative) {
        (false, _) => quotient,
        (true, false) => quotient + 1,
        (true, true) => quotient - 1,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn over(
        total: Aggregate,
        kind: &CqlType,
        values: &[Option<Value>],
    ) -> Result<String, PlanError> {
        let mut running = total.begin(kind.clone());
        for value in values {
            let bytes = value.as_ref().map(|value| value.encode(kind).unwrap());
            running.add(bytes.as_deref())?;
        }
        let shown = |bytes: Vec<u8>| {
            Value::decode(&total.kind(Some(kind)), &bytes).unwrap().plain().to_string()
        };
        Ok(running.finish()?.map_or("null".to_owned(), shown))
    }

    #[test]
    fn sum_reports_overflow_and_avg_does_not_overflow() {
        let two = [Some(Value::Int(i32::MAX)), Some(Value::Int(i32::MAX))];
        let overflow = PlanError::Overflow { function: "sum", kind: CqlType::Int };
        assert_eq!(over(Aggregate::Sum, &CqlType::Int, &two), Err(overflow));
        assert_eq!(over(Aggregate::Avg, &CqlType::Int, &two), Ok(i32::MAX.to_string()));
        let great = [Some(Value::Double(f64::INFINITY)), Some(Value::Double(1.0))];
        assert_eq!(over(Aggregate::Sum, &CqlType::Double, &great), Ok("Infinity".to_owned()));
    }

    #[test]
    fn numbers_of_any_size_keep_their_digits() {
        let decimals = ["1.5", "2.25", "-1e3"].map(|text| Value::parse(&CqlType::Decimal, text));
        let decimals = decimals.map(|value| Some(value.unwrap()));
        let of = |total, values: &[Option<Value>]| over(total, &CqlType::Decimal, values).unwrap();
        assert_eq!(of(Aggregate::Sum, &decimals), "-996.25");
        assert_eq!(of(Aggregate::Avg, &decimals), "-332.08");
        let halves =
            ["0.5", "0.2"].map(|text| Some(Value::parse(&CqlType::Decimal, text).unwrap()));
        assert_eq!(of(Aggregate::Avg, &halves), "0.4", "0.35 rounds half to even");
        let whole = ["1", "2", "3", "5"];
        let whole = whole.map(|text| Some(Value::parse(&CqlType::Decimal, text).unwrap()));
        assert_eq!(of(Aggregate::Avg, &whole), "3", "2.75 rounded to scale 0");
        let great = Value::parse(&CqlType::Varint, "100000000000000000000").unwrap();
        let varints = [Some(great), Some(Value::parse(&CqlType::Varint, "-1").unwrap())];
        let of = |total| over(total, &CqlType::Varint, &varints).unwrap();
        assert_eq!(of(Aggregate::Sum), "99999999999999999999");
        assert_eq!(of(Aggregate::Avg), "49999999999999999999");
        let far =
            ["1", "1e-2000000000"].map(|text| Some(Value::parse(&CqlType::Decimal, text).unwrap()));
        assert!(over(Aggregate::Sum, &CqlType::Decimal, &far).is_err(), "the sum is too long");
    }

    #[test]
    fn order_is_that_of_the_type() {
        let texts = ["b", "", "abc"].map(|text| Some(Value::Text(text.to_owned())));
        assert_eq!(over(Aggregate::Max, &CqlType::Text, &texts), Ok("b".to_owned()));
        assert_eq!(over(Aggregate::Min, &CqlType::Text, &texts), Ok(String::new()));
    }

    proptest! {
        #[test]
        fn integers_are_totalled_exactly(numbers in prop::collection::vec(any::<i32>(), 1..20)) {
            let values: Vec<_> = numbers.iter().map(|number| Some(Value::Int(*number))).collect();
            let wide: Vec<i64> = numbers.iter().map(|number| i64::from(*number)).collect();
            let sum: i64 = wide.iter().sum();
            let mean = sum / i64::try_from(wide.len()).unwrap();
            let of = |total| over(total, &CqlType::Int, &values);
            prop_assert_eq!(of(Aggregate::Avg), Ok(mean.to_string()));
            prop_assert_eq!(of(Aggregate::Min), Ok(numbers.iter().min().unwrap().to_string()));
            prop_assert_eq!(of(Aggregate::Max), Ok(numbers.iter().max().unwrap().to_string()));
            match i32::try_from(sum) {
                Ok(sum) => prop_assert_eq!(of(Aggregate::Sum), Ok(sum.to_string())),
                Err(_) => prop_assert!(of(Aggregate::Sum).is_err()),
            }
        }
    }
}
