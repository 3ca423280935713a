use proptest::prelude::*;

use super::super::samples::{dot, golden, never, sealed, siblings, vector, version};
use super::*;

/// A row that uses every feature of the format.
fn every_shape() -> Siblings {
    let vector = [dot(1, 0, 1), dot(1, 300, 5), dot(u128::MAX, u64::MAX, u64::MAX)];
    let columns = [
        never(1, b"text"),
        VersionColumn { id: 7, value: b"", expiry: Expiry::At(1_700_000_000_000_000) },
        never(u32::MAX, &[0; 64]),
    ];
    let full = Version {
        dot: dot(1, 300, 5),
        write_time: 1_600_000_000_000_000,
        marker: Some(Expiry::At(1_800_000_000_000_000)),
        columns: columns.into_iter().collect(),
    };
    let bare = Version {
        dot: dot(u128::MAX, u64::MAX, u64::MAX),
        write_time: -1,
        marker: Some(Expiry::Never),
        columns: Columns::default(),
    };
    let versions = vec![version(dot(1, 300, 1), "a"), version(dot(1, 300, 1), "b"), full, bare];
    let row = Siblings::from_parts(vector.into_iter().collect(), versions, 1_500_000_000_000_000);
    row.unwrap()
}

#[test]
fn rows_are_written_as_they_were_in_format_1() {
    let bytes = golden(include_str!("../../../golden/row_1.hex"));
    assert_eq!(hex::encode(every_shape().encode()), hex::encode(&bytes));
    assert_eq!(Siblings::decode(&bytes.into()), Ok(every_shape()));
}

#[test]
fn unwritten_rows_and_tombstones_are_written_as_they_were_in_format_1() {
    let bytes = golden(include_str!("../../../golden/unwritten_1.hex"));
    assert_eq!(hex::encode(Siblings::default().encode()), hex::encode(&bytes));
    let bytes = golden(include_str!("../../../golden/tombstone_1.hex"));
    let tombstone = Siblings::from_parts([dot(2, 3, 4)].into_iter().collect(), vec![], 5).unwrap();
    assert_eq!(hex::encode(tombstone.encode()), hex::encode(&bytes));
    assert_eq!(Siblings::decode(&bytes.into()), Ok(tombstone));
}

#[test]
fn the_vector_encoding_is_stable() {
    let bytes = golden(include_str!("../../../golden/vector.hex"));
    assert_eq!(hex::encode(every_shape().vector().encode()), hex::encode(&bytes));
    assert_eq!(VersionVector::decode(&bytes), Ok(every_shape().vector().clone()));
}

#[test]
fn any_flipped_bit_is_detected() {
    let bytes = every_shape().encode();
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let refused = Siblings::decode(&flipped.into()).unwrap_err();
        assert!(matches!(refused, DecodeError::Damaged { .. }), "bit {bit}: {refused}");
    }
}

#[test]
fn every_shorter_row_is_refused() {
    let bytes = every_shape().encode();
    for len in 0..bytes.len() {
        Siblings::decode(&bytes[..len].to_vec().into()).unwrap_err();
        if len < bytes.len() - 4 {
            let cut = Siblings::decode(&sealed(&bytes[..len]));
            assert_eq!(cut, Err(DecodeError::Truncated), "length {len}");
        }
    }
}

#[test]
fn an_undamaged_row_of_another_format_is_named() {
    let refused = Siblings::decode(&sealed(&[2, 1, 2, 3]));
    assert_eq!(refused, Err(DecodeError::UnknownFormat { format: 2 }));
}

#[test]
fn a_row_shares_the_bytes_that_it_was_read_from() {
    let bytes = Bytes::from(every_shape().encode());
    let row = Siblings::decode(&bytes).unwrap();
    for version in row.versions().iter().filter(|version| !version.columns.is_empty()) {
        assert!(bytes.as_ptr_range().contains(&version.columns.as_bytes().as_ptr()));
    }
}

