//! Order-preserving (memcomparable) encoding of values, for the keys of stored rows.
//!
//! Invariant: encodings compare bytewise in the order in which Cassandra compares the values.
//! `DESC` inverts all bits, which reverses the order. No encoding is a prefix of another of the
//! same type and order, so components can be concatenated and decoded again. Null has no encoding.
//!
//! ```text
//! int, bigint, timestamp   big-endian, sign bit flipped
//! text, ascii, blob, inet  each 00 becomes 00 FF; then the terminator 00 01
//! boolean                  00 or 01
//! tinyint, smallint        like int
//! date, time               unchanged
//! varint                   length and sign, then the minimal two's complement bytes
//! decimal                  sign, power of ten, then two digits per byte
//! float, double            IEEE bits in numeric order; every NaN after infinity
//! uuid                     version, then the time (version 1) or the other bits, then node
//! timeuuid                 time, then the last 8 bytes, each as a signed number
//! frozen collections       01 before each element, 00 at the end
//! tuples                   01 before each field, 00 for null
//! user-defined types       02 before each field, 01 for null, 00 after the last non-null field
//! vectors                  the elements, concatenated
//! the empty value          03 instead of an element or field and its marker; no key on its own
//! ```
//!
//! Values that compare as equal have the same key, and decoding returns one canonical form. For
//! numbers this is the shortest form (1.50 decodes as 1.5), and for tuples the one with all fields.
//!
//! The order follows the comparators of Cassandra's `db.marshal` types.
//! [`collection`](crate::collection) also uses it to sort sets and maps.

mod number;

use uuid::Uuid;

use crate::collection::elements;
use crate::tuple::{fields, put_null};
use crate::value::fixed;
use crate::{CqlType, ValueError, vector};

/// The sort order of a clustering column.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, Debug, Default, serde::Serialize, serde::Deserialize,
)]
pub enum Order {
    /// `ASC`: smaller values first.
    #[default]
    Ascending,
    /// `DESC`: greater values first.
    Descending,
}

/// Why a key could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key ends inside a component.
    #[error("key ends inside a component")]
    Truncated,
    /// A 00 that is followed by neither FF nor 01.
    #[error("byte {byte:#04x} after a zero in a key")]
    Escape {
        /// The byte that follows.
        byte: u8,
    },
    /// A marker byte that is invalid at its position.
    #[error("invalid marker byte {byte:#04x} for {kind} in a key")]
    Mark {
        /// The type read.
        kind: CqlType,
        /// The byte found.
        byte: u8,
    },
    /// A value that is not in its canonical encoding.
    #[error("a {kind} in a key is not in canonical form")]
    Form {
        /// The type read.
        kind: CqlType,
    },
    /// The type has no order, so it cannot be part of a key.
    #[error("{kind} has no order")]
    NoOrder {
        /// The type.
        kind: CqlType,
    },
    /// More levels than [`CqlType::DEPTH_MAX`].
    #[error("type nested deeper than {} levels", CqlType::DEPTH_MAX)]
    TooDeep,
}

/// The length of the terminator of a byte string. Without it, the encoding of a string is a prefix
/// of the encodings of exactly those strings that start with that string.
pub const TERMINATOR_BYTES: usize = 2;

/// Follows 00 to encode a literal zero byte.
const ZERO: u8 = 0xFF;
/// Follows 00 to terminate a byte string.
const END: u8 = 0x01;
/// Precedes a collection element or a tuple field. A zero byte instead ends the collection or marks
/// a null field.
const ELEMENT: u8 = 0x01;
/// Marks a null field of a user-defined type that precedes a non-null field. A zero byte ends the
/// value.
const NULL_FIELD: u8 = 0x01;
/// The byte before a field of a user-defined type.
const FIELD: u8 = 0x02;
/// Marks an element or field that is the empty value. Cassandra sorts it before all other values,
/// but no byte is free between the markers above.
const EMPTY: u8 = 0x03;

