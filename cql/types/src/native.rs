//! The table of native types, which are the types without parameters.
//!
//! Type parsing, the protocol codec, shell completion and the conversion functions all read this
//! table.

use crate::CqlType;

/// A type without parameters.
#[derive(Debug)]
pub struct Native {
    /// The type.
    pub kind: CqlType,
    /// Its name in CQL.
    pub name: &'static str,
    /// Its type code in the native protocol (v5, §4.2.5.2).
    pub code: u16,
    /// Cassandra's class name, which drivers expect inside types that have no type code.
    pub class: &'static str,
    /// The kinds of literal that the type accepts.
    pub literals: &'static [LiteralForm],
    /// The fixed size of a value inside a vector, if Cassandra writes it without a length prefix.
    pub vector_bytes: Option<usize>,
    /// Whether the type also allows the [empty value](crate::Value::EMPTY).
    pub has_empty: bool,
}

/// How a constant is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LiteralForm {
    /// `true`
    Boolean,
    /// `7`
    Integer,
    /// `7.5`, `NaN`
    Float,
    /// `'seven'`
    Text,
    /// `0x07`
    Blob,
    /// A UUID without quotes.
    Uuid,
    /// `7h`
    Duration,
}

use LiteralForm::{Blob, Boolean, Duration, Float, Integer, Text, Uuid};

/// All types without parameters, by name. `counter` is not listed, because these names are valid
/// in any position, and only a column can be a counter.
pub static NATIVES: [Native; 19] = [
    native(CqlType::Ascii, "ascii", 0x01, "AsciiType", &[Text]),
    native(CqlType::Bigint, "bigint", 0x02, "LongType", &[Integer]).of_bytes(8).or_empty(),
    native(CqlType::Blob, "blob", 0x03, "BytesType", &[Blob]),
    native(CqlType::Boolean, "boolean", 0x04, "BooleanType", &[Boolean]).of_bytes(1).or_empty(),
    native(CqlType::Date, "date", 0x11, "SimpleDateType", &[Text, Integer]),
    native(CqlType::Decimal, "decimal", 0x06, "DecimalType", &[Integer, Float]).or_empty(),
    native(CqlType::Double, "double", 0x07, "DoubleType", &[Integer, Float]).of_bytes(8).or_empty(),
    native(CqlType::Duration, "duration", 0x15, "DurationType", &[Duration]),
    native(CqlType::Float, "float", 0x08, "FloatType", &[Integer, Float]).of_bytes(4).or_empty(),
    native(CqlType::Inet, "inet", 0x10, "InetAddressType", &[Text]).or_empty(),
    native(CqlType::Int, "int", 0x09, "Int32Type", &[Integer]).of_bytes(4).or_empty(),
    native(CqlType::Smallint, "smallint", 0x13, "ShortType", &[Integer]),
    native(CqlType::Text, "text", 0x0D, "UTF8Type", &[Text]),
    native(CqlType::Time, "time", 0x12, "TimeType", &[Text, Integer]),
    native(CqlType::Timestamp, "timestamp", 0x0B, "TimestampType", &[Text, Integer])
        .of_bytes(8)
        .or_empty(),
    native(CqlType::Timeuuid, "timeuuid", 0x0F, "TimeUUIDType", &[Uuid]).of_bytes(16).or_empty(),
    native(CqlType::Tinyint, "tinyint", 0x14, "ByteType", &[Integer]),
    native(CqlType::Uuid, "uuid", 0x0C, "UUIDType", &[Uuid]).of_bytes(16).or_empty(),
    native(CqlType::Varint, "varint", 0x0E, "IntegerType", &[Integer]).or_empty(),
];

/// Type names that are not in [`NATIVES`]: the alias of `text`, and the types with parameters.
pub const OTHER_NAMES: [&str; 7] =
    ["frozen<", "list<", "map<", "set<", "tuple<", "varchar", "vector<"];

const fn native(
    kind: CqlType,
    name: &'static str,
    code: u16,
    class: &'static str,
    literals: &'static [LiteralForm],
) -> Native {
    Native { kind, name, code, class, literals, vector_bytes: None, has_empty: false }
}

impl Native {
    const fn of_bytes(mut self, len: usize) -> Self {
        self.vector_bytes = Some(len);
        self
    }

    const fn or_empty(mut self) -> Self {
        self.has_empty = true;
        self
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_type_has_one_line_and_a_number_of_its_own() {
        let distinct = |of: fn(&Native) -> String| NATIVES.iter().map(of).collect::<BTreeSet<_>>();
        assert_eq!(distinct(|native| native.name.to_owned()).len(), NATIVES.len());
        assert_eq!(distinct(|native| native.code.to_string()).len(), NATIVES.len());
        assert_eq!(distinct(|native| native.class.to_owned()).len(), NATIVES.len());
        assert!(NATIVES.is_sorted_by_key(|native| native.name));
    }
}
