//! Serializes Rust values into column bytes.

use bytes::Bytes;
use scylla::frame::response::result::ColumnSpec;
use scylla::serialize::row::SerializeRow;

use crate::values::{Cell, Values};

/// The bytes of each column, or `None` for null.
pub(super) type Cells = Vec<Option<Bytes>>;

/// The bytes of the columns of a primary key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyCells(pub(crate) Vec<Bytes>);

/// Serializes a value in the order of these columns.
pub(super) fn cells<T: SerializeRow + ?Sized>(
    value: &T,
    columns: &[ColumnSpec<'_>],
) -> Result<Cells, String> {
    let cell = |(cell, column): (Cell, &ColumnSpec<'_>)| match cell {
        Cell::Value(bytes) => Ok(Some(bytes)),
        Cell::Null => Ok(None),
        Cell::Unset => Err(format!(
            "{}: unset values are not supported: leave the column out of the type",
            column.name()
        )),
    };
    Values::serialized(value, columns)?.0.into_iter().zip(columns).map(cell).collect()
}

/// Serializes a key for these columns. Fails if a part is null.
pub(super) fn key_cells<K: SerializeRow + ?Sized>(
    key: &K,
    columns: &[ColumnSpec<'_>],
) -> Result<KeyCells, String> {
    let cells = cells(key, columns)?.into_iter().zip(columns);
    let not_null =
        cells.map(|(cell, column)| cell.ok_or_else(|| format!("{} is null", column.name())));
    not_null.collect::<Result<_, _>>().map(KeyCells)
}

#[cfg(test)]
mod tests {
    use scylla::cluster::metadata::{ColumnType, NativeType};
    use scylla::frame::response::result::TableSpec;
    use scylla::value::MaybeUnset;

    use super::*;

    fn columns(names: &[(&str, NativeType)]) -> Vec<ColumnSpec<'static>> {
        let spec = |(name, kind): &(&str, NativeType)| {
            let table = TableSpec::owned("k".to_owned(), "t".to_owned());
            ColumnSpec::owned((*name).to_owned(), ColumnType::Native(kind.clone()), table)
        };
        names.iter().map(spec).collect()
    }

    #[test]
    fn keys_of_another_length_or_type_or_with_a_null_are_refused() {
        let one = columns(&[("a", NativeType::Int)]);
        assert!(key_cells(&(1, 2), &one).is_err());
        assert!(key_cells(&("text",), &one).is_err());
        assert_eq!(key_cells(&(None::<i32>,), &one).unwrap_err(), "a is null");
        let unset = key_cells(&(MaybeUnset::<i32>::Unset,), &one).unwrap_err();
        assert!(unset.starts_with("a: unset values are not supported"), "{unset}");
    }
}