/// Appends the key encoding of `value`, a value of `kind`, to `out`.
///
/// # Errors
/// The same length errors as [`validate`](crate::validate). `out` is then unchanged.
pub fn encode_component(
    kind: &CqlType,
    value: &[u8],
    order: Order,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    let start = out.len();
    if let Err(error) = put(kind, value, 0, out) {
        out.truncate(start);
        return Err(error);
    }
    if order == Order::Descending {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    Ok(())
}

/// Appends bytes that sort like `value`, with the empty value first. Secondary indexes store them
/// as terms, so a change to them needs a new `schema::TERM_VERSION`.
///
/// # Errors
/// The same as [`encode_component`].
pub fn encode_comparable(
    kind: &CqlType,
    value: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    let is_proper = !kind.is_empty_value(value);
    out.push(u8::from(is_proper));
    if is_proper { encode_component(kind, value, Order::Ascending, out) } else { Ok(()) }
}

/// Decodes one component of `kind` from the front of `input`, and returns the value's bytes.
pub fn decode_component(
    kind: &CqlType,
    order: Order,
    input: &mut &[u8],
) -> Result<Vec<u8>, KeyError> {
    let mut value = Vec::new();
    decode_component_into(kind, order, input, &mut value)?;
    Ok(value)
}

/// Like [`decode_component`], but appends the value to `out`.
pub fn decode_component_into(
    kind: &CqlType,
    order: Order,
    input: &mut &[u8],
    out: &mut Vec<u8>,
) -> Result<(), KeyError> {
    let inverted = if order == Order::Descending { 0xFF } else { 0 };
    take(kind, 0, &mut Reader { input, inverted }, out)
}

/// Appends `bytes`, escaped and terminated, to `out`. Partition keys are stored in this form.
pub fn encode_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    let mut pieces = bytes.split(|byte| *byte == 0);
    out.extend_from_slice(pieces.next().unwrap_or_default());
    for piece in pieces {
        out.extend_from_slice(&[0, ZERO]);
        out.extend_from_slice(piece);
    }
    out.extend_from_slice(&[0, END]);
}

/// Decodes the output of [`encode_bytes`] from the front of `input`.
pub fn decode_bytes(input: &mut &[u8]) -> Result<Vec<u8>, KeyError> {
    let mut value = Vec::with_capacity(input.len().min(64));
    Reader { input, inverted: 0 }.take_bytes(&mut value)?;
    Ok(value)
}

/// Like [`decode_bytes`], but only validates the bytes and advances `input`.
#[inline]
pub fn skip_bytes(input: &mut &[u8]) -> Result<(), KeyError> {
    // The store finds the prefix of each key that it scans this way.
    let mut rest = *input;
    *input = loop {
        rest = match rest {
            [1..=u8::MAX, rest @ ..] | [0, ZERO, rest @ ..] => rest,
            [0, END, rest @ ..] => break rest,
            [0, byte, ..] => return Err(KeyError::Escape { byte: *byte }),
            [] | [0] => return Err(KeyError::Truncated),
        };
    };
    Ok(())
}

fn put(kind: &CqlType, value: &[u8], depth: usize, out: &mut Vec<u8>) -> Result<(), ValueError> {
    if depth > CqlType::DEPTH_MAX {
        return Err(ValueError::TooDeep);
    }
    match kind {
        _ if kind.is_empty_value(value) => return Err(ValueError::Empty { kind: kind.clone() }),
        CqlType::Int => {
            let number = u32::from_be_bytes(fixed(kind, value)?);
            out.extend_from_slice(&(number ^ SIGN_32).to_be_bytes());
        }
        CqlType::Bigint | CqlType::Timestamp => {
            let number = u64::from_be_bytes(fixed(kind, value)?);
            out.extend_from_slice(&(number ^ SIGN_64).to_be_bytes());
        }
        CqlType::Float => {
            let bits = u32::from_be_bytes(fixed(kind, value)?);
            let ordered = if bits < SIGN_32 { bits ^ SIGN_32 } else { !bits };
            out.extend_from_slice(&ordered.wrapping_sub(NANS_32).to_be_bytes());
        }
        CqlType::Double => {
            let bits = u64::from_be_bytes(fixed(kind, value)?);
            let ordered = if bits < SIGN_64 { bits ^ SIGN_64 } else { !bits };
            out.extend_from_slice(&ordered.wrapping_sub(NANS_64).to_be_bytes());
        }
        CqlType::Boolean => out.extend_from_slice(&fixed::<1>(kind, value)?),
        CqlType::Uuid => {
            let (high, low) = halves(fixed(kind, value)?);
            out.extend_from_slice(&version_first(high).to_be_bytes());
            out.extend_from_slice(&low.to_be_bytes());
        }
        CqlType::Timeuuid => {
            let (high, low) = halves(fixed(kind, value)?);
            out.extend_from_slice(&time_first(high).to_be_bytes());
            out.extend_from_slice(&(low ^ SIGN_8X8).to_be_bytes());
        }
        CqlType::Ascii | CqlType::Text | CqlType::Blob | CqlType::Inet => encode_bytes(value, out),
        CqlType::Frozen(inner) => put(inner, value, depth + 1, out)?,
        CqlType::Counter => put(kind.thawed(), value, depth, out)?,
        CqlType::List(of) | CqlType::Set(of) => put_elements(kind, (of, of), value, depth, out)?,
        CqlType::Map(key, of) => put_elements(kind, (key, of), value, depth, out)?,
        CqlType::Tinyint => out.push(fixed::<1>(kind, value)?[0] ^ SIGN_8),
        CqlType::Smallint => {
            let number = u16::from_be_bytes(fixed(kind, value)?);
            out.extend_from_slice(&(number ^ SIGN_16).to_be_bytes());
        }
        CqlType::Date => out.extend_from_slice(&fixed::<4>(kind, value)?),
        CqlType::Time => out.extend_from_slice(&fixed::<8>(kind, value)?),
        CqlType::Varint => number::put_varint(value, out)?,
        CqlType::Decimal => number::put_decimal(value, out)?,
        CqlType::Duration => return Err(ValueError::NoOrder { kind: kind.clone() }),
        CqlType::Tuple(of) => put_fields(kind, of.len(), value, depth, out)?,
        CqlType::User(_) => put_user(kind, value, depth, out)?,
        CqlType::Vector(of, _) => {
            for element in vector::elements(kind, value) {
                put(of, element?, depth + 1, out)?;
            }
        }
    }
    Ok(())
}

