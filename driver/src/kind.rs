//! Converts the `scylla` crate's column types to [`CqlType`]. A counter is treated as a `bigint`.

use scylla::cluster::metadata::{CollectionType, ColumnType, NativeType, UserDefinedType};
use scylla::frame::response::result::ColumnSpec;
use types::{CqlType, UserType};

/// Converts a type. Returns `None` if Starling does not support it.
pub(crate) fn known(theirs: &ColumnType<'_>) -> Option<CqlType> {
    match theirs {
        ColumnType::Native(native) => simple(native),
        ColumnType::Collection { frozen, typ } => {
            let kind = collection(typ)?;
            Some(if *frozen { CqlType::Frozen(Box::new(kind)) } else { kind })
        }
        ColumnType::Vector { typ, dimensions } => {
            Some(CqlType::Vector(Box::new(known(typ)?), *dimensions))
        }
        ColumnType::UserDefinedType { frozen, definition } => {
            let kind = user_defined(definition)?;
            Some(if *frozen { CqlType::Frozen(Box::new(kind)) } else { kind })
        }
        ColumnType::Tuple(of) => Some(CqlType::Tuple(of.iter().map(known).collect::<Option<_>>()?)),
        _ => None,
    }
}

pub(crate) fn is_counter(theirs: &ColumnType<'_>) -> bool {
    matches!(theirs, ColumnType::Native(NativeType::Counter))
}

/// Returns the columns with `bigint` in place of `counter`, or `None` if there is no counter.
///
/// The `scylla` crate accepts only its own type `Counter` for a counter. If a Rust type does not
/// match the real columns, the driver tries these, so that an `i64` works too.
pub(crate) fn counters_as_bigints<'a>(columns: &[ColumnSpec<'a>]) -> Option<Vec<ColumnSpec<'a>>> {
    let as_bigint = |column: &ColumnSpec<'a>| {
        if !is_counter(column.typ()) {
            return column.clone();
        }
        let bigint = ColumnType::Native(NativeType::BigInt);
        ColumnSpec::owned(column.name().to_owned(), bigint, column.table_spec().to_owned())
    };
    let has_counter = columns.iter().any(|column| is_counter(column.typ()));
    has_counter.then(|| columns.iter().map(as_bigint).collect())
}

fn simple(native: &NativeType) -> Option<CqlType> {
    Some(match native {
        NativeType::Ascii => CqlType::Ascii,
        NativeType::BigInt | NativeType::Counter => CqlType::Bigint,
        NativeType::Blob => CqlType::Blob,
        NativeType::Boolean => CqlType::Boolean,
        NativeType::Double => CqlType::Double,
        NativeType::Float => CqlType::Float,
        NativeType::Inet => CqlType::Inet,
        NativeType::Int => CqlType::Int,
        NativeType::Text => CqlType::Text,
        NativeType::Timestamp => CqlType::Timestamp,
        NativeType::Timeuuid => CqlType::Timeuuid,
        NativeType::Uuid => CqlType::Uuid,
        NativeType::TinyInt => CqlType::Tinyint,
        NativeType::SmallInt => CqlType::Smallint,
        NativeType::Varint => CqlType::Varint,
        NativeType::Decimal => CqlType::Decimal,
        NativeType::Date => CqlType::Date,
        NativeType::Time => CqlType::Time,
        NativeType::Duration => CqlType::Duration,
        _ => return None,
    })
}

fn collection(theirs: &CollectionType<'_>) -> Option<CqlType> {
    Some(match theirs {
        CollectionType::List(of) => CqlType::List(Box::new(known(of)?)),
        CollectionType::Set(of) => CqlType::Set(Box::new(known(of)?)),
        CollectionType::Map(key, value) => {
            CqlType::Map(Box::new(known(key)?), Box::new(known(value)?))
        }
        _ => return None,
    })
}

fn user_defined(theirs: &UserDefinedType<'_>) -> Option<CqlType> {
    let fields = theirs.field_types.iter();
    let fields = fields.map(|(name, of)| Some((name.to_string(), known(of)?)));
    let (names, kinds) = fields.collect::<Option<Vec<_>>>()?.into_iter().unzip();
    let keyspace = theirs.keyspace.to_string();
    let name = theirs.name.to_string();
    Some(CqlType::User(Box::new(UserType { keyspace, name, names, kinds })))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn native(native: NativeType) -> ColumnType<'static> {
        ColumnType::Native(native)
    }

    #[test]
    fn collections_of_known_types_are_known() {
        let typ = CollectionType::Map(
            Box::new(native(NativeType::Text)),
            Box::new(ColumnType::Collection {
                frozen: true,
                typ: CollectionType::Set(Box::new(native(NativeType::Uuid))),
            }),
        );
        let kind = known(&ColumnType::Collection { frozen: false, typ }).unwrap();
        assert_eq!(kind.to_string(), "map<text, frozen<set<uuid>>>");
        let fields = vec![native(NativeType::Decimal), native(NativeType::Duration)];
        let kind = known(&ColumnType::Tuple(fields)).unwrap();
        assert_eq!(kind.to_string(), "tuple<decimal, duration>");
    }
}
