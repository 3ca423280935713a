//! Formats values as Cassandra's `CAST(… AS text)` does, which follows Java.
//!
//! ```text
//! double     12345678.0   1.2345678E7
//! timestamp               1969-12-31T12:00:00.000Z
//! inet       ::1          0:0:0:0:0:0:0:1
//! date       after 9999   +12000-01-01
//! ```

use std::net::IpAddr;

use types::Value;

/// Formats a value as text.
pub(super) fn text(value: &Value) -> String {
    let plain = value.plain().to_string();
    match value {
        Value::Float(number) => float(&plain, f64::from(*number), || format!("{number:e}")),
        Value::Double(number) => float(&plain, *number, || format!("{number:e}")),
        Value::Timestamp(_) => plain.replace(' ', "T").replace("+0000", "Z"),
        Value::Inet(IpAddr::V6(address)) => {
            address.segments().map(|part| format!("{part:x}")).join(":")
        }
        Value::Date(_) if plain.find('-').is_some_and(|year| year > 4) => format!("+{plain}"),
        _ => plain,
    }
}

/// Java uses scientific notation for magnitudes below 10^-3 and from 10^7 up.
fn float(plain: &str, number: f64, scientific: impl Fn() -> String) -> String {
    if number == 0.0 || !number.is_finite() || (1e-3..1e7).contains(&number.abs()) {
        return plain.to_owned();
    }
    let text = scientific();
    match text.split_once('e') {
        Some((digits, power)) if digits.contains('.') => format!("{digits}E{power}"),
        Some((digits, power)) => format!("{digits}.0E{power}"),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use types::CqlType;

    use super::*;

    #[test]
    fn text_functions_match_java() {
        for (kind, literal, wanted) in [
            ("timestamp", "1969-12-31 12:00:00+0000", "1969-12-31T12:00:00.000Z"),
            ("double", "12345678", "1.2345678E7"),
            ("double", "-0.0009", "-9.0E-4"),
            ("double", "1e20", "1.0E20"),
            ("double", "9999999.5", "9999999.5"),
            ("double", "0.001", "0.001"),
            ("double", "-0.0", "-0.0"),
            ("double", "NaN", "NaN"),
            ("float", "1.5e10", "1.5E10"),
            ("inet", "::1", "0:0:0:0:0:0:0:1"),
            ("inet", "1.2.3.4", "1.2.3.4"),
            ("date", "2020-02-29", "2020-02-29"),
            ("int", "-7", "-7"),
        ] {
            let kind: CqlType = kind.parse().unwrap();
            assert_eq!(text(&Value::parse(&kind, literal).unwrap()), wanted, "{literal}");
        }
        assert_eq!(text(&Value::Date(i32::MAX)), "+5881580-07-11");
    }
}
