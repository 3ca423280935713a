//! The forms that one partition key of Starling can have in Cassandra.
//!
//! A client may omit the trailing null fields of a user-defined type. Each such form is a partition
//! of its own in Cassandra, and all are one in Starling. So the source lacks a row of the target
//! only if it lacks every form of its key.

use bytes::{BufMut as _, Bytes};
use shell::common::table::{Column, Role};
use types::{CqlType, collection, tuple};

/// The most forms of one key that are looked up.
const FORMS_MAX: usize = 64;

/// Whether a value of this type can have several forms.
pub(super) fn has_forms(kind: &CqlType) -> bool {
    matches!(kind, CqlType::User(_)) || kind.parts().into_iter().any(has_forms)
}

/// Returns all forms of a key, or `None` if they cannot be listed.
pub(super) fn of_key(columns: &[Column], key: &[Bytes]) -> Option<Vec<Vec<Bytes>>> {
    columns.iter().zip(key).try_fold(vec![Vec::new()], |keys, (column, value)| {
        // Cassandra compares clustering columns by value.
        let kind = if column.role == Role::Partition { &column.kind } else { &CqlType::Blob };
        let forms = of_value(kind, value)?.into_iter().map(|form| vec![Bytes::from(form)]);
        product(&keys, &forms.collect::<Vec<_>>())
    })
}

fn of_value(kind: &CqlType, value: &[u8]) -> Option<Vec<Vec<u8>>> {
    if !has_forms(kind) || value.is_empty() {
        return Some(vec![value.to_vec()]);
    }
    let kind = kind.thawed();
    match kind {
        CqlType::User(_) | CqlType::Tuple(_) => {
            let mut fields = tuple::fields(kind, value).collect::<Result<Vec<_>, _>>().ok()?;
            // Starling keeps the forms of a tuple apart, as Cassandra does.
            let mut required = fields.len();
            if let CqlType::User(user) = kind {
                required = fields.iter().rposition(|it| it.1.is_some()).map_or(1, |at| at + 1);
                fields.resize(user.kinds.len(), (kind, None));
            }
            let (mut forms, mut prefixes) = (Vec::new(), vec![Vec::new()]);
            for (count, (kind, field)) in (1..).zip(fields) {
                prefixes = product(&prefixes, &of_part(kind, field)?)?;
                if count >= required {
                    forms.extend_from_slice(&prefixes);
                }
            }
            Some(forms)
        }
        CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) => {
            let elements = collection::elements(kind, value).ok()?;
            let mut parts = kind.parts().into_iter().cycle().zip(elements);
            parts.try_fold(vec![value.get(..4)?.to_vec()], |forms, (kind, element)| {
                product(&forms, &of_part(kind, Some(element.ok()?))?)
            })
        }
        _ => None,
    }
}

/// Returns the forms of a field or an element, each after its length.
fn of_part(kind: &CqlType, value: Option<&[u8]>) -> Option<Vec<Vec<u8>>> {
    let Some(value) = value else { return Some(vec![(-1_i32).to_be_bytes().to_vec()]) };
    let framed = |form: Vec<u8>| {
        let mut bytes = u32::try_from(form.len()).ok()?.to_be_bytes().to_vec();
        bytes.put_slice(&form);
        Some(bytes)
    };
    of_value(kind, value)?.into_iter().map(framed).collect()
}

/// Appends each tail to each head.
fn product<T: Clone>(heads: &[Vec<T>], tails: &[Vec<T>]) -> Option<Vec<Vec<T>>> {
    let all = heads.iter().flat_map(|head| tails.iter().map(|tail| [&head[..], tail].concat()));
    (heads.len() * tails.len() <= FORMS_MAX).then(|| all.collect())
}

#[cfg(test)]
mod tests {
    use types::UserType;

    use super::*;

    #[test]
    fn each_nested_value_may_omit_its_trailing_nulls() {
        let (names, kinds) = (vec!["a".to_owned(), "b".to_owned()], vec![CqlType::Blob; 2]);
        let user = UserType { keyspace: "k".to_owned(), name: "u".to_owned(), names, kinds };
        let list = CqlType::List(Box::new(CqlType::User(Box::new(user))));
        let short: &[u8] = &[0, 0, 0, 5, 0, 0, 0, 1, 7];
        let long: &[u8] = &[0, 0, 0, 9, 0, 0, 0, 1, 7, 255, 255, 255, 255];
        let of = |one: &[u8], other: &[u8]| [&[0, 0, 0, 2], one, other].concat();
        let all = [of(short, short), of(short, long), of(long, short), of(long, long)];
        for form in &all {
            assert_eq!(of_value(&list, form).unwrap(), all);
        }
        assert_eq!(of_value(&list, &[vec![0, 0, 0, 7], long.repeat(7)].concat()), None);
    }
}