/// Writes all fields of a tuple. Missing trailing fields are written as null.
fn put_fields(
    kind: &CqlType,
    len: usize,
    value: &[u8],
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    let mut missing = len;
    for field in fields(kind, value) {
        missing -= 1;
        match field? {
            (of, Some(field)) => put_part(ELEMENT, of, field, depth, out)?,
            (_, None) => out.push(0),
        }
    }
    out.resize(out.len() + missing, 0);
    Ok(())
}

/// Writes a user-defined type's fields up to the last non-null one, so that keys stay the same when
/// the type gains fields.
fn put_user(
    kind: &CqlType,
    value: &[u8],
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    let mut nulls = 0;
    for field in fields(kind, value) {
        let (of, Some(field)) = field? else {
            nulls += 1;
            continue;
        };
        out.resize(out.len() + std::mem::take(&mut nulls), NULL_FIELD);
        put_part(FIELD, of, field, depth, out)?;
    }
    out.push(0);
    Ok(())
}

/// Writes the elements of a collection, alternating between the types `even` and `odd`.
fn put_elements(
    kind: &CqlType,
    (even, odd): (&CqlType, &CqlType),
    value: &[u8],
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    for (place, element) in elements(kind, value)?.enumerate() {
        put_part(ELEMENT, if place % 2 == 0 { even } else { odd }, element?, depth, out)?;
    }
    out.push(0);
    Ok(())
}

/// Writes a marker byte followed by an element or field.
fn put_part(
    mark: u8,
    of: &CqlType,
    value: &[u8],
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    if of.is_empty_value(value) {
        out.push(EMPTY);
        return Ok(());
    }
    out.push(mark);
    put(of, value, depth + 1, out)
}

