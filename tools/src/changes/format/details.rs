//! Gives the values in an event's details the spelling that they have in its row.
//!
//! `change_details()` spells values like Cassandra's `to_json()`, and a row like `--format json`. A
//! consumer must be able to find a removed element in its copy by comparing the two.

use std::borrow::Cow;
use std::fmt;

use driver::Event;
use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};
use types::{CqlType, Value};

use super::timestamp;

/// The members of an object, in order. They stay text, because numbers may have any precision.
type Members<'a> = Vec<(String, &'a RawValue)>;

struct MembersVisitor;

/// Returns the details of an event as JSON.
pub(super) fn respelled(event: &Event) -> Cow<'_, str> {
    let text = event.details.as_deref().unwrap_or("null");
    let has_values = text.contains(r#""removed":"#) || text.contains(r#""clustering":"#);
    let respelled = has_values.then(|| respell(event, text)).flatten();
    respelled.map_or(text.into(), |details| details.to_string().into())
}

fn respell(event: &Event, details: &str) -> Option<Json> {
    // The clustering columns of a range delete are null.
    let key = event.key.columns().iter().enumerate();
    let clustering = key.filter(|(place, _)| event.key.raw(*place).is_none());
    map_object(details, |name, text| match name {
        "removed" => map_object(text, |name, elements| {
            let column = event.row.columns().iter().find(|column| column.name == name)?;
            match column.kind.as_ref()?.thawed() {
                CqlType::Set(of) | CqlType::Map(of, _) => array(std::iter::repeat(&**of), elements),
                _ => None,
            }
        }),
        "start" | "end" => map_object(text, |_, values| {
            array(clustering.clone().filter_map(|(_, column)| column.kind.as_ref()), values)
        }),
        _ => None,
    })
}

/// Parses an object, and replaces the members for which `replace` has a value.
fn map_object(text: &str, replace: impl Fn(&str, &str) -> Option<Json>) -> Option<Json> {
    let member = |(name, raw): (String, &RawValue)| {
        let value = replace(&name, raw.get()).or_else(|| serde_json::from_str(raw.get()).ok())?;
        Some((name, value))
    };
    members(text)?.into_iter().map(member).collect::<Option<Map<_, _>>>().map(Json::Object)
}

fn array<'k>(kinds: impl Iterator<Item = &'k CqlType>, text: &str) -> Option<Json> {
    kinds.zip(items(text)?).map(|(kind, it)| Some(parse(kind, it.get())?.to_json())).collect()
}

/// Parses the result of `to_json()`.
fn parse(kind: &CqlType, text: &str) -> Option<Value> {
    let all = |of: &CqlType| -> Option<Vec<Value>> {
        items(text)?.iter().map(|it| parse(of, it.get())).collect()
    };
    let field = |of: &CqlType, raw: &RawValue| match raw.get() {
        "null" => Some(None),
        text => parse(of, text).map(Some),
    };
    match kind.thawed() {
        CqlType::List(of) | CqlType::Vector(of, _) => all(of).map(Value::List),
        CqlType::Set(of) => all(of).map(Value::Set),
        CqlType::Map(key, of) => {
            let pair = |(name, value): (String, &RawValue)| {
                let is_scalar = key.thawed().native().is_some();
                let key = if is_scalar { scalar(key, &name) } else { parse(key, &name) };
                Some((key?, parse(of, value.get())?))
            };
            members(text)?.into_iter().map(pair).collect::<Option<_>>().map(Value::Map)
        }
        CqlType::Tuple(of) => {
            let fields = of.iter().zip(items(text)?).map(|(of, raw)| field(of, raw));
            fields.collect::<Option<_>>().map(Value::Tuple)
        }
        CqlType::User(user) => {
            let fields = user.fields().zip(members(text)?);
            let fields =
                fields.map(|((name, of), (_, raw))| Some((name.to_owned(), field(of, raw)?)));
            fields.collect::<Option<_>>().map(Value::User)
        }
        kind => scalar(kind, serde_json::from_str::<String>(text).as_deref().unwrap_or(text)),
    }
}

fn scalar(kind: &CqlType, text: &str) -> Option<Value> {
    match kind {
        _ if text.is_empty() => Some(Value::EMPTY),
        CqlType::Timestamp => {
            text.parse().ok().or_else(|| timestamp::from_json(text)).map(Value::Timestamp)
        }
        CqlType::Date => Value::parse(kind, text.trim_start_matches('+')).ok(),
        _ => Value::parse(kind, text).ok(),
    }
}

fn items(text: &str) -> Option<Vec<&RawValue>> {
    serde_json::from_str(text).ok()
}

fn members(text: &str) -> Option<Members<'_>> {
    serde_json::Deserializer::from_str(text).deserialize_map(MembersVisitor).ok()
}

impl<'a> Visitor<'a> for MembersVisitor {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
