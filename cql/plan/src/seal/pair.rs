//! The context of a row and that of the static row that was shown beside it, in one value.
//!
//! ```text
//! format 2 u8 | length of the first u32 | of the row | of the static row
//!               big endian                each sealed for its own row
//! ```
//!
//! Either may be taken out and used alone: each says only what was shown of its own row. Pure.

/// What stands in front of two; a context alone begins with the format of what is sealed, which is 1.
const FORMAT: u8 = 2;

/// Both as one value.
pub(crate) fn joined(row: &[u8], static_row: &[u8]) -> Vec<u8> {
    // A context is a vector of some actors, and far shorter than this.
    let len = u32::try_from(row.len()).unwrap_or(u32::MAX);
    [&[FORMAT][..], &len.to_be_bytes(), row, static_row].concat()
}

/// The context of the row and, where it has one beside it, that of the static row. What is malformed is
/// left for the seals to refuse.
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
    fn two_contexts_have_their_bytes_for_ever() {
        assert_eq!(joined(b"ab", b"c"), b"\x02\0\0\0\x02abc");
        assert_eq!(split(b"\x01ab"), (&b"\x01ab"[..], None), "one alone");
        assert_eq!(split(b"\x02\0\0\0\x09ab"), (&b"\x02\0\0\0\x09ab"[..], None), "a lying length");
    }

    proptest! {
        #[test]
        fn what_was_joined_is_split(row: Vec<u8>, static_row: Vec<u8>) {
            let both = joined(&row, &static_row);
            prop_assert_eq!(split(&both), (&row[..], Some(&static_row[..])));
        }
    }
}
