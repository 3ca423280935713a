//! The functions of CQL: their names, what they take and what they give.
//!
//! A function stands here and nowhere else. The planner finds it in this table and computes it by its
//! [`FunctionId`]; completion, HELP and the colours of the shell read the names. Names are those of
//! Cassandra 5, with the older ones beside them. Conversions between blobs and other types, such as
//! `int_as_blob`, follow from the names of the types.
//!
//! Callers: the planner, the shell. Pure.

use std::fmt::{self, Display, Formatter};

use types::CqlType;

/// A function.
#[derive(Debug)]
pub struct Function {
    /// Which one it is.
    pub id: FunctionId,
    /// Its name.
    pub name: &'static str,
    /// What else it is called, in lower case.
    pub others: &'static [&'static str],
    /// The ways to call it; the first that fits counts.
    pub forms: &'static [Form],
    /// What it is for.
    pub text: &'static str,
}

/// One way to call a function.
#[derive(Debug)]
pub struct Form {
    /// What it takes.
    pub takes: &'static [Parameter],
    /// How many of these, at the end, may be left out.
    pub optional: usize,
    /// The type of what it gives.
    pub gives: Gives,
}

/// What a function takes in one place.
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

/// The type of what a function gives.
#[derive(Debug, PartialEq, Eq)]
pub enum Gives {
    /// This.
    Is(CqlType),
    /// That of the first argument.
    Same,
    /// That of the first argument's elements.
    Element,
    /// A set of the keys of the first argument.
    Keys,
    /// A list of the values of the first argument.
    Values,
    /// Whatever is wanted in its place.
    Wanted,
}

/// What a function computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table says what each of them is")]
pub enum FunctionId {
    Abs,
    Avg,
    /// The bytes of a value.
    AsBlob,
    /// Bytes as a value of a type.
    BlobAs,
    CollectionAvg,
    CollectionCount,
    CollectionMax,
    CollectionMin,
    CollectionSum,
    Context,
    Count,
    CurrentDate,
    CurrentTime,
    CurrentTimestamp,
    Exp,
    Floor,
    FromJson,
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
    WriteNode,
    WriteTime,
}

use Parameter::{
    Any, Collection, Column, Elements, Key, Map, Number, Numbers, Of, Same, Text, Vector,
};

/// A form that needs all of its arguments. No function: what one returns cannot be referred to here.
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

const NUMBER: &[Form] = &[form!(&[Number], Gives::Same)];
const TIMESTAMP: &[Form] = &[form!(&[], Gives::Is(CqlType::Timestamp))];
const DATE: &[Form] = &[form!(&[], Gives::Is(CqlType::Date))];
const TIME: &[Form] = &[form!(&[], Gives::Is(CqlType::Time))];
const TIMEUUID: &[Form] = &[form!(&[], Gives::Is(CqlType::Timeuuid))];
const ANY: &[Form] = &[form!(&[Any], Gives::Same)];
const BOUND_OF_TIMEUUIDS: &[Form] =
    &[form!(&[Of(CqlType::Timestamp)], Gives::Is(CqlType::Timeuuid))];
const PART_OF_TEXT: &[Form] = &[Form {
    takes: &[Text, Of(CqlType::Int), Of(CqlType::Int), Of(CqlType::Text)],
    optional: 1,
    gives: Gives::Same,
}];
const WRITE_TIME: &[Form] = &[form!(&[Column], Gives::Is(CqlType::Bigint))];
const SIMILARITY: &[Form] = &[form!(&[Vector, Vector], Gives::Is(CqlType::Float))];

