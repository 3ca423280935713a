//! Parses numbers: `+5`, `5.0` as an integer, `1,5`, `1.234,50`, `1 234`.

use types::{CqlType, LiteralError, Value};

use super::{FieldError, Reader, excerpt, is_digits};
use crate::copy::spelling::{Clue, Convention};

/// The characters besides the point that separate digits.
const SEPARATORS: [char; 6] = [',', ' ', '\u{a0}', '\u{202f}', '\'', '’'];

/// Parses a whole field, which may have a decimal comma and thousands separators.
pub(super) fn read(kind: &CqlType, text: &str, reader: Reader<'_>) -> Result<Value, FieldError> {
    if reader.spelling.has_separators() {
        let point = reader.spelling.decimal.unwrap_or('.');
        let number = normalized(text, point, reader.spelling.thousands);
        return plain(kind, &number.ok_or_else(|| FieldError::Number { text: excerpt(text) })?);
    }
    let convention = match reader.convention {
        Some(convention) => convention,
        None if is_bare(text) && (reader.is_point_decimal() || !may_be_grouped(text)) => {
            return plain(kind, text);
        }
        None => match clue(kind, text, reader.is_point_decimal()) {
            Some(Clue::Proves(convention) | Clue::Suggests(convention)) => convention,
            Some(Clue::Open) => {
                let options = "DECIMALSEP and THOUSANDSSEP";
                return Err(FieldError::TwoReadings { text: excerpt(text), options });
            }
            None => Convention::DecimalPoint,
        },
    };
    match reading(text, convention).map(|number| plain(kind, &number)) {
        None | Some(Err(FieldError::Literal(LiteralError::Malformed { .. }))) => {
            Err(super::malformed(kind, text))
        }
        Some(value) => value,
    }
}

/// Parses a number that has a decimal point, if any, and no thousands separators.
pub(super) fn plain(kind: &CqlType, text: &str) -> Result<Value, FieldError> {
    let error = match Value::parse(kind, text) {
        Err(error @ LiteralError::Malformed { .. }) => error,
        parsed => return Ok(parsed?),
    };
    let number = text.strip_prefix('+').filter(|rest| !rest.starts_with('-')).unwrap_or(text);
    let number = match whole_part(number).filter(|_| is_integer(kind)) {
        Some(whole) if is_exact(whole) => whole,
        Some(_) => return Err(FieldError::Rounded { text: excerpt(text) }),
        None if number.eq_ignore_ascii_case("inf") => "Infinity",
        None if number.eq_ignore_ascii_case("-inf") => "-Infinity",
        None => number,
    };
    match Value::parse(kind, number) {
        Err(LiteralError::Malformed { .. }) => Err(error.into()),
        parsed => Ok(parsed?),
    }
}

/// Returns what a number says about the decimal separator of its column.
pub(super) fn clue(kind: &CqlType, text: &str, is_point_decimal: bool) -> Option<Clue> {
    use Convention::{DecimalComma, DecimalPoint};
    let is_number = |number: &String| plain(&CqlType::Double, number).is_ok();
    if !text.contains(['.', ',']) {
        return None;
    }
    if is_bare(text) && !may_be_grouped(text) {
        return text.parse::<f64>().is_ok().then_some(Clue::Proves(DecimalPoint));
    }
    let with_point = reading(text, DecimalPoint).filter(is_number);
    let with_comma = reading(text, DecimalComma).filter(is_number);
    let fits = |number: &str| plain(kind, number).is_ok();
    Some(match (with_point, with_comma) {
        (None, None) => return None,
        (Some(_), None) => Clue::Proves(DecimalPoint),
        (None, Some(_)) => Clue::Proves(DecimalComma),
        _ if is_point_decimal && text.contains('.') => Clue::Suggests(DecimalPoint),
        (Some(point), Some(comma)) => match (fits(&point), fits(&comma)) {
            (true, true) => Clue::Open,
            (true, false) => Clue::Suggests(DecimalPoint),
            (false, true) => Clue::Suggests(DecimalComma),
            (false, false) => return None,
        },
    })
}

/// Whether a text has no separator other than points.
fn is_bare(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'+'))
}

/// Whether a text ends like `1.234`.
fn may_be_grouped(text: &str) -> bool {
    matches!(text.as_bytes(), [.., b'.', _, _, _])
}

/// Normalizes a number in a convention. Its first separator is taken for that of thousands.
fn reading(text: &str, convention: Convention) -> Option<String> {
    let point = if convention == Convention::DecimalComma { ',' } else { '.' };
    let is_separator = |char: &char| *char == '.' || SEPARATORS.contains(char);
    let thousands = text.chars().find(is_separator).filter(|it| *it != point);
    let has_leading_zero = text.trim_start_matches(['-', '+']).starts_with('0');
    normalized(text, point, thousands.filter(|_| !has_leading_zero))
}

/// Normalizes a number to a decimal point and no thousands separators. Returns `None` if it does
/// not have the given format.
fn normalized(text: &str, point: char, thousands: Option<char>) -> Option<String> {
    let (whole, rest) = text.split_once(point).map_or((text, None), |(a, b)| (a, Some(b)));
    let whole = match thousands {
        Some(sign) => joined(whole, sign)?,
        None => whole.to_owned(),
    };
    // With another decimal separator, a point is probably an undeclared thousands separator.
    if whole.contains('.') || rest.is_some_and(|rest| rest.contains('.')) {
        return None;
    }
    Some(match rest {
        Some(rest) => format!("{whole}.{rest}"),
        None => whole,
    })
}

/// Removes the thousands separators. Returns `None` if one is misplaced, since it might then be a
/// decimal separator.
fn joined(whole: &str, sign: char) -> Option<String> {
    let is_sign = |char: char| char == sign || (sign == ' ' && char.is_whitespace());
    let groups: Vec<&str> = whole.split(is_sign).collect();
    let digits = |group: &str| group.len() * usize::from(is_digits(group));
    let is_right = match &groups[..] {
        [_] => true,
        [first, between @ .., last] => {
            let first = first.strip_prefix(['-', '+']).unwrap_or(first);
            // Indian numbering has groups of two before the last three digits.
            (1..=3).contains(&digits(first))
                && between.iter().all(|group| (2..=3).contains(&digits(group)))
                && digits(last) == 3
        }
        [] => false,
    };
    is_right.then(|| groups.concat())
}

fn is_integer(kind: &CqlType) -> bool {
    !matches!(kind, CqlType::Float | CqlType::Double | CqlType::Decimal)
}

/// Returns `5` for `5.0`, which pandas writes for the integers of a column that has nulls.
fn whole_part(text: &str) -> Option<&str> {
    let (whole, zeros) = text.split_once('.')?;
    let is_whole = !zeros.is_empty() && zeros.bytes().all(|byte| byte == b'0');
    (is_whole && is_digits(whole.strip_prefix('-').unwrap_or(whole))).then_some(whole)
}

/// Whether no other integer rounds to the same 64-bit float as this one.
fn is_exact(integer: &str) -> bool {
    integer.parse::<i64>().is_ok_and(|number| number.unsigned_abs() < 1 << f64::MANTISSA_DIGITS)
}
