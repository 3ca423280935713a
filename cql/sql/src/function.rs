//! The table of built-in CQL functions: names, parameters and return types.
//!
//! Each function is declared only here. The planner looks it up in this table and evaluates it by
//! its [`FunctionId`]. The shell reads the names for completion, HELP and syntax highlighting. The
//! names are those of Cassandra 5, with the older names as aliases. Blob conversions such as
//! `int_as_blob` are derived from the type names.

use std::fmt::{self, Display, Formatter};

use types::CqlType;

/// A function.
#[derive(Debug)]
pub struct Function {
    /// The id by which the planner evaluates the function.
    pub id: FunctionId,
    /// Its name.
    pub name: &'static str,
    /// Its aliases, in lower case.
    pub others: &'static [&'static str],
    /// Its overloads. The first one that matches is used.
    pub forms: &'static [Form],
    /// A short description for HELP.
    pub text: &'static str,
}

/// One overload of a function.
#[derive(Debug)]
pub struct Form {
    /// The parameters.
    pub takes: &'static [Parameter],
    /// How many trailing parameters are optional.
    pub optional: usize,
    /// The return type.
    pub gives: ReturnType,
}

/// The values that a parameter accepts.
#[derive(Debug, PartialEq, Eq)]
pub enum Parameter {
    /// A value of this type.
    Of(CqlType),
    /// A value of any type.
    Any,
    /// A value of the first argument's type.
    Same,
    /// A number of any type.
    Number,
    /// A `text` or an `ascii`.
    Text,
    /// A list, a set or a map.
    Collection,
    /// A list or a set.
    Elements,
    /// A list or a set of numbers.
    Numbers,
    /// A map.
    Map,
    /// A vector, or a list of numbers.
    Vector,
    /// A column outside the primary key, or an element of one.
    Column,
    /// A value for each column of the partition key.
    Key,
}

/// The return type of a function.
#[derive(Debug, PartialEq, Eq)]
pub enum ReturnType {
    /// A fixed type.
    Is(CqlType),
    /// The type of the first argument.
    Same,
    /// The element type of the first argument.
    Element,
    /// A set of the keys of the first argument.
    Keys,
    /// A list of the values of the first argument.
    Values,
    /// A list of the first argument's type.
    List,
    /// The type that the context requires.
    Wanted,
}

/// Identifies a built-in function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "`FUNCTIONS` describes each variant")]
pub enum FunctionId {
    Abs,
    Avg,
    /// The bytes of a value.
    AsBlob,
    /// Bytes as a value of a type.
    BlobAs,
    ChangeDetails,
    ChangeId,
    ChangeIsRepair,
    ChangeKind,
    ChangePosition,
    CollectionAvg,
    CollectionCount,
    CollectionMax,
    CollectionMin,
    CollectionSum,
    Conflicts,
    Context,
    Count,
    CurrentDate,
    CurrentTime,
    CurrentTimestamp,
    Exp,
    Expiry,
    Floor,
    FromJson,
    IdempotencyKey,
    Log,
    Log10,
    MapKeys,
    MapValues,
    MaskDefault,
    MaskHash,
    MaskInner,
    MaskNull,
    MaskOuter,
    MaskReplace,
    Max,
    MaxTimeuuid,
    MaxWriteTime,
    Min,
    MinTimeuuid,
    Now,
    Round,
    SiblingCount,
    SimilarityCosine,
    SimilarityDotProduct,
    SimilarityEuclidean,
    Sum,
    ToDate,
    ToJson,
    ToTimestamp,
    ToUnixTimestamp,
    Token,
    Ttl,
    Uuid,
    VersionVector,
    WriteDot,
    WriteNode,
    WriteTime,
}

use Parameter::{
    Any, Collection, Column, Elements, Key, Map, Number, Numbers, Of, Same, Text, Vector,
};

/// An overload without optional parameters. This is a macro because the constant table cannot
/// borrow a function's result.
macro_rules! form {
    ($takes:expr, $gives:expr) => {
        Form { takes: $takes, optional: 0, gives: $gives }
    };
}

