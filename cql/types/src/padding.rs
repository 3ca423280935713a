//! Restores the trailing null fields of user-defined types, for results.
//!
//! Stored values and keys omit these fields, so that their bytes stay the same when a type gains a
//! field. Cassandra and its drivers encode every field.

use crate::collection::{elements, put_element};
use crate::tuple::{fields, put_null};
use crate::{CqlType, ValueError, vector};

impl CqlType {
    /// Returns whether this type is or contains a user-defined type.
    pub fn has_user_type(&self) -> bool {
        matches!(self, Self::User(_)) || self.parts().into_iter().any(Self::has_user_type)
    }
}

/// Returns a value with all fields of its user-defined types, at every depth. Returns `None` if the
/// value is invalid or the result is longer than `bytes_max`.
pub fn with_all_fields(kind: &CqlType, value: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(value.len());
    put(kind, value, &mut bytes_max.checked_sub(value.len())?, &mut out).ok()?;
    Some(out)
}

/// Appends a value. `room` is the number of bytes by which it may still grow.
fn put(
    kind: &CqlType,
    value: &[u8],
    room: &mut usize,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    let mut put_collection = |sides: [&CqlType; 2], out: &mut Vec<u8>| {
        let each = elements(kind, value)?;
        out.extend_from_slice(&value[..4]);
        each.zip(sides.into_iter().cycle()).try_for_each(|(element, of)| {
            put_element(kind, out, |out| put(of, element?, room, out))
        })
    };
    match kind.thawed() {
        CqlType::List(of) | CqlType::Set(of) => put_collection([of, of], out),
        CqlType::Map(key, of) => put_collection([key, of], out),
        CqlType::Vector(of, _) => vector::elements(kind, value).try_for_each(|element| {
            vector::put_element(of, out, |out| put(of, element?, room, out))
        }),
        CqlType::Tuple(_) => put_fields(kind, 0, value, room, out),
        CqlType::User(user) => put_fields(kind, user.kinds.len(), value, room, out),
        _ => {
            out.extend_from_slice(value);
            Ok(())
        }
    }
}

/// Appends the fields of a value, and then nulls until there are `count` fields.
fn put_fields(
    kind: &CqlType,
    mut count: usize,
    value: &[u8],
    room: &mut usize,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    for field in fields(kind, value) {
        count = count.saturating_sub(1);
        match field? {
            (of, Some(field)) => put_element(kind, out, |out| put(of, field, room, out))?,
            (_, None) => put_null(out),
        }
    }
    let too_large = || ValueError::TooLarge { kind: kind.clone() };
    *room = room.checked_sub(count * size_of::<i32>()).ok_or_else(too_large)?;
    (0..count).for_each(|_| put_null(out));
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::collection::normalise;
    use crate::{UserType, Value};

    fn pair() -> CqlType {
        CqlType::User(Box::new(UserType {
            keyspace: "app".to_owned(),
            name: "pair".to_owned(),
            names: vec!["a".to_owned(), "b".to_owned()],
            kinds: vec![CqlType::Int; 2],
        }))
    }

    fn first_only(a: i32) -> Value {
        Value::User(vec![("a".to_owned(), Some(Value::Int(a)))])
    }

    #[test]
    fn trailing_null_fields_are_restored_if_they_fit() {
        let stored = first_only(1).encode(&pair()).unwrap();
        assert_eq!(stored, [0, 0, 0, 4, 0, 0, 0, 1]);
        let whole = [0, 0, 0, 4, 0, 0, 0, 1, 0xFF, 0xFF, 0xFF, 0xFF];
        assert_eq!(with_all_fields(&pair(), &stored, 12).unwrap(), whole);
        assert_eq!(with_all_fields(&pair(), &stored, 11), None);
    }

    proptest! {
        #[test]
        fn padding_keeps_the_stored_form(keys in prop::collection::btree_set(0..9, 0..5)) {
            let list = CqlType::Vector(Box::new(CqlType::Tuple(vec![pair(), CqlType::Int])), 1);
            let kind = CqlType::Map(Box::new(pair()), Box::new(list));
            let inner = |a| Value::List(vec![Value::Tuple(vec![Some(first_only(a))])]);
            let map = Value::Map(keys.iter().map(|a| (first_only(*a), inner(*a))).collect());
            let stored = map.encode(&kind).unwrap();
            let padded = with_all_fields(&kind, &stored, usize::MAX).unwrap();
            prop_assert_eq!(padded.len(), stored.len() + 8 * keys.len());
            prop_assert_eq!(normalise(&kind, &padded).unwrap(), stored);
        }
    }
}
