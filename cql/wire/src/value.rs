//! The values that a client binds to a statement's markers.
//!
//! [`Values`] is one slice of the request's buffer. Decoding the request validates every length and
//! name once, so [`Values::iter`] neither allocates nor fails. The `types` crate interprets each
//! value's bytes according to its marker's type.

use bytes::Bytes;

use crate::notation::Reader;
use crate::request::RequestError;

/// The value bound to one marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Value<'a> {
    /// Null: the column's value is deleted.
    Null,
    /// Not set: the column is left unchanged.
    Unset,
    /// The value in the encoding of the marker's type.
    Bytes(&'a [u8]),
}

/// One bound value, and the marker's name where the client gave one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BoundValue<'a> {
    /// The name of a `:name` marker, or `None` for positional values.
    pub name: Option<&'a str>,
    /// The bound value.
    pub value: Value<'a>,
}

/// The values bound to one statement, in the order received. There are at most 65 535.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Values {
    count: u16,
    is_named: bool,
    bytes: Bytes,
}

impl Values {
    /// Returns the number of values.
    pub fn len(&self) -> usize {
        usize::from(self.count)
    }

    /// Returns whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether each value comes with the name of its marker.
    pub fn is_named(&self) -> bool {
        self.is_named
    }

    /// Iterates over the values in order, decoding them lazily.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = BoundValue<'_>> {
        let mut reader = Reader::new(&self.bytes);
        (0..self.count).map(move |_| {
            read_one(&mut reader, self.is_named).expect("`read` has been through all values")
        })
    }

    /// Returns the values as a request carries them, for [`Self::decode`].
    pub fn encode(&self) -> Bytes {
        [&self.count.to_be_bytes()[..], &self.bytes].concat().into()
    }

    /// Reads the result of [`Self::encode`].
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &Bytes, is_named: bool) -> Result<Self, RequestError> {
        Self::read(&mut Reader::new(bytes), is_named)
    }

    /// Reads a count and that many values, with a name before each if `is_named`.
    pub(crate) fn read(reader: &mut Reader<'_>, is_named: bool) -> Result<Self, RequestError> {
        let count = reader.u16("count of values")?;
        let begin = reader.rest();
        for _ in 0..count {
            read_one(reader, is_named)?;
        }
        let taken = begin.len() - reader.rest().len();
        Ok(Self { count, is_named, bytes: reader.share(&begin[..taken]) })
    }
}

fn read_one<'a>(reader: &mut Reader<'a>, is_named: bool) -> Result<BoundValue<'a>, RequestError> {
    let name = if is_named { Some(reader.string("name of a value")?) } else { None };
    Ok(BoundValue { name, value: reader.value()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_slices_of_the_body() {
        let body = Bytes::from(vec![0, 1, 0, 1, b'k', 0, 0, 0, 2, 7, 8]);
        let values = Values::read(&mut Reader::new(&body), true).unwrap();
        let bound = values.iter().next().unwrap();
        assert_eq!(bound, BoundValue { name: Some("k"), value: Value::Bytes(&[7, 8]) });
        let Value::Bytes(bytes) = bound.value else { unreachable!() };
        assert_eq!(bytes.as_ptr(), body[9..].as_ptr());
    }
}