macro_rules! function {
    ($id:expr, $name:expr, $others:expr, $forms:expr, $text:expr $(,)?) => {
        Function { id: $id, name: $name, others: $others, forms: $forms, text: $text }
    };
}

const NUMBER: &[Form] = &[form!(&[Number], ReturnType::Same)];
const TIMESTAMP: &[Form] = &[form!(&[], ReturnType::Is(CqlType::Timestamp))];
const DATE: &[Form] = &[form!(&[], ReturnType::Is(CqlType::Date))];
const TIME: &[Form] = &[form!(&[], ReturnType::Is(CqlType::Time))];
const TIMEUUID: &[Form] = &[form!(&[], ReturnType::Is(CqlType::Timeuuid))];
const ANY: &[Form] = &[form!(&[Any], ReturnType::Same)];
const BOUND_OF_TIMEUUIDS: &[Form] =
    &[form!(&[Of(CqlType::Timestamp)], ReturnType::Is(CqlType::Timeuuid))];
const PART_OF_TEXT: &[Form] = &[Form {
    takes: &[Text, Of(CqlType::Int), Of(CqlType::Int), Of(CqlType::Text)],
    optional: 1,
    gives: ReturnType::Same,
}];
const WRITE_TIME: &[Form] = &[form!(&[Column], ReturnType::Is(CqlType::Bigint))];
const SIMILARITY: &[Form] = &[form!(&[Vector, Vector], ReturnType::Is(CqlType::Float))];

