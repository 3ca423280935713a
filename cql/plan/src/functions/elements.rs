//! Collection functions: keys, values, slices, constructors, and aggregates over elements.

use std::borrow::Cow;

use sql::FunctionId;
use types::CqlType;
use types::collection::{elements, normalise};
use types::key::encode_comparable;

use crate::error::PlanError;
use crate::total::Aggregate;

/// A function of one collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OfElements {
    /// `map_keys()`, a set.
    Keys,
    /// `map_values()`, a list.
    Values,
    /// `collection_count()` and the other collection aggregates.
    Aggregate(Aggregate),
}

impl OfElements {
    pub(super) fn of_id(id: FunctionId) -> Option<Self> {
        Some(match id {
            FunctionId::MapKeys => Self::Keys,
            FunctionId::MapValues => Self::Values,
            FunctionId::CollectionAvg => Self::Aggregate(Aggregate::Avg),
            FunctionId::CollectionCount => Self::Aggregate(Aggregate::Count),
            FunctionId::CollectionMax => Self::Aggregate(Aggregate::Max),
            FunctionId::CollectionMin => Self::Aggregate(Aggregate::Min),
            FunctionId::CollectionSum => Self::Aggregate(Aggregate::Sum),
            _ => return None,
        })
    }

    /// Evaluates the function. Error messages call it `function`.
    pub(super) fn of(
        self,
        function: &'static str,
        kind: &CqlType,
        bytes: &[u8],
    ) -> Result<Option<Vec<u8>>, PlanError> {
        let refused = |source| PlanError::Value { name: format!("{function}()"), source };
        // The write times and TTLs of a column's parts can be null, which does not count.
        let parts =
            elements(kind, bytes).map_err(refused)?.nullable().filter_map(Result::transpose);
        let parts: Vec<&[u8]> = parts.collect::<Result<_, _>>().map_err(refused)?;
        let is_map = matches!(kind.thawed(), CqlType::Map(..));
        let count = if is_map { parts.len() / 2 } else { parts.len() };
        let joined = |first: usize| {
            let each = parts.iter().skip(first).step_by(2);
            let mut out = i32::try_from(count).unwrap_or(i32::MAX).to_be_bytes().to_vec();
            for part in each {
                out.extend(i32::try_from(part.len()).unwrap_or(i32::MAX).to_be_bytes());
                out.extend_from_slice(part);
            }
            out
        };
        match (self, kind.thawed()) {
            (Self::Keys, _) => Ok(Some(joined(0))),
            (Self::Values, _) => Ok(Some(joined(1))),
            (Self::Aggregate(total), CqlType::Set(of) | CqlType::List(of))
                if total != Aggregate::Count =>
            {
                let mut running = total.begin(CqlType::clone(of)).named(function);
                parts.iter().try_for_each(|part| running.add(Some(part)))?;
                running.finish()
            }
            (Self::Aggregate(_), _) => {
                Ok(Some(i32::try_from(count).unwrap_or(i32::MAX).to_be_bytes().to_vec()))
            }
        }
    }
}

/// Returns the elements between two inclusive bounds. The bounds are keys for a map, elements for a
/// set and indexes for a list.
pub(super) fn slice(
    kind: &CqlType,
    collection: &[u8],
    (from, to): (Option<&[u8]>, Option<&[u8]>),
) -> Result<Vec<u8>, PlanError> {
    let refused = |source| PlanError::Value { name: "a collection".to_owned(), source };
    let parts: Vec<&[u8]> =
        elements(kind, collection).map_err(refused)?.collect::<Result<_, _>>().map_err(refused)?;
    let (by, width) = match kind.thawed() {
        CqlType::Map(key, _) => (&**key, 2),
        CqlType::Set(of) => (&**of, 1),
        _ => (&CqlType::Int, 1),
    };
    let order = |key: &[u8]| {
        let mut sorts_as = Vec::with_capacity(key.len() + 3);
        encode_comparable(by, key, &mut sorts_as).map_err(refused)?;
        Ok::<_, PlanError>(sorts_as)
    };
    let (from, to) = (from.map(order).transpose()?, to.map(order).transpose()?);
    let (mut out, mut count) = (vec![0; 4], 0_i32);
    for (place, element) in parts.chunks(width).enumerate() {
        let place = i32::try_from(place).unwrap_or(i32::MAX).to_be_bytes();
        let is_list = matches!(kind.thawed(), CqlType::List(_));
        let key = order(if is_list { &place } else { element[0] })?;
        let is_in = from.as_ref().is_none_or(|from| *from <= key)
            && to.as_ref().is_none_or(|to| key <= *to);
        if is_in {
            count += 1;
            for part in element {
                put(part, &mut out);
            }
        }
    }
    out[..4].copy_from_slice(&count.to_be_bytes());
    Ok(out)
}

/// Builds a collection or tuple. For a map, `values` alternates keys and values.
pub(super) fn made(kind: &CqlType, values: &[Option<Vec<u8>>]) -> Result<Vec<u8>, PlanError> {
    if let CqlType::Vector(of, _) = kind.thawed() {
        return vector(kind, of, values);
    }
    let mut out = match kind.thawed() {
        CqlType::Tuple(_) => Vec::new(),
        CqlType::Map(..) => length(values.len() / 2).to_vec(),
        _ => length(values.len()).to_vec(),
    };
    for value in values {
        match (value, kind.thawed()) {
            (Some(value), _) => put(value, &mut out),
            (None, CqlType::Tuple(_)) => out.extend((-1_i32).to_be_bytes()),
            (None, kind) => return Err(PlanError::Null { name: format!("an element of {kind}") }),
        }
    }
    let refused = |source| PlanError::Value { name: kind.to_string(), source };
    normalise(kind, &out).map(Cow::into_owned).map_err(refused)
}

/// Builds a vector, which is serialized differently from collections.
fn vector(kind: &CqlType, of: &CqlType, values: &[Option<Vec<u8>>]) -> Result<Vec<u8>, PlanError> {
    let null = || PlanError::Null { name: format!("an element of {kind}") };
    let refused = |source| PlanError::Value { name: kind.to_string(), source };
    let values: Vec<_> =
        values.iter().map(Option::as_deref).collect::<Option<_>>().ok_or_else(null)?;
    let joined = types::vector::joined(of, values.into_iter()).map_err(refused)?;
    normalise(kind, &joined).map(Cow::into_owned).map_err(refused)
}

fn put(part: &[u8], out: &mut Vec<u8>) {
    out.extend(length(part.len()));
    out.extend_from_slice(part);
}

/// Encodes a length. The protocol limits lengths to `i32::MAX`.
fn length(len: usize) -> [u8; 4] {
    i32::try_from(len).unwrap_or(i32::MAX).to_be_bytes()
}
