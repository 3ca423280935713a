//! The types of CQL columns.

use std::fmt;
use std::str::FromStr;

use crate::native::{NATIVES, Native};
use crate::user::{UserType, write_name};

/// The CQL type of a column or an element.
#[derive(
    Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize,
)]
pub enum CqlType {
    /// US-ASCII text.
    Ascii,
    /// A signed 64-bit integer.
    Bigint,
    /// Any bytes.
    Blob,
    /// True or false.
    Boolean,
    /// A 64-bit IEEE 754 number.
    Double,
    /// A 32-bit IEEE 754 number.
    Float,
    /// A signed 32-bit integer.
    Int,
    /// An IPv4 or IPv6 address.
    Inet,
    /// Milliseconds since 1970-01-01T00:00:00Z, signed.
    Timestamp,
    /// A UUID of version 1.
    Timeuuid,
    /// UTF-8 text; `varchar` is the same type.
    Text,
    /// A UUID of any version.
    Uuid,
    /// A sequence of values in insertion order.
    List(Box<CqlType>),
    /// Distinct values, sorted by their type's order.
    Set(Box<CqlType>),
    /// Values under distinct keys, sorted by the key type's order.
    Map(Box<CqlType>, Box<CqlType>),
    /// A collection or tuple that is written and read as one value.
    Frozen(Box<CqlType>),
    // Variants are serialized by position, so add new ones at the end.
    /// A signed 8-bit integer.
    Tinyint,
    /// A signed 16-bit integer.
    Smallint,
    /// A signed integer of any size.
    Varint,
    /// An arbitrary-precision decimal number.
    Decimal,
    /// A day without time or zone.
    Date,
    /// A time of day without date or zone, in nanoseconds.
    Time,
    /// Months, days and nanoseconds.
    Duration,
    /// A fixed sequence of typed, nullable fields. It is always written and read as one value.
    Tuple(Vec<CqlType>),
    /// A fixed number of non-null values, from 1 to [`CqlType::DIMENSIONS_MAX`]. It is always
    /// written and read as one value.
    Vector(Box<CqlType>, u16),
    /// A user-defined type: named, nullable fields.
    User(Box<UserType>),
    /// A `bigint` that is changed only by increments. Only a column can have this type. Its values
    /// are [`Value::Bigint`](crate::Value::Bigint), and the driver reports it as [`Self::Bigint`].
    Counter,
}

impl CqlType {
    /// Returns whether this is [`Self::Counter`].
    pub fn is_counter(&self) -> bool {
        matches!(self, Self::Counter)
    }

    /// Returns the type's entry in the table of native types, if it has no parameters.
    pub fn native(&self) -> Option<&'static Native> {
        NATIVES.iter().find(|native| native.kind == *self)
    }

    /// Returns whether `bytes` are the type's [empty value](crate::Value::EMPTY). A zero-length
    /// text or blob is an ordinary value, so the result is `false` for these types.
    pub fn is_empty_value(&self, bytes: &[u8]) -> bool {
        bytes.is_empty() && self.thawed().native().is_some_and(|native| native.has_empty)
    }

    /// Returns whether the type is numeric. A counter is numeric only once it is [`Self::thawed`].
    pub fn is_number(&self) -> bool {
        matches!(
            self,
            Self::Tinyint
                | Self::Smallint
                | Self::Int
                | Self::Bigint
                | Self::Varint
                | Self::Decimal
                | Self::Float
                | Self::Double
        )
    }

    /// The maximum nesting depth of a type. `list<frozen<set<int>>>` has depth 3.
    pub const DEPTH_MAX: usize = 128;
    /// The maximum number of fields in a tuple or user-defined type.
    pub const FIELDS_MAX: usize = 1_024;

    /// The maximum number of elements in a vector.
    pub const DIMENSIONS_MAX: u16 = 8_192;

    /// Returns the type of the values: the type without an outer `frozen<…>`, or `bigint` for a
    /// counter. Both say only how a column is written, so code that handles values matches on this.
    pub fn thawed(&self) -> &Self {
        match self {
            Self::Frozen(inner) => inner.thawed(),
            Self::Counter => &Self::Bigint,
            other => other,
        }
    }

    /// Returns the name with its indefinite article, for messages: `an int`, `a set<text>`.
    pub fn with_article(&self) -> String {
        let name = self.to_string();
        let article = if name.starts_with(['a', 'i']) { "an" } else { "a" };
        format!("{article} {name}")
    }

    /// Returns whether values of the type have an order, which primary keys, set elements and map
    /// keys require. `duration` and types that contain it have none.
    pub fn is_ordered(&self) -> bool {
        match self {
            Self::Duration => false,
            Self::List(of) | Self::Set(of) | Self::Frozen(of) | Self::Vector(of, _) => {
                of.is_ordered()
            }
            Self::Map(key, value) => key.is_ordered() && value.is_ordered(),
            Self::Tuple(of) => of.iter().all(Self::is_ordered),
            Self::User(user) => user.kinds.iter().all(Self::is_ordered),
            _ => true,
        }
    }

    /// Whether the type is a list, set or map that is written element by element.
    pub fn is_unfrozen_collection(&self) -> bool {
        matches!(self, Self::List(_) | Self::Set(_) | Self::Map(..))
    }
}