/// All functions, by name.
pub const FUNCTIONS: &[Function] = &[
    function!(FunctionId::Abs, "abs", &[], NUMBER, "the absolute value of a number"),
    function!(FunctionId::Avg, "avg", &[], NUMBER, "the mean of all rows"),
    function!(
        FunctionId::ChangeDetails,
        "change_details",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Text))],
        "what the columns of a change event do not show, as JSON: nulls, removals and bounds",
    ),
    function!(
        FunctionId::ChangeId,
        "change_id",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Blob))],
        "the id of a change event, which its duplicates share",
    ),
    function!(
        FunctionId::ChangeIsRepair,
        "change_is_repair",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Boolean))],
        "whether a change event came from a hint, a repair or a restore",
    ),
    function!(
        FunctionId::ChangeKind,
        "change_kind",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Text))],
        "the kind of a change event: upsert, delete, range_delete or position",
    ),
    function!(
        FunctionId::ChangePosition,
        "change_position",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Blob))],
        "the position for the next USING CHANGES AFTER, in the last row of a page",
    ),
    function!(
        FunctionId::CollectionAvg,
        "collection_avg",
        &[],
        &[form!(&[Numbers], ReturnType::Element)],
        "the mean of a collection's elements",
    ),
    function!(
        FunctionId::CollectionCount,
        "collection_count",
        &[],
        &[form!(&[Collection], ReturnType::Is(CqlType::Int))],
        "how many elements a collection has",
    ),
    function!(
        FunctionId::CollectionMax,
        "collection_max",
        &[],
        &[form!(&[Elements], ReturnType::Element)],
        "the greatest element of a collection",
    ),
    function!(
        FunctionId::CollectionMin,
        "collection_min",
        &[],
        &[form!(&[Elements], ReturnType::Element)],
        "the least element of a collection",
    ),
    function!(
        FunctionId::CollectionSum,
        "collection_sum",
        &[],
        &[form!(&[Numbers], ReturnType::Element)],
        "the sum of a collection's elements",
    ),
    function!(
        FunctionId::Conflicts,
        "conflicts",
        &[],
        &[form!(&[Column], ReturnType::List)],
        "the concurrent values of a merge table's column that SELECT omits, newest first",
    ),
    function!(
        FunctionId::Context,
        "context",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Blob))],
        "the row's causal context; a write USING CONTEXT replaces the siblings that were read",
    ),
    function!(
        FunctionId::Count,
        "count",
        &[],
        &[form!(&[Any], ReturnType::Is(CqlType::Bigint))],
        "how many rows have a value; count(*) counts all",
    ),
    function!(FunctionId::CurrentDate, "current_date", &["currentdate"], DATE, "today, in UTC"),
    function!(
        FunctionId::CurrentTime,
        "current_time",
        &["currenttime"],
        TIME,
        "the current time of day, in UTC",
    ),
    function!(
        FunctionId::CurrentTimestamp,
        "current_timestamp",
        &["currenttimestamp"],
        TIMESTAMP,
        "the current timestamp",
    ),
    function!(
        FunctionId::Now,
        "current_timeuuid",
        &["currenttimeuuid"],
        TIMEUUID,
        "a new timeuuid for the current time",
    ),
    function!(FunctionId::Exp, "exp", &[], NUMBER, "e to the power of a number"),
    function!(
        FunctionId::Expiry,
        "expiry",
        &[],
        &[Form { takes: &[Column], optional: 1, gives: ReturnType::Is(CqlType::Timestamp) }],
        "when a column's value expires, or null for never; without an argument, when the row does",
    ),
    function!(
        FunctionId::Floor,
        "floor",
        &[],
        &[
            Form {
                takes: &[Of(CqlType::Timestamp), Of(CqlType::Duration), Same],
                optional: 1,
                gives: ReturnType::Is(CqlType::Timestamp),
            },
            Form {
                takes: &[Of(CqlType::Timeuuid), Of(CqlType::Duration), Of(CqlType::Timestamp)],
                optional: 1,
                gives: ReturnType::Is(CqlType::Timestamp),
            },
            Form {
                takes: &[Of(CqlType::Date), Of(CqlType::Duration), Same],
                optional: 1,
                gives: ReturnType::Is(CqlType::Date),
            },
            form!(&[Of(CqlType::Time), Of(CqlType::Duration)], ReturnType::Is(CqlType::Time)),
        ],
        "a time rounded down to a multiple of a duration, counted from 1970 or the third argument",
    ),
    function!(
        FunctionId::FromJson,
        "from_json",
        &["fromjson"],
        &[form!(&[Of(CqlType::Text)], ReturnType::Wanted)],
        "parses a JSON string as a value of the type that the context requires",
    ),
    function!(
        FunctionId::IdempotencyKey,
        "idempotency_key",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Blob))],
        "a new key for one increment in a partition; repeating it USING IDEMPOTENCY KEY counts once",
    ),
    function!(FunctionId::Log, "log", &[], NUMBER, "the natural logarithm of a number"),
    function!(FunctionId::Log10, "log10", &[], NUMBER, "the logarithm of a number to the base 10"),
    function!(
        FunctionId::MapKeys,
        "map_keys",
        &[],
        &[form!(&[Map], ReturnType::Keys)],
        "the keys of a map",
    ),
    function!(
        FunctionId::MapValues,
        "map_values",
        &[],
        &[form!(&[Map], ReturnType::Values)],
        "the values of a map",
    ),
    function!(
        FunctionId::MaskDefault,
        "mask_default",
        &[],
        ANY,
        "masks a value with a fixed default, such as **** or 0",
    ),
    function!(
        FunctionId::MaskHash,
        "mask_hash",
        &[],
        &[Form {
            takes: &[Any, Of(CqlType::Text)],
            optional: 1,
            gives: ReturnType::Is(CqlType::Blob)
        }],
        "masks a value with its hash: SHA-256 (default), SHA-224, SHA-384 or SHA-512",
    ),
    function!(
        FunctionId::MaskInner,
        "mask_inner",
        &[],
        PART_OF_TEXT,
        "masks a text with *, except for the given number of leading and trailing characters",
    ),
    function!(FunctionId::MaskNull, "mask_null", &[], ANY, "null instead of a value"),
    function!(
        FunctionId::MaskOuter,
        "mask_outer",
        &[],
        PART_OF_TEXT,
        "masks the given number of leading and trailing characters of a text with *",
    ),
    function!(
        FunctionId::MaskReplace,
        "mask_replace",
        &[],
        &[form!(&[Any, Same], ReturnType::Same)],
        "masks the first argument with the second",
    ),
    function!(FunctionId::Max, "max", &[], ANY, "the greatest value of all rows"),
    function!(
        FunctionId::MaxTimeuuid,
        "max_timeuuid",
        &["maxtimeuuid"],
        BOUND_OF_TIMEUUIDS,
        "the largest timeuuid for a timestamp",
    ),
    function!(
        FunctionId::MaxWriteTime,
        "max_writetime",
        &["maxwritetime"],
        WRITE_TIME,
        "when the newest part of a column was written, in microseconds",
    ),
    function!(FunctionId::Min, "min", &[], ANY, "the least value of all rows"),
    function!(
        FunctionId::MinTimeuuid,
        "min_timeuuid",
        &["mintimeuuid"],
        BOUND_OF_TIMEUUIDS,
        "the smallest timeuuid for a timestamp",
    ),
    function!(FunctionId::Now, "now", &[], TIMEUUID, "a new timeuuid for the current time"),
    function!(FunctionId::Round, "round", &[], NUMBER, "the nearest whole number"),
    function!(
        FunctionId::SiblingCount,
        "sibling_count",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Int))],
        "the number of siblings in the row",
    ),
    function!(
        FunctionId::SimilarityCosine,
        "similarity_cosine",
        &[],
        SIMILARITY,
        "the cosine similarity of two vectors, from 0 to 1",
    ),
    function!(
        FunctionId::SimilarityDotProduct,
        "similarity_dot_product",
        &[],
        SIMILARITY,
        "the dot product similarity; like cosine for unit vectors, but faster",
    ),
    function!(
        FunctionId::SimilarityEuclidean,
        "similarity_euclidean",
        &[],
        SIMILARITY,
        "the Euclidean similarity of two vectors, from 0 to 1",
    ),
    function!(FunctionId::Sum, "sum", &[], NUMBER, "the sum of all rows"),
    function!(
        FunctionId::ToDate,
        "to_date",
        &["todate"],
        &[
            form!(&[Of(CqlType::Timestamp)], ReturnType::Is(CqlType::Date)),
            form!(&[Of(CqlType::Timeuuid)], ReturnType::Is(CqlType::Date)),
            form!(&[Of(CqlType::Date)], ReturnType::Is(CqlType::Date)),
            form!(&[Of(CqlType::Bigint)], ReturnType::Is(CqlType::Date)),
        ],
        "the date of a timestamp or timeuuid",
    ),
    function!(
        FunctionId::ToJson,
        "to_json",
        &["tojson"],
        &[form!(&[Any], ReturnType::Is(CqlType::Text))],
        "a value as JSON",
    ),
    function!(
        FunctionId::ToTimestamp,
        "to_timestamp",
        &["totimestamp", "dateof"],
        &[
            form!(&[Of(CqlType::Timestamp)], ReturnType::Is(CqlType::Timestamp)),
            form!(&[Of(CqlType::Timeuuid)], ReturnType::Is(CqlType::Timestamp)),
            form!(&[Of(CqlType::Date)], ReturnType::Is(CqlType::Timestamp)),
        ],
        "the timestamp of a timeuuid, or midnight of a date",
    ),
    function!(
        FunctionId::ToUnixTimestamp,
        "to_unix_timestamp",
        &["tounixtimestamp", "unixtimestampof"],
        &[
            form!(&[Of(CqlType::Timestamp)], ReturnType::Is(CqlType::Bigint)),
            form!(&[Of(CqlType::Timeuuid)], ReturnType::Is(CqlType::Bigint)),
            form!(&[Of(CqlType::Date)], ReturnType::Is(CqlType::Bigint)),
            form!(&[Of(CqlType::Bigint)], ReturnType::Is(CqlType::Bigint)),
        ],
        "a time as milliseconds since 1970",
    ),
    function!(
        FunctionId::Token,
        "token",
        &[],
        &[form!(&[Key], ReturnType::Is(CqlType::Bigint))],
        "the token of a partition key: its position on the ring",
    ),
    function!(
        FunctionId::Ttl,
        "ttl",
        &[],
        &[form!(&[Column], ReturnType::Is(CqlType::Int))],
        "the remaining TTL of a column, in seconds",
    ),
    function!(
        FunctionId::Uuid,
        "uuid",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Uuid))],
        "a new random uuid",
    ),
    function!(
        FunctionId::VersionVector,
        "version_vector",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Text))],
        "the version vector of a row: the newest dot of each writer",
    ),
    function!(
        FunctionId::WriteDot,
        "writedot",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Text))],
        "the dot of a sibling, which identifies its write: (node,actor epoch):counter",
    ),
    function!(
        FunctionId::WriteNode,
        "writenode",
        &[],
        &[form!(&[], ReturnType::Is(CqlType::Text))],
        "the node that wrote a sibling",
    ),
    function!(
        FunctionId::WriteTime,
        "writetime",
        &[],
        WRITE_TIME,
        "a column's write time in microseconds; without an argument, the sibling's write time",
    ),
];

