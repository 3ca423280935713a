//! Serialized bind values, and their creation from Rust values.

use bytes::{Buf, Bytes};
use scylla::frame::response::result::ColumnSpec;
use scylla::serialize::SerializationError;
use scylla::serialize::row::{RowSerializationContext, SerializeRow};
use scylla::serialize::writers::RowWriter;

use crate::kind::counters_as_bigints;

/// Serialized values, one for each marker or column.
#[derive(Debug, Clone)]
pub(crate) struct Values(pub(crate) Vec<Cell>);

/// One serialized value.
#[derive(Debug, Clone)]
pub(crate) enum Cell {
    Value(Bytes),
    Null,
    /// The statement leaves the column unchanged.
    Unset,
}

impl Values {
    /// Serializes a tuple or a struct in the order of these columns.
    pub(crate) fn serialized<T: SerializeRow + ?Sized>(
        row: &T,
        columns: &[ColumnSpec<'_>],
    ) -> Result<Self, String> {
        Self::serialized_as(row, columns).or_else(|error| match counters_as_bigints(columns) {
            Some(columns) => Self::serialized_as(row, &columns),
            None => Err(error),
        })
    }

    fn serialized_as<T: SerializeRow + ?Sized>(
        row: &T,
        columns: &[ColumnSpec<'_>],
    ) -> Result<Self, String> {
        let mut written = Vec::new();
        let mut writer = RowWriter::new(&mut written);
        let context = RowSerializationContext::from_specs(columns);
        row.serialize(&context, &mut writer).map_err(|error| error.to_string())?;
        let mut rest = Bytes::from(written);
        let cell = |column: &ColumnSpec<'_>| {
            Cell::read(&mut rest).map_err(|why| format!("{}: {why}", column.name()))
        };
        columns.iter().map(cell).collect::<Result<_, _>>().map(Self)
    }
}

impl From<Vec<Option<Bytes>>> for Values {
    fn from(values: Vec<Option<Bytes>>) -> Self {
        Self(values.into_iter().map(|value| value.map_or(Cell::Null, Cell::Value)).collect())
    }
}

impl SerializeRow for Values {
    fn serialize(
        &self,
        _: &RowSerializationContext<'_>,
        writer: &mut RowWriter<'_>,
    ) -> Result<(), SerializationError> {
        for value in &self.0 {
            let cell = writer.make_cell_writer();
            match value {
                Cell::Value(bytes) => cell.set_value(bytes).map_err(SerializationError::new)?,
                Cell::Null => cell.set_null(),
                Cell::Unset => cell.set_unset(),
            };
        }
        Ok(())
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Cell {
    /// Reads the next value: a four-byte length followed by the bytes.
    fn read(rest: &mut Bytes) -> Result<Self, &'static str> {
        const NULL: i32 = -1;
        const UNSET: i32 = -2;
        match rest.try_get_i32() {
            Ok(NULL) => Ok(Self::Null),
            Ok(UNSET) => Ok(Self::Unset),
            Ok(length) => {
                let length = usize::try_from(length).map_err(|_| "negative length")?;
                let is_whole = rest.len() >= length;
                is_whole.then(|| Self::Value(rest.split_to(length))).ok_or("truncated value")
            }
            Err(_) => Err("no value"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_as_they_are() {
        let mut values =
            Values::from(vec![Some(Bytes::from_static(&[7, 8])), None, Some(Bytes::new())]);
        values.0.push(Cell::Unset);
        let mut written = Vec::new();
        let mut writer = RowWriter::new(&mut written);
        values.serialize(&RowSerializationContext::empty(), &mut writer).unwrap();
        assert_eq!(writer.value_count(), 4);
        assert_eq!(written, [0, 0, 0, 2, 7, 8, 255, 255, 255, 255, 0, 0, 0, 0, 255, 255, 255, 254]);
        assert!(!values.is_empty() && Values(Vec::new()).is_empty());
    }
}