impl fmt::Display for CqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::List(of) => write!(f, "list<{of}>"),
            Self::Set(of) => write!(f, "set<{of}>"),
            Self::Map(key, value) => write!(f, "map<{key}, {value}>"),
            Self::Counter => f.write_str("counter"),
            Self::Frozen(inner) => write!(f, "frozen<{inner}>"),
            Self::Vector(of, len) => write!(f, "vector<{of}, {len}>"),
            Self::User(user) => write_name(f, &user.name),
            Self::Tuple(of) => {
                for (place, of) in of.iter().enumerate() {
                    write!(f, "{}{of}", if place == 0 { "tuple<" } else { ", " })?;
                }
                f.write_str(">")
            }
            native => f.write_str(native.native().map_or("", |native| native.name)),
        }
    }
}

/// Why a type could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TypeError {
    /// The type name is unknown or unsupported.
    #[error("unknown type {name}")]
    Unknown {
        /// The name in lower case.
        name: String,
    },
    /// The text is not valid type syntax.
    #[error("malformed type: expected {expected} at byte {at}")]
    Malformed {
        /// What the parser expected.
        expected: &'static str,
        /// The zero-based byte offset.
        at: usize,
    },
    /// More levels than [`CqlType::DEPTH_MAX`].
    #[error("type nested deeper than {} levels", CqlType::DEPTH_MAX)]
    TooDeep,
    /// A tuple of more fields than [`CqlType::FIELDS_MAX`].
    #[error("tuple with more than {} fields", CqlType::FIELDS_MAX)]
    TooManyFields,
    /// A vector with zero or negative dimensions.
    #[error("vectors may only have positive dimensions; given {given}")]
    NoDimensions {
        /// The number given.
        given: i64,
    },
    /// A vector of more elements than [`CqlType::DIMENSIONS_MAX`].
    #[error("vector of {given} dimensions, the limit is {}", CqlType::DIMENSIONS_MAX)]
    TooManyDimensions {
        /// The number given.
        given: i64,
    },
}

/// Looks up a user-defined type by its optional keyspace and its name.
pub type UserTypes<'a> = &'a dyn Fn(Option<&str>, &str) -> Option<UserType>;

impl CqlType {
    /// Parses a CQL type that may refer to user-defined types.
    ///
    /// # Errors
    /// [`TypeError::Unknown`] for a name that is neither built in nor known to `user_types`.
    pub fn parse_with(text: &str, user_types: UserTypes<'_>) -> Result<Self, TypeError> {
        let mut reader = Reader { text, at: 0, user_types };
        let kind = reader.kind(0)?;
        reader.skip_space();
        if reader.at < text.len() { Err(reader.expected("the end")) } else { Ok(kind) }
    }
}

impl FromStr for CqlType {
    type Err = TypeError;

    /// Parses a type as written in CQL or `system_schema.columns`, ignoring case. `varchar` is an
    /// alias of `text`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse_with(text, &|_, _| None)
    }
}

/// A cursor over the text of a type.
struct Reader<'a> {
    text: &'a str,
    at: usize,
    user_types: UserTypes<'a>,
}