impl Function {
    /// Looks up a function by its lowercase name or alias.
    pub fn find(name: &str) -> Option<&'static Self> {
        FUNCTIONS.iter().find(|function| function.name == name || function.others.contains(&name))
    }

    /// Whether the result is random or comes from the clock.
    pub fn is_changing(&self) -> bool {
        use FunctionId::{CurrentDate, CurrentTime, CurrentTimestamp, Now, Uuid};
        matches!(self.id, Uuid | Now | CurrentDate | CurrentTime | CurrentTimestamp)
    }

    /// Describes the parameters for messages: `one number`, `(timestamp, duration [, timestamp])`.
    pub fn takes(&self) -> String {
        let forms: Vec<String> = match self.forms {
            [Form { takes: [], .. }] => return "nothing".to_owned(),
            forms if forms.iter().all(|form| form.takes.len() == 1) => {
                forms.iter().map(|form| form.takes[0].to_string()).collect()
            }
            forms => return forms.iter().map(ToString::to_string).collect::<Vec<_>>().join(" or "),
        };
        match forms.split_last() {
            Some((last, [])) => format!("one {last}"),
            Some((last, others)) => format!("one {} or {last}", others.join(", ")),
            None => "nothing".to_owned(),
        }
    }
}

impl Display for Form {
    /// Formats the parameter list: `(timestamp, duration [, timestamp])`.
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let needed = self.takes.len() - self.optional;
        f.write_str("(")?;
        for (place, parameter) in self.takes.iter().enumerate() {
            let parameter = match parameter {
                Same => &self.takes[0],
                other => other,
            };
            match place {
                0 => write!(f, "{parameter}")?,
                _ if place < needed => write!(f, ", {parameter}")?,
                _ => write!(f, " [, {parameter}]")?,
            }
        }
        f.write_str(")")
    }
}

