//! The encoding of tuples and user-defined types: one nullable value per field.
//!
//! Missing trailing fields are null.
//!
//! ```text
//! tuple<int, text> (7, null)    00 00 00 04 | 00 00 00 07 | FF FF FF FF
//! ```
//!
//! Specification: native protocol v4, §6.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::collection::put_element;
use crate::{CqlType, ValueError, validate};

/// Iterates over the fields of a serialized tuple with their types; `None` is null. Missing
/// trailing fields are not returned.
///
/// Iteration ends after the first error.
pub fn fields<'a>(kind: &'a CqlType, bytes: &'a [u8]) -> Fields<'a> {
    let of = match kind.thawed() {
        CqlType::Tuple(of) => of.as_slice(),
        CqlType::User(user) => user.kinds.as_slice(),
        _ => &[],
    };
    Fields { kind, of, rest: bytes }
}

/// An iterator over the fields of a tuple; see [`fields`].
#[derive(Debug, Clone)]
pub struct Fields<'a> {
    kind: &'a CqlType,
    of: &'a [CqlType],
    rest: &'a [u8],
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(&'a CqlType, Option<&'a [u8]>), ValueError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let item = self.take();
        if item.is_err() {
            (self.of, self.rest) = (&[], &[]);
        }
        Some(item)
    }
}

impl<'a> Fields<'a> {
    fn take(&mut self) -> Result<(&'a CqlType, Option<&'a [u8]>), ValueError> {
        let truncated = || ValueError::Truncated { kind: self.kind.clone() };
        let Some((of, others)) = self.of.split_first() else {
            let (kind, len) = (self.kind.clone(), self.rest.len());
            return Err(ValueError::Trailing { kind, len });
        };
        self.of = others;
        let (len, rest) = self.rest.split_first_chunk::<4>().ok_or_else(truncated)?;
        let len = i32::from_be_bytes(*len);
        if len < 0 {
            self.rest = rest;
            return Ok((of, None));
        }
        let len = usize::try_from(len).map_err(|_| truncated())?;
        let (field, rest) = rest.split_at_checked(len).ok_or_else(truncated)?;
        self.rest = rest;
        Ok((of, Some(field)))
    }
}

/// Replaces fields of a user-defined type's value by index; a `None` change sets the field to null.
/// Returns `None` if all fields are then null.
///
/// # Errors
/// [`ValueError`] if the value or a field is invalid for its type.
pub fn with_fields(
    kind: &CqlType,
    value: Option<&[u8]>,
    changes: &BTreeMap<u16, Option<Bytes>>,
) -> Result<Option<Vec<u8>>, ValueError> {
    let CqlType::User(user) = kind.thawed() else {
        return Err(ValueError::Mismatch { kind: kind.clone(), value: "a field" });
    };
    let before = fields(kind, value.unwrap_or_default()).map(|field| field.map(|(_, of)| of));
    let mut now = before.collect::<Result<Vec<_>, _>>()?;
    now.resize(user.kinds.len(), None);
    for (place, change) in changes {
        let place = usize::from(*place);
        let (Some(field), Some(of)) = (now.get_mut(place), user.kinds.get(place)) else {
            let (kind, field) = (kind.clone(), place.to_string());
            return Err(ValueError::NoField { kind, field });
        };
        change.as_deref().map_or(Ok(()), |change| validate(of, change))?;
        *field = change.as_deref();
    }
    let Some(last) = now.iter().rposition(Option::is_some) else { return Ok(None) };
    now.truncate(last + 1);
    let mut out = Vec::new();
    for field in now {
        match field {
            Some(field) => put_element(kind, &mut out, |out| {
                out.extend_from_slice(field);
                Ok(())
            })?,
            None => put_null(&mut out),
        }
    }
    Ok(Some(out))
}

/// Appends a null field.
pub(crate) fn put_null(out: &mut Vec<u8>) {
    out.extend_from_slice(&(-1_i32).to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{UserType, Value};

    #[test]
    fn fields_change_one_by_one_and_a_value_of_nulls_is_none() {
        let user = UserType {
            keyspace: "ks".to_owned(),
            name: "address".to_owned(),
            names: vec!["street".to_owned(), "number".to_owned()],
            kinds: vec![CqlType::Text, CqlType::Int],
        };
        let kind = CqlType::User(Box::new(user));
        let street = BTreeMap::from([(0, Some(Bytes::from_static(b"Elm")))]);
        let made = with_fields(&kind, None, &street).unwrap().unwrap();
        let shown = Value::decode(&kind, &made).unwrap().to_string();
        assert_eq!(shown, "{street: 'Elm', number: null}");
        assert_eq!(with_fields(&kind, Some(&made), &BTreeMap::from([(0, None)])), Ok(None));
        let wrong = BTreeMap::from([(1, Some(Bytes::from_static(b"7")))]);
        assert!(matches!(with_fields(&kind, None, &wrong), Err(ValueError::Length { .. })));
        let behind = BTreeMap::from([(2, None)]);
        assert!(matches!(with_fields(&kind, None, &behind), Err(ValueError::NoField { .. })));
    }
}