fn take(
    kind: &CqlType,
    depth: usize,
    reader: &mut Reader<'_, '_>,
    out: &mut Vec<u8>,
) -> Result<(), KeyError> {
    if depth > CqlType::DEPTH_MAX {
        return Err(KeyError::TooDeep);
    }
    match kind {
        CqlType::Int => {
            out.extend_from_slice(&(u32::from_be_bytes(reader.take()?) ^ SIGN_32).to_be_bytes());
        }
        CqlType::Bigint | CqlType::Timestamp => {
            out.extend_from_slice(&(u64::from_be_bytes(reader.take()?) ^ SIGN_64).to_be_bytes());
        }
        CqlType::Float => {
            let ordered = u32::from_be_bytes(reader.take()?).wrapping_add(NANS_32);
            let bits = if ordered >= SIGN_32 { ordered ^ SIGN_32 } else { !ordered };
            out.extend_from_slice(&bits.to_be_bytes());
        }
        CqlType::Double => {
            let ordered = u64::from_be_bytes(reader.take()?).wrapping_add(NANS_64);
            let bits = if ordered >= SIGN_64 { ordered ^ SIGN_64 } else { !ordered };
            out.extend_from_slice(&bits.to_be_bytes());
        }
        CqlType::Boolean => out.extend_from_slice(&reader.take::<1>()?),
        CqlType::Uuid => {
            let (high, low) = halves(reader.take()?);
            out.extend_from_slice(&version_back(high).to_be_bytes());
            out.extend_from_slice(&low.to_be_bytes());
        }
        CqlType::Timeuuid => {
            let (high, low) = halves(reader.take()?);
            out.extend_from_slice(&time_back(high).to_be_bytes());
            out.extend_from_slice(&(low ^ SIGN_8X8).to_be_bytes());
        }
        CqlType::Ascii | CqlType::Text | CqlType::Blob | CqlType::Inet => {
            let start = out.len();
            reader.take_bytes(out)?;
            if kind.is_empty_value(&out[start..]) {
                return Err(KeyError::Form { kind: kind.clone() });
            }
        }
        CqlType::Frozen(inner) => take(inner, depth + 1, reader, out)?,
        CqlType::Counter => take(kind.thawed(), depth, reader, out)?,
        CqlType::List(of) | CqlType::Set(of) => take_elements(kind, &[of], depth, reader, out)?,
        CqlType::Map(key, of) => take_elements(kind, &[key, of], depth, reader, out)?,
        CqlType::Tinyint => out.push(reader.take::<1>()?[0] ^ SIGN_8),
        CqlType::Smallint => {
            out.extend_from_slice(&(u16::from_be_bytes(reader.take()?) ^ SIGN_16).to_be_bytes());
        }
        CqlType::Date => out.extend_from_slice(&reader.take::<4>()?),
        CqlType::Time => out.extend_from_slice(&reader.take::<8>()?),
        CqlType::Varint => number::take_varint(reader, out)?,
        CqlType::Decimal => number::take_decimal(reader, out)?,
        CqlType::Duration => return Err(KeyError::NoOrder { kind: kind.clone() }),
        CqlType::Tuple(of) => {
            for of in of {
                if !take_marked(kind, of, depth, reader, out)? {
                    put_null(out);
                }
            }
        }
        CqlType::User(user) => take_user(kind, &user.kinds, depth, reader, out)?,
        CqlType::Vector(of, len) => {
            for _ in 0..*len {
                let mut element = Vec::new();
                take(of, depth + 1, reader, &mut element)?;
                let put = |out: &mut Vec<u8>| {
                    out.append(&mut element);
                    Ok(())
                };
                vector::put_element(of, out, put).map_err(|_| KeyError::Truncated)?;
            }
        }
    }
    Ok(())
}

/// Reads at least one field of a user-defined type. Fields after the last encoded one are null.
fn take_user(
    kind: &CqlType,
    of: &[CqlType],
    depth: usize,
    reader: &mut Reader<'_, '_>,
    out: &mut Vec<u8>,
) -> Result<(), KeyError> {
    let (start, mut fields) = (out.len(), of.iter());
    let mut is_after_null = false;
    loop {
        let mark = reader.take()?;
        if std::mem::replace(&mut is_after_null, mark == [NULL_FIELD]) && mark == [0] {
            return Err(KeyError::Form { kind: kind.clone() });
        }
        match (mark, fields.next()) {
            ([FIELD], Some(of)) => take_element(of, depth, reader, out)?,
            ([EMPTY], Some(of)) if of.is_empty_value(&[]) => out.extend_from_slice(&[0; 4]),
            ([NULL_FIELD], Some(_)) => put_null(out),
            ([0], _) => {
                if out.len() == start {
                    put_null(out);
                }
                return Ok(());
            }
            ([byte], _) => return Err(KeyError::Mark { kind: kind.clone(), byte }),
        }
    }
}

/// Reads the elements of a collection, each made of one value (list, set) or two (map).
fn take_elements(
    kind: &CqlType,
    of: &[&CqlType],
    depth: usize,
    reader: &mut Reader<'_, '_>,
    out: &mut Vec<u8>,
) -> Result<(), KeyError> {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    let mut count = 0_i32;
    while take_marked(kind, of[0], depth, reader, out)? {
        count = count.checked_add(1).ok_or(KeyError::Truncated)?;
        for side in &of[1..] {
            if !take_marked(kind, side, depth, reader, out)? {
                return Err(KeyError::Truncated);
            }
        }
    }
    out[start..start + 4].copy_from_slice(&count.to_be_bytes());
    Ok(())
}