#[test]
fn false_counts_are_refused_before_allocating() {
    let mut huge = Vec::new();
    put_number(&mut huge, u64::MAX);
    assert_eq!(VersionVector::decode(&huge), Err(DecodeError::Truncated));
    let unwritten = Siblings::default().encode();
    let versions = [&unwritten[..unwritten.len() - 5], &huge].concat();
    assert_eq!(Siblings::decode(&sealed(&versions)), Err(DecodeError::Truncated));
}

#[test]
fn non_canonical_vector_encodings_are_refused() {
    let entry = |store: u128, rest: &[u8]| [&store.to_be_bytes(), rest].concat();
    let vector = |entries: &[Vec<u8>]| {
        let count = u8::try_from(entries.len()).unwrap();
        VersionVector::decode(&[&[count], entries.concat().as_slice()].concat())
    };
    vector(&[entry(1, &[1, 1]), entry(2, &[1, 1])]).unwrap();
    for (refused, error) in [
        (vector(&[entry(2, &[1, 1]), entry(1, &[1, 1])]), DecodeError::ActorsOutOfOrder),
        (vector(&[entry(1, &[1, 1]), entry(1, &[1, 2])]), DecodeError::ActorsOutOfOrder),
        (vector(&[entry(1, &[1, 0])]), DecodeError::ZeroCounter),
        (vector(&[entry(1, &[1, 0x81, 0])]), DecodeError::Number),
        (vector(&[entry(1, &[1, 1, 9])]), DecodeError::TrailingBytes { len: 1 }),
    ] {
        assert_eq!(refused, Err(error));
    }
}

proptest! {
    #[test]
    fn rows_round_trip(row in siblings()) {
        prop_assert_eq!(Siblings::decode(&row.encode().into()), Ok(row));
    }

    #[test]
    fn vectors_round_trip(vector in vector()) {
        prop_assert_eq!(VersionVector::decode(&vector.encode()), Ok(vector));
    }

    #[test]
    fn a_changed_byte_under_a_right_checksum_is_refused_or_another_row(
        row in siblings(), at in any::<prop::sample::Index>(), byte in any::<u8>(),
    ) {
        let bytes = row.encode();
        let mut content = bytes[..bytes.len() - 4].to_vec();
        let at = at.index(content.len());
        prop_assume!(content[at] != byte);
        content[at] = byte;
        let bytes = sealed(&content);
        if let Ok(other) = Siblings::decode(&bytes) {
            prop_assert_ne!(&other, &row);
            prop_assert_eq!(other.encode(), bytes);
        }
    }
}

#[test]
fn fuzz_decoded_values_encode_to_the_same_bytes() {
    bolero::check!().for_each(|input: &[u8]| {
        if let Ok(vector) = VersionVector::decode(input) {
            assert_eq!(vector.encode(), input);
        }
        for bytes in [Bytes::copy_from_slice(input), sealed(input), sealed(&[&[1], input].concat())]
        {
            if let Ok(row) = Siblings::decode(&bytes) {
                assert_eq!(row.encode(), bytes);
            }
        }
        if let Ok(columns) = Columns::decode(Bytes::copy_from_slice(input)) {
            assert_eq!(columns.iter().collect::<Columns>(), columns);
        }
    });
}

#[test]
fn spared_dots_follow_the_vector_of_a_context() {
    let vector = VersionVector::from_iter([dot(1, 1, 5), dot(2, 1, 9)]);
    assert_eq!(CausalContext::encode(&vector, &[]), vector.encode());
    let spared = vec![dot(2, 1, 7), dot(1, 1, 5)];
    let bytes = CausalContext::encode(&vector, &spared);
    assert_eq!(bytes, [vector.encode(), vec![1, 7, 0, 5]].concat());
    assert_eq!(CausalContext::decode(&bytes), Ok(CausalContext { vector, spared }));
    assert_eq!(CausalContext::decode(&bytes[..bytes.len() - 1]), Err(DecodeError::Truncated));
    // Earlier releases decode a context as a vector. They must not ignore the dots.
    assert_eq!(VersionVector::decode(&bytes), Err(DecodeError::TrailingBytes { len: 4 }));
}