impl Reader<'_> {
    fn kind(&mut self, depth: usize) -> Result<CqlType, TypeError> {
        if depth > CqlType::DEPTH_MAX {
            return Err(TypeError::TooDeep);
        }
        if let Some(kind) = self.class() {
            return Ok(kind);
        }
        let (first, is_quoted) = self.name()?;
        self.skip_space();
        if self.text[self.at..].starts_with('.') {
            self.at += 1;
            let (name, _) = self.name()?;
            return self.user_type(Some(&first), name);
        }
        if is_quoted {
            return self.user_type(None, first);
        }
        match first.as_str() {
            "list" | "set" | "map" | "frozen" | "tuple" | "vector" => {
                // Without parameters, the word may be the name of a user-defined type.
                let is_bare = !self.text[self.at..].starts_with('<');
                let user = is_bare.then(|| self.user_type(None, first.clone()).ok()).flatten();
                user.map_or_else(|| self.with_parameters(&first, depth), Ok)
            }
            _ => simple(&first).map_or_else(|| self.user_type(None, first), Ok),
        }
    }

    /// Parses a type given as a class name in single quotes.
    fn class(&mut self) -> Option<CqlType> {
        self.skip_space();
        let (class, _) = self.text[self.at..].strip_prefix('\'')?.split_once('\'')?;
        let kind = CqlType::of_class(class)?;
        self.at += class.len() + 2;
        Some(kind)
    }

    /// Looks up a user-defined type.
    fn user_type(&self, keyspace: Option<&str>, name: String) -> Result<CqlType, TypeError> {
        let found = (self.user_types)(keyspace, &name);
        found.map(|user| CqlType::User(Box::new(user))).ok_or(TypeError::Unknown { name })
    }

    /// Parses the parameters of a type whose name has been read.
    fn with_parameters(&mut self, name: &str, depth: usize) -> Result<CqlType, TypeError> {
        self.sign(b'<', "<")?;
        let first = Box::new(self.kind(depth + 1)?);
        let kind = match name {
            "tuple" => CqlType::Tuple(self.fields(*first, depth)?),
            "list" => CqlType::List(first),
            "set" => CqlType::Set(first),
            "frozen" => CqlType::Frozen(first),
            "vector" => {
                self.sign(b',', ",")?;
                CqlType::Vector(first, self.dimensions()?)
            }
            _ => {
                self.sign(b',', ",")?;
                CqlType::Map(first, Box::new(self.kind(depth + 1)?))
            }
        };
        self.sign(b'>', ">")?;
        Ok(kind)
    }

    fn dimensions(&mut self) -> Result<u16, TypeError> {
        self.skip_space();
        let rest = &self.text[self.at..];
        let len = rest.bytes().take_while(|b| b.is_ascii_digit() || *b == b'-').count();
        let given = rest[..len].parse::<i64>().map_err(|_| self.expected("a number"))?;
        self.at += len;
        match u16::try_from(given) {
            Ok(dimensions @ 1..=CqlType::DIMENSIONS_MAX) => Ok(dimensions),
            _ if given > 0 => Err(TypeError::TooManyDimensions { given }),
            _ => Err(TypeError::NoDimensions { given }),
        }
    }

    /// Parses the remaining field types of a tuple.
    fn fields(&mut self, first: CqlType, depth: usize) -> Result<Vec<CqlType>, TypeError> {
        let mut fields = vec![first];
        while self.sign(b',', ",").is_ok() {
            if fields.len() == CqlType::FIELDS_MAX {
                return Err(TypeError::TooManyFields);
            }
            fields.push(self.kind(depth + 1)?);
        }
        Ok(fields)
    }

    /// Parses a name and returns whether it was quoted. An unquoted name is lowercased.
    fn name(&mut self) -> Result<(String, bool), TypeError> {
        self.skip_space();
        if self.text[self.at..].starts_with('"') {
            return self.quoted().map(|name| (name, true));
        }
        let rest = &self.text[self.at..];
        let len = rest.bytes().take_while(|b| b.is_ascii_alphanumeric() || *b == b'_').count();
        if len == 0 {
            return Err(self.expected("the name of a type"));
        }
        self.at += len;
        Ok((rest[..len].to_ascii_lowercase(), false))
    }

    /// Parses a quoted name, in which a doubled quote is an escaped quote.
    fn quoted(&mut self) -> Result<String, TypeError> {
        let mut name = String::new();
        let mut rest = self.text[self.at + 1..].char_indices().peekable();
        while let Some((_, sign)) = rest.next() {
            if sign == '"' && rest.next_if(|(_, next)| *next == '"').is_none() {
                self.at = rest.peek().map_or(self.text.len(), |(at, _)| self.at + 1 + at);
                return Ok(name);
            }
            name.push(sign);
        }
        Err(self.expected("a closing quote"))
    }

    fn sign(&mut self, sign: u8, name: &'static str) -> Result<(), TypeError> {
        self.skip_space();
        if self.text.as_bytes().get(self.at) != Some(&sign) {
            return Err(self.expected(name));
        }
        self.at += 1;
        Ok(())
    }

    fn skip_space(&mut self) {
        let rest = &self.text.as_bytes()[self.at..];
        self.at += rest.iter().take_while(|b| b.is_ascii_whitespace()).count();
    }

    fn expected(&self, expected: &'static str) -> TypeError {
        TypeError::Malformed { expected, at: self.at }
    }
}