/// Reads a marker of a collection or tuple and the value after it. Returns whether there was a
/// value.
fn take_marked(
    kind: &CqlType,
    of: &CqlType,
    depth: usize,
    reader: &mut Reader<'_, '_>,
    out: &mut Vec<u8>,
) -> Result<bool, KeyError> {
    match reader.take()? {
        [0] => return Ok(false),
        [ELEMENT] => take_element(of, depth, reader, out)?,
        [EMPTY] if of.is_empty_value(&[]) => out.extend_from_slice(&[0; 4]),
        [byte] => return Err(KeyError::Mark { kind: kind.clone(), byte }),
    }
    Ok(true)
}

fn take_element(
    of: &CqlType,
    depth: usize,
    reader: &mut Reader<'_, '_>,
    out: &mut Vec<u8>,
) -> Result<(), KeyError> {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    take(of, depth + 1, reader, out)?;
    let len = i32::try_from(out.len() - start - 4).map_err(|_| KeyError::Truncated)?;
    out[start..start + 4].copy_from_slice(&len.to_be_bytes());
    Ok(())
}

/// A cursor over a key that undoes the bit inversion of `DESC`.
struct Reader<'a, 'b> {
    input: &'a mut &'b [u8],
    inverted: u8,
}

impl Reader<'_, '_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], KeyError> {
        let (front, rest) = self.input.split_first_chunk::<N>().ok_or(KeyError::Truncated)?;
        *self.input = rest;
        Ok(front.map(|byte| byte ^ self.inverted))
    }

    /// Reads `len` bytes without unescaping them.
    fn take_len(&mut self, len: usize, out: &mut Vec<u8>) -> Result<(), KeyError> {
        let (front, rest) = self.input.split_at_checked(len).ok_or(KeyError::Truncated)?;
        *self.input = rest;
        out.extend(front.iter().map(|byte| byte ^ self.inverted));
        Ok(())
    }

    /// Reads an escaped byte string, including its terminator.
    fn take_bytes(&mut self, out: &mut Vec<u8>) -> Result<(), KeyError> {
        loop {
            match self.take()? {
                [0] => match self.take()? {
                    [ZERO] => out.push(0),
                    [END] => return Ok(()),
                    [byte] => return Err(KeyError::Escape { byte }),
                },
                [byte] => out.push(byte),
            }
        }
    }
}

const SIGN_8: u8 = 1 << 7;
const SIGN_16: u16 = 1 << 15;
const SIGN_32: u32 = 1 << 31;
const SIGN_64: u64 = 1 << 63;
/// The sign bit of each of eight bytes.
const SIGN_8X8: u64 = 0x8080_8080_8080_8080;
/// The number of NaN bit patterns per sign. NaNs with the sign bit set would sort first. A wrapping
/// subtraction of this count moves them to the end and keeps all other values in order.
const NANS_32: u32 = (1 << 23) - 1;
const NANS_64: u64 = (1 << 52) - 1;
/// The version of a UUID, the 13th of its hexadecimal digits.
const VERSION: u64 = 0xF000;

fn halves(bytes: [u8; 16]) -> (u64, u64) {
    Uuid::from_bytes(bytes).as_u64_pair()
}

/// Reorders a UUID's high half so that the version comes first. For version 1 the time follows,
/// most significant part first. For other versions the remaining bits follow unchanged.
fn version_first(high: u64) -> u64 {
    if high & VERSION == 0x1000 {
        return time_first(high);
    }
    (high & VERSION) << 48 | (high >> 16) << 12 | (high & 0x0FFF)
}

fn version_back(key: u64) -> u64 {
    if key >> 60 == 1 {
        return time_back(key);
    }
    (key >> 48) & VERSION | (key >> 12 << 16) | (key & 0x0FFF)
}

/// Reorders a time-based UUID's `low-mid-version_and_high` to `version_and_high, mid, low`.
fn time_first(high: u64) -> u64 {
    high << 48 | (high & 0xFFFF_0000) << 16 | high >> 32
}

fn time_back(key: u64) -> u64 {
    key << 32 | (key >> 16) & 0xFFFF_0000 | key >> 48
}

#[cfg(test)]
mod tests;