/// All functions, by name.
pub const FUNCTIONS: &[Function] = &[
    function!(FunctionId::Abs, "abs", &[], NUMBER, "a number without its sign"),
    function!(FunctionId::Avg, "avg", &[], NUMBER, "the mean of all rows"),
    function!(
        FunctionId::CollectionAvg,
        "collection_avg",
        &[],
        &[form!(&[Numbers], Gives::Element)],
        "the mean of a collection's elements",
    ),
    function!(
        FunctionId::CollectionCount,
        "collection_count",
        &[],
        &[form!(&[Collection], Gives::Is(CqlType::Int))],
        "how many elements a collection has",
    ),
    function!(
        FunctionId::CollectionMax,
        "collection_max",
        &[],
        &[form!(&[Elements], Gives::Element)],
        "the greatest element of a collection",
    ),
    function!(
        FunctionId::CollectionMin,
        "collection_min",
        &[],
        &[form!(&[Elements], Gives::Element)],
        "the least element of a collection",
    ),
    function!(
        FunctionId::CollectionSum,
        "collection_sum",
        &[],
        &[form!(&[Numbers], Gives::Element)],
        "the sum of a collection's elements",
    ),
    function!(
        FunctionId::Context,
        "context",
        &[],
        &[form!(&[], Gives::Is(CqlType::Blob))],
        "what to write the row again with, so that it replaces what was read",
    ),
    function!(
        FunctionId::Count,
        "count",
        &[],
        &[form!(&[Any], Gives::Is(CqlType::Bigint))],
        "how many rows have a value; count(*) counts all",
    ),
    function!(FunctionId::CurrentDate, "current_date", &["currentdate"], DATE, "today, in UTC"),
    function!(
        FunctionId::CurrentTime,
        "current_time",
        &["currenttime"],
        TIME,
        "the time of day now, in UTC",
    ),
    function!(
        FunctionId::CurrentTimestamp,
        "current_timestamp",
        &["currenttimestamp"],
        TIMESTAMP,
        "the time now",
    ),
    function!(
        FunctionId::Now,
        "current_timeuuid",
        &["currenttimeuuid"],
        TIMEUUID,
        "a new id of the time now",
    ),
    function!(FunctionId::Exp, "exp", &[], NUMBER, "e to the power of a number"),
    function!(
        FunctionId::Floor,
        "floor",
        &[],
        &[
            Form {
                takes: &[Of(CqlType::Timestamp), Of(CqlType::Duration), Same],
                optional: 1,
                gives: Gives::Same,
            },
            Form {
                takes: &[Of(CqlType::Date), Of(CqlType::Duration), Same],
                optional: 1,
                gives: Gives::Same,
            },
            form!(&[Of(CqlType::Time), Of(CqlType::Duration)], Gives::Same),
        ],
        "the beginning of the span that a time lies in, counted from 1970 or from the third argument",
    ),
    function!(
        FunctionId::FromJson,
        "from_json",
        &["fromjson"],
        &[form!(&[Of(CqlType::Text)], Gives::Wanted)],
        "the value that a text of JSON stands for, in values only",
    ),
    function!(FunctionId::Log, "log", &[], NUMBER, "the natural logarithm of a number"),
    function!(FunctionId::Log10, "log10", &[], NUMBER, "the logarithm of a number to the base 10"),
    function!(
        FunctionId::MapKeys,
        "map_keys",
        &[],
        &[form!(&[Map], Gives::Keys)],
        "the keys of a map",
    ),
    function!(
        FunctionId::MapValues,
        "map_values",
        &[],
        &[form!(&[Map], Gives::Values)],
        "the values of a map",
    ),
    function!(
        FunctionId::MaskDefault,
        "mask_default",
        &[],
        ANY,
        "instead of a value one that is the same for all: **** or 0",
    ),
    function!(
        FunctionId::MaskHash,
        "mask_hash",
        &[],
        &[Form { takes: &[Any, Of(CqlType::Text)], optional: 1, gives: Gives::Is(CqlType::Blob) }],
        "instead of a value its hash: SHA-256, or SHA-224, SHA-384 or SHA-512",
    ),
    function!(
        FunctionId::MaskInner,
        "mask_inner",
        &[],
        PART_OF_TEXT,
        "a text with * for all but so many characters at its beginning and end",
    ),
    function!(FunctionId::MaskNull, "mask_null", &[], ANY, "null instead of a value"),
    function!(
        FunctionId::MaskOuter,
        "mask_outer",
        &[],
        PART_OF_TEXT,
        "a text with * for so many characters at its beginning and end",
    ),
    function!(
        FunctionId::MaskReplace,
        "mask_replace",
        &[],
        &[form!(&[Any, Same], Gives::Same)],
        "the second value instead of the first",
    ),
    function!(FunctionId::Max, "max", &[], ANY, "the greatest value of all rows"),
    function!(
        FunctionId::MaxTimeuuid,
        "max_timeuuid",
        &["maxtimeuuid"],
        BOUND_OF_TIMEUUIDS,
        "the greatest id of a time",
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
        "the least id of a time",
    ),
    function!(FunctionId::Now, "now", &[], TIMEUUID, "a new id of the time now"),
    function!(FunctionId::Round, "round", &[], NUMBER, "the nearest whole number"),
    function!(
        FunctionId::SiblingCount,
        "sibling_count",
        &[],
        &[form!(&[], Gives::Is(CqlType::Int))],
        "how many versions the row has",
    ),
    function!(
        FunctionId::SimilarityCosine,
        "similarity_cosine",
        &[],
        SIMILARITY,
        "how much two vectors point the same way, from 0 to 1",
    ),
    function!(
        FunctionId::SimilarityDotProduct,
        "similarity_dot_product",
        &[],
        SIMILARITY,
        "the same of vectors whose length is 1, in less time",
    ),
    function!(
        FunctionId::SimilarityEuclidean,
        "similarity_euclidean",
        &[],
        SIMILARITY,
        "how near two vectors lie to each other, from 0 to 1",
    ),
    function!(FunctionId::Sum, "sum", &[], NUMBER, "the sum of all rows"),
    function!(
        FunctionId::ToDate,
        "to_date",
        &["todate"],
        &[
            form!(&[Of(CqlType::Timestamp)], Gives::Is(CqlType::Date)),
            form!(&[Of(CqlType::Timeuuid)], Gives::Is(CqlType::Date)),
            form!(&[Of(CqlType::Date)], Gives::Is(CqlType::Date)),
            form!(&[Of(CqlType::Bigint)], Gives::Is(CqlType::Date)),
        ],
        "the day of a time",
    ),
    function!(
        FunctionId::ToJson,
        "to_json",
        &["tojson"],
        &[form!(&[Any], Gives::Is(CqlType::Text))],
        "a value as JSON",
    ),
    function!(
        FunctionId::ToTimestamp,
        "to_timestamp",
        &["totimestamp", "dateof"],
        &[
            form!(&[Of(CqlType::Timestamp)], Gives::Is(CqlType::Timestamp)),
            form!(&[Of(CqlType::Timeuuid)], Gives::Is(CqlType::Timestamp)),
            form!(&[Of(CqlType::Date)], Gives::Is(CqlType::Timestamp)),
        ],
        "the time of an id, or the beginning of a day",
    ),
    function!(
        FunctionId::ToUnixTimestamp,
        "to_unix_timestamp",
        &["tounixtimestamp", "unixtimestampof"],
        &[
            form!(&[Of(CqlType::Timestamp)], Gives::Is(CqlType::Bigint)),
            form!(&[Of(CqlType::Timeuuid)], Gives::Is(CqlType::Bigint)),
            form!(&[Of(CqlType::Date)], Gives::Is(CqlType::Bigint)),
            form!(&[Of(CqlType::Bigint)], Gives::Is(CqlType::Bigint)),
        ],
        "the milliseconds of a time since 1970",
    ),
    function!(
        FunctionId::Token,
        "token",
        &[],
        &[form!(&[Key], Gives::Is(CqlType::Bigint))],
        "where a partition key lies on the ring",
    ),
    function!(
        FunctionId::Ttl,
        "ttl",
        &[],
        &[form!(&[Column], Gives::Is(CqlType::Int))],
        "how many seconds a column has left",
    ),
    function!(
        FunctionId::Uuid,
        "uuid",
        &[],
        &[form!(&[], Gives::Is(CqlType::Uuid))],
        "a new random id",
    ),
    function!(
        FunctionId::WriteNode,
        "writenode",
        &[],
        &[form!(&[], Gives::Is(CqlType::Text))],
        "the node that wrote a version",
    ),
    function!(
        FunctionId::WriteTime,
        "writetime",
        &[],
        WRITE_TIME,
        "when a column was written, in microseconds; writetime() that of a version",
    ),
];

impl Function {
    /// The function that has this name, in lower case.
    pub fn find(name: &str) -> Option<&'static Self> {
        FUNCTIONS.iter().find(|function| function.name == name || function.others.contains(&name))
    }

    /// What it takes, in words: `one number`, `(timestamp, duration [, timestamp])`.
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
    /// What stands behind the name: `(timestamp, duration [, timestamp])`.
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
    fn what_a_function_takes_is_said_in_words() {
        for (name, takes) in [
            ("now", "nothing"),
            ("abs", "one number"),
            ("totimestamp", "one timestamp, timeuuid or date"),
            ("mask_inner", "(text, int, int [, text])"),
            ("mask_replace", "(value, value)"),
            (
                "floor",
                "(timestamp, duration [, timestamp]) or (date, duration [, date]) or (time, duration)",
            ),
        ] {
            assert_eq!(Function::find(name).unwrap().takes(), takes);
        }
    }
}
