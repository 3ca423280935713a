//! Formats values as JSON the way Cassandra does, for `to_json()` and SELECT JSON.
//!
//! ```text
//! {"k": 1, "\"Cased\"": 2, "at": "2020-01-02 03:04:05.678Z", "d": 1.0E20, "m": {"1": "y"}}
//! ```
//!
//! Numbers keep all their digits. JSON cannot represent NaN and the infinities, so they become
//! null.

use std::fmt::Write as _;

use types::Value;

use super::text::text;

/// Formats a value as JSON.
pub(super) fn json(value: &Value) -> String {
    let mut out = String::new();
    put(value, &mut out);
    out
}

/// Formats a row as a JSON object. `values` are already JSON.
pub(super) fn row(names: &[String], values: &[String]) -> String {
    let mut out = String::from("{");
    for (place, (name, value)) in names.iter().zip(values).enumerate() {
        out.push_str(if place > 0 { ", " } else { "" });
        // Case-sensitive names keep their CQL double quotes.
        if name.chars().any(char::is_uppercase) {
            quote(&format!("\"{name}\""), &mut out);
        } else {
            quote(name, &mut out);
        }
        out.push_str(": ");
        out.push_str(value);
    }
    out.push('}');
    out
}

fn put(value: &Value, out: &mut String) {
    match value {
        Value::Float(number) if !number.is_finite() => out.push_str("null"),
        Value::Double(number) if !number.is_finite() => out.push_str("null"),
        Value::Boolean(_)
        | Value::Tinyint(_)
        | Value::Smallint(_)
        | Value::Int(_)
        | Value::Bigint(_)
        | Value::Varint(_)
        | Value::Decimal(_)
        | Value::Float(_)
        | Value::Double(_) => out.push_str(&text(value)),
        Value::List(of) | Value::Set(of) => listed(of.iter().map(Some), out),
        Value::Tuple(of) => listed(of.iter().map(Option::as_ref), out),
        Value::Map(pairs) => {
            out.push('{');
            for (place, (key, value)) in pairs.iter().enumerate() {
                out.push_str(if place > 0 { ", " } else { "" });
                let key = json(key);
                if key.starts_with('"') {
                    out.push_str(&key);
                } else {
                    quote(&key, out);
                }
                out.push_str(": ");
                put(value, out);
            }
            out.push('}');
        }
        Value::User(fields) => {
            let (names, values): (Vec<_>, Vec<_>) = fields
                .iter()
                .map(|(name, value)| (name.clone(), value.as_ref().map_or("null".into(), json)))
                .unzip();
            out.push_str(&row(&names, &values));
        }
        Value::Timestamp(_) => quote(&value.plain().to_string().replace("+0000", "Z"), out),
        other => quote(&text(other), out),
    }
}

fn listed<'a>(of: impl Iterator<Item = Option<&'a Value>>, out: &mut String) {
    out.push('[');
    for (place, value) in of.enumerate() {
        out.push_str(if place > 0 { ", " } else { "" });
        match value {
            Some(value) => put(value, out),
            None => out.push_str("null"),
        }
    }
    out.push(']');
}

fn quote(text: &str, out: &mut String) {
    out.push('"');
    for char in text.chars() {
        match char {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            '\r' => out.push_str("\\r"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            control if control < ' ' => {
                write!(out, "\\u{:04X}", u32::from(control))
                    .expect("writing to a String cannot fail");
            }
            other => out.push(other),
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use types::CqlType;

    use super::*;

    #[test]
    fn values_are_spelled_as_cassandra_spells_them() {
        for (kind, literal, wanted) in [
            ("text", "say \"hi\" \\ é\t\u{1}", "\"say \\\"hi\\\" \\\\ é\\t\\u0001\""),
            ("double", "1e20", "1.0E20"),
            ("double", "100", "100.0"),
            ("double", "NaN", "null"),
            ("float", "0.1", "0.1"),
            ("decimal", "1E+5", "1E+5"),
            ("varint", "123456789012345678901234567890", "123456789012345678901234567890"),
            ("timestamp", "2020-01-02 03:04:05.678Z", "\"2020-01-02 03:04:05.678Z\""),
            ("time", "03:04:05.6", "\"03:04:05.600000000\""),
            ("inet", "::1", "\"0:0:0:0:0:0:0:1\""),
            ("blob", "0x00ff", "\"0x00ff\""),
            ("duration", "1mo2d3h", "\"1mo2d3h\""),
            ("boolean", "true", "true"),
        ] {
            let kind: CqlType = kind.parse().unwrap();
            assert_eq!(json(&Value::parse(&kind, literal).unwrap()), wanted);
        }
        let pair = |key: Value, value: i32| (key, Value::Int(value));
        let map = Value::Map(vec![
            pair(Value::Int(1), 2),
            pair(Value::Tuple(vec![Some(Value::Text("a".to_owned())), None]), 3),
        ]);
        assert_eq!(json(&map), r#"{"1": 2, "[\"a\", null]": 3}"#);
        let (names, values) = (["k", "Cased"].map(str::to_owned), ["1", "null"].map(str::to_owned));
        assert_eq!(row(&names, &values), r#"{"k": 1, "\"Cased\"": null}"#);
    }
}
