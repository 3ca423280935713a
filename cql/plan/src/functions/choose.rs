//! Overload resolution: picks a function by its name and argument types.
//!
//! Constants and markers are untyped and take the type of the parameter. So `to_date('2020-01-01')`
//! and `to_date(at)` resolve to the same function.

use sql::{FunctionId, Literal, Parameter, ReturnType};
use types::CqlType;

use super::Function;
use crate::error::PlanError;

/// What is known about an argument before overload resolution.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ArgumentInfo<'a> {
    /// An expression of this type.
    Typed(&'a CqlType),
    /// An untyped constant.
    Constant(&'a Literal),
    /// An untyped bind marker.
    Marker,
}

/// Decides whether a parameter of the second type accepts an argument of the first.
type Accepts = fn(&CqlType, &CqlType) -> bool;

impl Function {
    /// Resolves the function for these arguments. Returns `None` if the name is unknown.
    ///
    /// # Errors
    /// Returns [`PlanError::Arguments`] if no overload matches, or [`PlanError::Untyped`] if an
    /// argument needs a type hint.
    pub(crate) fn choose(
        name: &str,
        given: &[ArgumentInfo<'_>],
        wanted: Option<&CqlType>,
    ) -> Result<Option<Self>, PlanError> {
        let Some(known) = sql::Function::find(name) else { return of_blob(name, given) };
        let matching = |accepts: Accepts| {
            known.forms.iter().filter_map(move |form| {
                let counts = form.takes.len() - form.optional..=form.takes.len();
                let takes =
                    counts.contains(&given.len()).then(|| kinds(form.takes, given, accepts));
                Some((form, takes??))
            })
        };
        // An argument of a merely compatible type must leave no choice between overloads. Cassandra
        // refuses `to_timestamp()` of a bigint, whose unit may not be milliseconds.
        let unambiguous = || {
            let mut found = matching(is_compatible);
            found.next().filter(|_| found.next().is_none() && known.id != FunctionId::ToTimestamp)
        };
        if let Some((form, takes)) = matching(is_assignable).next().or_else(unambiguous) {
            let gives = gives(&form.gives, takes.first(), wanted);
            let gives = gives.ok_or_else(|| PlanError::Untyped { term: format!("{name}()") })?;
            return Ok(Some(Self::Named { id: known.id, takes, gives }));
        }
        let is_open = |given: &ArgumentInfo<'_>| {
            matches!(given, ArgumentInfo::Marker | ArgumentInfo::Constant(Literal::Null))
        };
        let has_place = known.forms.iter().any(|form| form.takes.len() >= given.len());
        if has_place && given.iter().any(is_open) {
            return Err(PlanError::Untyped { term: format!("an argument of {name}()") });
        }
        Err(PlanError::Arguments { function: name.to_owned(), takes: known.takes() })
    }
}

/// Returns the type of each argument, or `None` if one does not match its parameter.
fn kinds(
    takes: &[Parameter],
    given: &[ArgumentInfo<'_>],
    accepts: Accepts,
) -> Option<Vec<CqlType>> {
    let vector = given.iter().find_map(|given| match given {
        ArgumentInfo::Typed(kind) if matches!(kind.thawed(), CqlType::Vector(..)) => Some(*kind),
        _ => None,
    });
    let mut kinds: Vec<CqlType> = Vec::with_capacity(given.len());
    for (parameter, given) in takes.iter().zip(given) {
        kinds.push(match (parameter, given) {
            // Both vectors of a similarity function have the same type.
            (Parameter::Vector, ArgumentInfo::Marker | ArgumentInfo::Constant(Literal::Null)) => {
                vector?.clone()
            }
            _ => kind(parameter, *given, kinds.first(), accepts)?,
        });
    }
    Some(kinds)
}

fn kind(
    parameter: &Parameter,
    given: ArgumentInfo<'_>,
    first: Option<&CqlType>,
    accepts: Accepts,
) -> Option<CqlType> {
    match (parameter, given) {
        (Parameter::Of(kind), ArgumentInfo::Typed(given)) => {
            let seen_as = if is_assignable(given, kind) { given } else { kind };
            accepts(given, kind).then(|| seen_as.clone())
        }
        (Parameter::Of(kind), ArgumentInfo::Constant(literal)) => {
            literal.value(kind).is_ok().then(|| kind.clone())
        }
        (Parameter::Of(kind), ArgumentInfo::Marker) => Some(kind.clone()),
        (Parameter::Same, ArgumentInfo::Typed(given)) => {
            first.filter(|first| first.thawed() == given.thawed()).cloned()
        }
        // A constant is checked against the type later, when it is encoded.
        (Parameter::Same, _) => first.cloned(),
        (Parameter::Text, ArgumentInfo::Marker) => Some(CqlType::Text),
        (_, ArgumentInfo::Marker) => None,
        (parameter, ArgumentInfo::Constant(literal)) => {
            kind_of(literal).ok().filter(|kind| fits(parameter, kind))
        }
        (parameter, ArgumentInfo::Typed(kind)) => fits(parameter, kind).then(|| kind.clone()),
    }
}

/// Whether a value of type `given` can be used as `wanted` without conversion.
pub(crate) fn is_assignable(given: &CqlType, wanted: &CqlType) -> bool {
    given.thawed() == wanted.thawed()
        || matches!(
            (given, wanted),
            (CqlType::Timeuuid, CqlType::Uuid) | (CqlType::Ascii, CqlType::Text)
        )
}

/// Whether the bytes of a value of type `given` also mean a value of type `wanted`. Cassandra
/// accepts these pairs, and also an `int` as a `date`.
pub(crate) fn is_compatible(given: &CqlType, wanted: &CqlType) -> bool {
    is_assignable(given, wanted)
        || matches!(
            (given, wanted),
            (_, CqlType::Blob)
                | (CqlType::Bigint, CqlType::Timestamp | CqlType::Time | CqlType::Varint)
                | (CqlType::Timestamp, CqlType::Bigint | CqlType::Varint)
                | (CqlType::Int, CqlType::Varint)
        )
}

fn fits(parameter: &Parameter, kind: &CqlType) -> bool {
    match (parameter, kind.thawed()) {
        (Parameter::Any, _)
        | (Parameter::Text, CqlType::Text | CqlType::Ascii)
        | (Parameter::Collection, CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..))
        | (Parameter::Elements, CqlType::List(_) | CqlType::Set(_))
        | (Parameter::Map, CqlType::Map(..)) => true,
        (Parameter::Vector, CqlType::Vector(of, _) | CqlType::List(of))
        | (Parameter::Numbers, CqlType::List(of) | CqlType::Set(of)) => of.is_number(),
        (Parameter::Number, kind) => kind.is_number(),
        _ => false,
    }
}

fn gives(gives: &ReturnType, first: Option<&CqlType>, wanted: Option<&CqlType>) -> Option<CqlType> {
    match (gives, first.map(CqlType::thawed)) {
        (ReturnType::Is(kind), _) => Some(kind.clone()),
        (ReturnType::Wanted, _) => wanted.cloned(),
        (ReturnType::Same, _) => first.cloned(),
        (ReturnType::Element, Some(CqlType::List(of) | CqlType::Set(of))) => {
            Some(CqlType::clone(of))
        }
        (ReturnType::Keys, Some(CqlType::Map(key, _))) => Some(CqlType::Set(key.clone())),
        (ReturnType::List, Some(kind)) => Some(CqlType::List(Box::new(kind.clone()))),
        (ReturnType::Values, Some(CqlType::Map(_, value))) => Some(CqlType::List(value.clone())),
        _ => None,
    }
}

/// Resolves `<type>asblob` and `blobas<type>`, with or without underscores.
fn of_blob(name: &str, given: &[ArgumentInfo<'_>]) -> Result<Option<Function>, PlanError> {
    let scalar = |name: &str| {
        let name = if name == "counter" { "bigint" } else { name };
        let kind = name.parse::<CqlType>().ok().filter(|_| !name.contains('<'));
        kind.filter(|kind| *kind != CqlType::Blob)
    };
    let as_blob = name.strip_suffix("_as_blob").or_else(|| name.strip_suffix("asblob"));
    let blob_as = name.strip_prefix("blob_as_").or_else(|| name.strip_prefix("blobas"));
    let (id, takes, gives) = match (as_blob.and_then(scalar), blob_as.and_then(scalar)) {
        (Some(kind), _) => (FunctionId::AsBlob, kind, CqlType::Blob),
        (_, Some(kind)) => (FunctionId::BlobAs, CqlType::Blob, kind),
        _ => return Ok(None),
    };
    let wanted =
        || PlanError::Arguments { function: name.to_owned(), takes: format!("one {takes}") };
    match kinds(&[Parameter::Of(takes.clone())], given, is_compatible) {
        Some(kinds) if given.len() == 1 => Ok(Some(Function::Named { id, takes: kinds, gives })),
        _ => Err(wanted()),
    }
}

/// Returns the default type of a constant.
pub(crate) fn kind_of(literal: &Literal) -> Result<CqlType, PlanError> {
    Ok(match literal {
        Literal::Null => return Err(PlanError::Untyped { term: "null".to_owned() }),
        Literal::Boolean(_) => CqlType::Boolean,
        Literal::Integer(digits) if digits.parse::<i32>().is_ok() => CqlType::Int,
        Literal::Integer(digits) if digits.parse::<i64>().is_ok() => CqlType::Bigint,
        Literal::Integer(_) => CqlType::Varint,
        Literal::Float(_) => CqlType::Double,
        Literal::Text(_) => CqlType::Text,
        Literal::Blob(_) => CqlType::Blob,
        Literal::Uuid(_) => CqlType::Uuid,
        Literal::Duration(_) => CqlType::Duration,
    })
}
