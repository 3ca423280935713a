//! The options after WITH: their names, and the kinds of their values.
//!
//! A constant of any kind passes for its text, as in Cassandra: `5` and `'5'` say the same. Callers:
//! `keyspace`, `options`, `storage`. Pure.

use std::str::FromStr;

use schema::{Conflict, SpeculativeRetry};
use sql::{Literal, Property, PropertyValue};

use crate::error::DefinitionError;
use crate::error::PlanError;
use crate::kept::plain;

/// An option that is a map of texts, as `replication` is.
pub(super) fn map(property: &Property) -> Result<Vec<(String, String)>, DefinitionError> {
    let wrong = || wrong(property, "a map");
    let PropertyValue::Map(pairs) = &property.value else { return Err(wrong()) };
    let pair = |(key, value): &(Literal, Literal)| Some((plain(key)?, plain(value)?));
    pairs.iter().map(|both| pair(both).ok_or_else(wrong)).collect()
}

/// An option that is a text.
pub(super) fn text(property: &Property) -> Result<String, DefinitionError> {
    match &property.value {
        PropertyValue::Literal(literal) => plain(literal),
        PropertyValue::Word(_) | PropertyValue::Map(_) => None,
    }
    .ok_or_else(|| wrong(property, "a string"))
}

/// An option that is true or false.
pub(super) fn boolean(property: &Property) -> Result<bool, DefinitionError> {
    let word = match &property.value {
        PropertyValue::Word(name) => name.text.clone(),
        _ => text(property)?,
    };
    match word.to_ascii_lowercase().as_str() {
        "true" | "yes" | "1" => Ok(true),
        "false" | "no" | "0" => Ok(false),
        _ => Err(DefinitionError::Boolean { property: property.name.text.clone(), given: word }),
    }
}

/// An option that is a whole number.
pub(super) fn integer(property: &Property) -> Result<i32, DefinitionError> {
    number(property, "integer")
}

/// An option that is a number.
pub(super) fn double(property: &Property) -> Result<f64, DefinitionError> {
    number(property, "double")
}

fn number<N: FromStr>(property: &Property, kind: &'static str) -> Result<N, DefinitionError> {
    let given = text(property)?;
    given.trim().parse().map_err(|_| DefinitionError::Number {
        kind,
        property: property.name.text.clone(),
        given,
    })
}

/// The conflict mode of a table, or of a keyspace's tables.
pub(super) fn conflict(property: &Property) -> Result<Conflict, PlanError> {
    let given = text(property)?;
    match given.to_ascii_lowercase().as_str() {
        "siblings" => Ok(Conflict::Siblings),
        "lww" => Ok(Conflict::Lww),
        _ => Err(DefinitionError::Conflict { given }.into()),
    }
}

/// When reads ask one replica more. Of `MIN()` and `MAX()` the percentile counts.
pub(super) fn speculative_retry(property: &Property) -> Result<SpeculativeRetry, PlanError> {
    let given = text(property)?;
    let policy = given.parse().ok().or_else(|| hybrid_policy(&given).map(|(_, [first, _])| first));
    policy.ok_or_else(|| DefinitionError::SpeculativeRetry { given }.into())
}

/// `MIN(99p,50ms)` or `MAX(…)`: that word, the percentile and the time, which may come in any order.
pub(super) fn hybrid_policy(text: &str) -> Option<(String, [SpeculativeRetry; 2])> {
    use SpeculativeRetry::{After, Percentile};
    let (which, both) = text.trim().strip_suffix(')')?.split_once('(')?;
    let which = which.trim().to_ascii_uppercase();
    let (first, second) = both.split_once(',')?;
    let both = match (first.parse().ok()?, second.parse().ok()?) {
        (part @ Percentile(_), time @ After { .. })
        | (time @ After { .. }, part @ Percentile(_)) => [part, time],
        _ => return None,
    };
    matches!(which.as_str(), "MIN" | "MAX").then_some((which, both))
}

/// An option that nothing has.
pub(super) fn unknown(property: &Property) -> DefinitionError {
    DefinitionError::UnknownProperty { property: property.name.text.clone() }
}

pub(super) fn wrong(property: &Property, expected: &'static str) -> DefinitionError {
    DefinitionError::PropertyValue { property: property.name.text.clone(), expected }
}
