//! Parses the values of the options in a WITH clause.
//!
//! As in Cassandra, any constant is treated as its text: `5` and `'5'` are equivalent.

use std::str::FromStr;

use schema::{Conflict, SpeculativeRetry};
use sql::{Literal, Property, PropertyValue};

use crate::error::DefinitionError;
use crate::error::PlanError;
use crate::kept::plain;

/// Parses a map of strings, such as `replication`.
pub(super) fn map(property: &Property) -> Result<Vec<(String, String)>, DefinitionError> {
    let PropertyValue::Map(pairs) = &property.value else { return Err(wrong(property, "a map")) };
    let wrong = || wrong(property, "a map of strings, numbers and booleans, without null");
    let pair = |(key, value): &(Literal, Literal)| Some((plain(key)?, plain(value)?));
    pairs.iter().map(|both| pair(both).ok_or_else(wrong)).collect()
}

/// Parses a string option.
pub(super) fn text(property: &Property) -> Result<String, DefinitionError> {
    match &property.value {
        PropertyValue::Literal(literal) => plain(literal),
        PropertyValue::Word(_) | PropertyValue::Map(_) => None,
    }
    .ok_or_else(|| wrong(property, "a string"))
}

/// Parses a boolean option.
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

/// Parses an integer option.
pub(super) fn integer(property: &Property) -> Result<i32, DefinitionError> {
    number(property, "integer")
}

/// Parses a floating-point option.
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

/// Parses the conflict mode of a table or keyspace.
pub(super) fn conflict(property: &Property) -> Result<Conflict, PlanError> {
    let given = text(property)?;
    match given.to_ascii_lowercase().as_str() {
        "siblings" => Ok(Conflict::Siblings),
        "merge" => Ok(Conflict::Merge),
        "lww" => Ok(Conflict::Lww),
        _ => Err(DefinitionError::Conflict { given }.into()),
    }
}

/// Parses a speculative retry policy. For `MIN()` and `MAX()`, only the percentile is used.
pub(super) fn speculative_retry(property: &Property) -> Result<SpeculativeRetry, PlanError> {
    let given = text(property)?;
    let policy = given.parse().ok().or_else(|| hybrid_policy(&given).map(|(_, [first, _])| first));
    policy.ok_or_else(|| DefinitionError::SpeculativeRetry { given }.into())
}

/// Parses `MIN(99p,50ms)` or `MAX(…)`, with the arguments in either order. Returns the function
/// name, the percentile and the time.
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

/// Builds the error for an unknown option.
pub(super) fn unknown(property: &Property) -> DefinitionError {
    DefinitionError::UnknownProperty { property: property.name.text.clone() }
}

pub(super) fn wrong(property: &Property, expected: &'static str) -> DefinitionError {
    DefinitionError::PropertyValue { property: property.name.text.clone(), expected }
}