impl Display for Parameter {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Of(kind) => return kind.fmt(f),
            Any | Same => "value",
            Number => "number",
            Text => "text",
            Collection => "collection",
            Elements => "set or list",
            Numbers => "set or list of numbers",
            Map => "map",
            Vector => "vector",
            Column => "column",
            Key => "partition key",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_in_order_and_each_is_of_one_function() {
        assert!(FUNCTIONS.is_sorted_by(|a, b| a.name < b.name));
        for function in FUNCTIONS {
            let names = function.others.iter().chain([&function.name]);
            for name in names {
                assert_eq!(Function::find(name).unwrap().name, function.name, "{name}");
            }
            assert!(!function.forms.is_empty(), "{}", function.name);
        }
    }

    #[test]
    fn function_signatures_are_described_in_words() {
        for (name, takes) in [
            ("now", "nothing"),
            ("abs", "one number"),
            ("totimestamp", "one timestamp, timeuuid or date"),
            ("mask_inner", "(text, int, int [, text])"),
            ("mask_replace", "(value, value)"),
            (
                "floor",
                "(timestamp, duration [, timestamp]) or (timeuuid, duration [, timestamp]) or \
                 (date, duration [, date]) or (time, duration)",
            ),
        ] {
            assert_eq!(Function::find(name).unwrap().takes(), takes);
        }
    }
}
