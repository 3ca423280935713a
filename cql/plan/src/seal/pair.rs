//! Combines the causal contexts of a row and its static row into one value.
//!
//! ```text
//! format 2 u8 | length of the first u32 | row context | static row context
//!               big-endian                each is sealed for its own row
//! ```
//!
//! Either context can safely be extracted and used alone, because each covers only its own row.

/// The format byte of a pair. A single sealed context starts with 1.
const FORMAT: u8 = 2;

/// Combines both contexts into one value.
pub(crate) fn joined(row: &[u8], static_row: &[u8]) -> Vec<u8> {
    // A context is a small version vector, far below this limit.
    let len = u32::try_from(row.len()).unwrap_or(u32::MAX);
    [&[FORMAT][..], &len.to_be_bytes(), row, static_row].concat()
}

/// Splits a value into the row's context and, if present, the static row's. Malformed input is
/// returned whole, so that the MAC check rejects it.
pub(crate) fn split(value: &[u8]) -> (&[u8], Option<&[u8]>) {
    let parts = || {
        let (len, rest) = value.strip_prefix(&[FORMAT])?.split_first_chunk::<4>()?;
        rest.split_at_checked(usize::try_from(u32::from_be_bytes(*len)).ok()?)
    };
    parts().map_or((value, None), |(row, static_row)| (row, Some(static_row)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_context_pair_encoding_is_stable() {
        assert_eq!(joined(b"ab", b"c"), b"\x02\0\0\0\x02abc");
        assert_eq!(split(b"\x01ab"), (&b"\x01ab"[..], None), "a single context");
        assert_eq!(split(b"\x02\0\0\0\x09ab"), (&b"\x02\0\0\0\x09ab"[..], None), "a wrong length");
    }

    proptest! {
        #[test]
        fn split_reverses_join(row: Vec<u8>, static_row: Vec<u8>) {
            let both = joined(&row, &static_row);
            prop_assert_eq!(split(&both), (&row[..], Some(&static_row[..])));
        }
    }
}
