//! The encoding of vectors.
//!
//! Elements of a fixed-size type are concatenated. Any other element is preceded by its length as
//! an unsigned variable-length integer.
//!
//! ```text
//! vector<int, 2>  [1, 2]        00 00 00 01 | 00 00 00 02
//! vector<text, 2> ['a', 'bcd']  01 61 | 03 62 63 64
//! ```
//!
//! This follows Cassandra 5's `VectorType` and `VIntCoding`.

use crate::{CqlType, ValueError};

/// Iterates over the elements of a serialized vector. Iteration ends after the first error.
pub fn elements<'a>(kind: &'a CqlType, bytes: &'a [u8]) -> Elements<'a> {
    let (of, left) = match kind.thawed() {
        CqlType::Vector(of, len) => (of.as_ref(), *len),
        _ => (kind, 0),
    };
    Elements { kind, of, fixed: fixed_len(of), left, rest: bytes }
}

/// An iterator over the elements of a vector; see [`elements`].
#[derive(Debug, Clone)]
pub struct Elements<'a> {
    kind: &'a CqlType,
    of: &'a CqlType,
    fixed: Option<usize>,
    left: u16,
    rest: &'a [u8],
}

impl<'a> Iterator for Elements<'a> {
    type Item = Result<&'a [u8], ValueError>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = match self.left.checked_sub(1) {
            Some(left) => {
                self.left = left;
                let element = self.take();
                let element =
                    element.ok_or_else(|| ValueError::Truncated { kind: self.kind.clone() });
                element.and_then(|element| proper(self.of, element))
            }
            None if self.rest.is_empty() => return None,
            None => Err(ValueError::Trailing { kind: self.kind.clone(), len: self.rest.len() }),
        };
        if item.is_err() {
            (self.left, self.rest) = (0, &[]);
        }
        Some(item)
    }
}

impl<'a> Elements<'a> {
    fn take(&mut self) -> Option<&'a [u8]> {
        let len = match self.fixed {
            Some(len) => len,
            None => usize::try_from(take_length(&mut self.rest)?).ok()?,
        };
        let (element, rest) = self.rest.split_at_checked(len)?;
        self.rest = rest;
        Some(element)
    }
}

/// Serializes a vector from elements of type `of`.
///
/// # Errors
/// [`ValueError::Empty`] if an element is the empty value.
pub fn joined<'a>(
    of: &CqlType,
    elements: impl Iterator<Item = &'a [u8]>,
) -> Result<Vec<u8>, ValueError> {
    let mut out = Vec::new();
    for element in elements {
        if fixed_len(of).is_none() {
            put_length(element.len() as u64, &mut out);
        }
        out.extend_from_slice(proper(of, element)?);
    }
    Ok(out)
}

fn proper<'a>(of: &CqlType, element: &'a [u8]) -> Result<&'a [u8], ValueError> {
    if of.is_empty_value(element) {
        Err(ValueError::Empty { kind: of.clone() })
    } else {
        Ok(element)
    }
}

/// Appends one element of type `of`, which `write` adds to `out`.
pub(crate) fn put_element(
    of: &CqlType,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), ValueError>,
) -> Result<(), ValueError> {
    if fixed_len(of).is_some() {
        return write(out);
    }
    let mut element = Vec::new();
    write(&mut element)?;
    put_length(element.len() as u64, out);
    out.append(&mut element);
    Ok(())
}

/// Returns the fixed size of a type's values, if vectors store them without length prefixes.
fn fixed_len(of: &CqlType) -> Option<usize> {
    match of {
        CqlType::Frozen(inner) => fixed_len(inner),
        CqlType::Vector(of, len) => Some(fixed_len(of)?.checked_mul(usize::from(*len))?),
        of => of.native()?.vector_bytes,
    }
}

/// Writes an unsigned variable-length integer. The number of leading one bits is the number of
/// extra bytes.
fn put_length(number: u64, out: &mut Vec<u8>) {
    let bits = u64::BITS - (number | 1).leading_zeros();
    let extra = (bits.saturating_sub(1) / 7).min(8);
    let bytes = number.to_be_bytes();
    if extra == 8 {
        out.push(0xFF);
        out.extend_from_slice(&bytes);
        return;
    }
    let start = bytes.len() - 1 - extra as usize;
    let mark = !(0xFF_u8 >> extra);
    out.push(bytes[start] | mark);
    out.extend_from_slice(&bytes[start + 1..]);
}

fn take_length(input: &mut &[u8]) -> Option<u64> {
    let (&first, rest) = input.split_first()?;
    let extra = first.leading_ones() as usize;
    let (more, rest) = rest.split_at_checked(extra)?;
    let begin = if extra == 8 { 0 } else { u64::from(first & (0xFF >> extra)) };
    *input = rest;
    Some(more.iter().fold(begin, |number, byte| number << 8 | u64::from(*byte)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn lengths_are_written_as_cassandra_writes_them() {
        for (number, bytes) in [
            (0, &[0][..]),
            (127, &[127]),
            (128, &[0x80, 0x80]),
            (16_383, &[0xBF, 0xFF]),
            (16_384, &[0xC0, 0x40, 0x00]),
        ] {
            let mut out = Vec::new();
            put_length(number, &mut out);
            assert_eq!(out, bytes, "{number}");
        }
    }

    #[test]
    fn the_element_count_must_match_the_type() {
        let texts = CqlType::Vector(Box::new(CqlType::Text), 2);
        let read = |bytes: &[u8]| {
            elements(&texts, bytes).map(|it| it.map(<[u8]>::to_vec)).collect::<Vec<_>>()
        };
        assert_eq!(read(b"\x01a\x03bcd"), [Ok(b"a".to_vec()), Ok(b"bcd".to_vec())]);
        assert!(matches!(read(b"\x01a")[..], [Ok(_), Err(ValueError::Truncated { .. })]));
        assert!(matches!(read(b"\x00\x00x")[..], [_, _, Err(ValueError::Trailing { len: 1, .. })]));
    }

    proptest! {
        #[test]
        fn lengths_are_read_back(number in any::<u64>(), shift in 0..64_u32) {
            let number = number >> shift;
            let mut out = Vec::new();
            put_length(number, &mut out);
            let mut rest = &out[..];
            prop_assert_eq!(take_length(&mut rest), Some(number));
            prop_assert!(rest.is_empty());
        }
    }
}