/// Looks up a native type by name.
fn simple(name: &str) -> Option<CqlType> {
    let name = if name == "varchar" { "text" } else { name };
    NATIVES.iter().find(|native| native.name == name).map(|native| native.kind.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::strategy;
    use proptest::prelude::*;

    #[test]
    fn type_names_from_drivers_and_users_are_parsed() {
        let text = || Box::new(CqlType::Text);
        for (written, kind) in [
            ("int", CqlType::Int),
            ("VarChar", CqlType::Text),
            ("set<text>", CqlType::Set(text())),
            ("tuple<int,text >", CqlType::Tuple(vec![CqlType::Int, CqlType::Text])),
            ("'UTF8Type'", CqlType::Text),
            (
                "list<'org.apache.cassandra.db.marshal.Int32Type'>",
                CqlType::List(Box::new(CqlType::Int)),
            ),
            ("frozen<map<text, text>>", CqlType::Frozen(Box::new(CqlType::Map(text(), text())))),
            (
                " list < frozen<list<int>> > ",
                CqlType::List(Box::new(CqlType::Frozen(Box::new(CqlType::List(Box::new(
                    CqlType::Int,
                )))))),
            ),
        ] {
            assert_eq!(written.parse(), Ok(kind), "{written}");
        }
    }

    #[test]
    fn refusals_say_what_and_where() {
        let malformed = |expected, at| Err(TypeError::Malformed { expected, at });
        let unknown = |name: &str| Err(TypeError::Unknown { name: name.to_owned() });
        let cases: [(&str, Result<CqlType, TypeError>); 10] = [
            ("", malformed("the name of a type", 0)),
            ("Counter", unknown("counter")),
            ("vector<float, 0>", Err(TypeError::NoDimensions { given: 0 })),
            ("tuple<>", malformed("the name of a type", 6)),
            ("list", malformed("<", 4)),
            ("list<int", malformed(">", 8)),
            ("map<int>", malformed(",", 7)),
            ("int int", malformed("the end", 4)),
            ("int<text>", malformed("the end", 3)),
            ("'a.b.C'", malformed("the name of a type", 0)),
        ];
        for (written, refusal) in cases {
            assert_eq!(written.parse(), refusal, "{written}");
        }
    }

    #[test]
    fn depth_is_bounded() {
        let nested = |levels: usize| {
            format!("{}int{}", "list<".repeat(levels), ">".repeat(levels)).parse::<CqlType>()
        };
        assert!(nested(CqlType::DEPTH_MAX).is_ok());
        assert_eq!(nested(CqlType::DEPTH_MAX + 1), Err(TypeError::TooDeep));
        assert_eq!("list<".repeat(1_000_000).parse::<CqlType>(), Err(TypeError::TooDeep));
    }

    #[test]
    fn fields_are_bounded() {
        let tuple =
            |fields: usize| format!("tuple<{}>", vec!["int"; fields].join(", ")).parse::<CqlType>();
        assert!(tuple(CqlType::FIELDS_MAX).is_ok());
        assert_eq!(tuple(CqlType::FIELDS_MAX + 1), Err(TypeError::TooManyFields));
    }

    #[test]
    fn types_that_contain_a_duration_are_unordered() {
        for (kind, is_ordered) in [
            ("int", true),
            ("duration", false),
            ("frozen<list<duration>>", false),
            ("map<int, duration>", false),
            ("tuple<int, frozen<set<text>>>", true),
            ("tuple<int, duration>", false),
        ] {
            assert_eq!(kind.parse::<CqlType>().unwrap().is_ordered(), is_ordered, "{kind}");
        }
    }

    proptest! {
        #[test]
        fn shown_types_are_read_back(kind in strategy::kind()) {
            let users = strategy::user_types(&kind);
            let user_type = |_: Option<&str>, name: &str| users.get(name).cloned();
            prop_assert_eq!(CqlType::parse_with(&kind.to_string(), &user_type), Ok(kind));
        }
    }
}
