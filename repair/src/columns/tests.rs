//! Round trips, sizes, declined blocks, the golden block and malformed input.

mod samples;

use proptest::prelude::*;
use proptest::sample::Index;

use self::samples::{
    Entry, PUT, after_a_day, block, counter, every_feature, key, lww_point, lww_row, merge_point,
    noise, series, siblings_point, stamp, temperature,
};
use super::integers::{ColumnReader, ColumnWriter};
use super::*;
use crate::cells::{self, Expiry, WriteStamp};
use crate::codec::{Reader, put_number, seal};
use crate::version::{self, samples::golden};

fn unpack(packed: &[u8]) -> Result<Vec<u8>, UnpackError> {
    let mut block = vec![0xaa; block_len(packed)?];
    Unpacker::default().unpack(packed, &mut block)?;
    Ok(block)
}

/// Packs a block, checks that it unpacks to the same bytes, and returns its packed length.
fn round_trip(block: &[u8]) -> Option<usize> {
    let packed = Packer::default().pack(block)?.to_vec();
    assert_eq!(unpack(&packed).as_deref(), Ok(block));
    Some(packed.len())
}

fn golden_block() -> Vec<u8> {
    golden(include_str!("../../golden/columns_1.hex"))
}

/// Changes a byte of a value, and gives it a correct checksum again.
fn change_and_seal(value: &mut Vec<u8>, position: usize, bits: u8) {
    value.truncate(value.len().saturating_sub(4));
    let position = position % value.len().max(1);
    if let Some(byte) = value.get_mut(position) {
        *byte ^= bits;
    }
    seal(value);
}

#[test]
fn a_block_of_format_1_is_unpacked() {
    assert_eq!(unpack(&golden_block()), Ok(block(&every_feature())));
}

#[test]
fn puts_operands_and_deletions_of_all_formats_share_a_block() {
    assert!(round_trip(&block(&every_feature())).is_some());
}

#[test]
fn points_take_a_few_bytes() {
    let never = Expiry::Never;
    let with_ttl = |point| lww_row(stamp(point, 1), after_a_day(point), &temperature(point));
    let of_three_nodes = |point| lww_row(stamp(point, 3), never, &temperature(point));
    let in_batches = |point: u32| {
        let WriteStamp { timestamp, operation } = stamp(point / 50, 3);
        let stamp = WriteStamp { timestamp, operation: operation + u64::from(point % 50) };
        lww_row(stamp, never, &temperature(point))
    };
    for (name, entries, bytes_per_row) in [
        ("LWW", series(160, lww_point), 4),
        ("TTL", series(120, with_ttl), 4),
        ("three coordinators", series(160, of_three_nodes), 4),
        ("batches", series(160, in_batches), 2),
        ("siblings", series(112, siblings_point), 4),
        ("merge", series(30, merge_point), 17),
        ("counters", series(80, counter), 5),
    ] {
        let len = round_trip(&block(&entries)).unwrap();
        assert!(len <= bytes_per_row * entries.len(), "{name}: {len} for {}", entries.len());
    }
}

#[test]
fn a_value_with_a_wrong_checksum_keeps_it() {
    let mut entries = series(160, |point| lww_row(stamp(point, 1), Expiry::Never, &[1]));
    *entries[70].1.last_mut().unwrap() ^= 1;
    entries[90].1[5] ^= 0x80;
    assert!(round_trip(&block(&entries)).is_some());
}

#[test]
fn text_is_declined_after_a_few_rows() {
    for len_min in [10, 40] {
        let text = |point| vec![b'a'; len_min + usize::from(noise(point).to_be_bytes()[0] % 8)];
        let entries = series(80, |point| lww_row(stamp(point, 1), Expiry::Never, &text(point)));
        let mut shapes = shapes::Shapes::default();
        assert_eq!(shapes.read(&block(&entries)), None);
        assert!((1..=10).contains(&shapes.rows.len()), "{} rows", shapes.rows.len());
    }
}

#[test]
fn short_strings_and_keys_of_partitions_are_packed() {
    let state = |point: u32| ["ok", "low", "high"][point as usize % 3].as_bytes();
    let states = series(160, |point| lww_row(stamp(point, 1), Expiry::Never, state(point)));
    assert!(round_trip(&block(&states)).is_some());
    let entry = |point| (key(&noise(point).to_string(), 0, PUT, 0), counter(point));
    assert!(round_trip(&block(&(0..60).map(entry).collect::<Vec<_>>())).is_some());
}

#[test]
fn blocks_beyond_the_limits_or_without_gain_are_declined() {
    assert!(round_trip(&block(&series(17, lww_point))).is_some());
    assert_eq!(round_trip(&block(&series(16, lww_point))), None);
    assert!(round_trip(&block(&series(1200, lww_point))).is_some());
    assert_eq!(round_trip(&block(&series(1400, lww_point))), None);
    assert!(round_trip(&block(&series(2048, |_| Vec::new()))).is_some());
    assert_eq!(round_trip(&block(&series(2049, |_| Vec::new()))), None);

    let random = |seed| [noise(seed).to_be_bytes(), noise(!seed).to_be_bytes()].concat();
    let entries: Vec<Entry> = (0..100).map(|row| (random(row), random(row + 100))).collect();
    assert_eq!(round_trip(&block(&entries)), None);
}

#[test]
fn a_block_of_another_layout_is_declined() {
    let original = block(&series(40, lww_point));
    // The flags of the footer.
    for flag in [0x10, 0x20, 0x40, 0x80] {
        let mut block = original.clone();
        *block.last_mut().unwrap() |= flag;
        assert_eq!(round_trip(&block), None);
    }
    // Whatever else is changed, the block is declined or survives.
    for position in 0..original.len() {
        let mut block = original.clone();
        block[position] ^= 1;
        let is_packed = round_trip(&block).is_some();
        assert!(!is_packed || position < original.len() - 16, "a restart at {position}");
    }
}

#[test]
fn a_damaged_packed_block_never_unpacks_to_other_bytes() {
    let packed = golden_block();
    let original = block(&every_feature());
    for position in 0..packed.len() {
        unpack(&packed[..position]).unwrap_err();
        let mut damaged = packed.clone();
        damaged[position] ^= 1 << (position % 8);
        assert!(unpack(&damaged).ok().is_none_or(|block| block == original), "byte {position}");
    }
    assert_eq!(unpack(&[&packed[..], &[0]].concat()), Err(UnpackError::Malformed));
}

#[test]
fn a_wrong_value_is_noticed_although_the_crc_of_its_block_is_right() {
    let mut entries = series(40, lww_point);
    let original = block(&entries);
    let value = entries[20].1.clone();
    let with_double = |seed| {
        let mut wrong = [&value[..value.len() - 12], &noise(seed).to_be_bytes()].concat();
        seal(&mut wrong);
        wrong
    };
    let crc = crc32fast::hash(&value);
    let mut wrong_values = (0..1 << 20).map(with_double);
    entries[20].1 = wrong_values.find(|wrong| crc32fast::hash(wrong) == crc).unwrap();
    let wrong = block(&entries);
    assert_eq!(crc32fast::hash(&wrong), crc32fast::hash(&original));

    // The format, the length and the checksum take seven bytes.
    let mut packed = Packer::default().pack(&wrong).unwrap().to_vec();
    packed[..7].copy_from_slice(&Packer::default().pack(&original).unwrap()[..7]);
    assert!(matches!(unpack(&packed), Err(UnpackError::Mismatch { .. })));
}

#[test]
fn errors_name_their_cause() {
    let mut packed = golden_block();
    let mut short = vec![0; block_len(&packed).unwrap() - 1];
    assert_eq!(Unpacker::default().unpack(&packed, &mut short), Err(UnpackError::Malformed));
    packed[4] ^= 1;
    assert!(matches!(unpack(&packed), Err(UnpackError::Mismatch { .. })));
    packed[0] = 2;
    assert_eq!(block_len(&packed), Err(UnpackError::UnknownFormat { format: 2 }));

    let mut huge = vec![FORMAT];
    put_number(&mut huge, BLOCK_LEN_MAX as u64 + 1);
    assert_eq!(block_len(&huge), Err(UnpackError::Malformed));
}

#[test]
fn buffers_are_reused_and_carry_nothing_over() {
    let blocks = [every_feature(), series(160, lww_point), series(30, merge_point)];
    let blocks = blocks.map(|entries| block(&entries));
    let mut packer = Packer::default();
    let mut unpacker = Unpacker::default();
    let mut buffer = vec![0; BLOCK_LEN_MAX];
    let mut round_trips = || {
        for block in &blocks {
            let unpacked = &mut buffer[..block.len()];
            let packed = packer.pack(block).unwrap();
            unpacker.unpack(&packed[..packed.len() / 2], unpacked).unwrap_err();
            unpacker.unpack(packed, unpacked).unwrap();
            assert_eq!(unpacked, block);
        }
    };
    round_trips();
    assert_eq!(allocation_counter::measure(round_trips).count_total, 0);
}

/// Generates the values of all stored formats, and short ones of none.
fn value() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        cells::samples::row().prop_map(|row| row.encode()),
        version::samples::siblings().prop_map(|row| row.encode()),
        (0..1000_u32).prop_map(merge_point),
        (0..1000_u32).prop_map(counter),
        prop::collection::vec(any::<u8>(), 0..=16),
    ]
}

/// Generates columns that suit each encoding, with a few arbitrary values among them.
fn column(rows: u32) -> impl Strategy<Value = Vec<u64>> {
    let outliers = prop::collection::vec((any::<Index>(), any::<u64>()), 0..3);
    let parts = (0..5, any::<u64>(), any::<u64>(), 0..=64_u32, outliers);
    parts.prop_map(move |(kind, base, stride, shift, outliers)| {
        let value = |row: u32| {
            let jitter = noise(row).unbounded_shr(shift);
            match kind {
                0 => base.wrapping_add(jitter),
                1 => base.wrapping_add(stride.wrapping_mul(row.into())).wrapping_add(jitter),
                2 => base.wrapping_mul(noise(row) % 17),
                3 => base.wrapping_add(jitter.wrapping_mul(1000)),
                _ => {
                    let whole = (jitter & 0xffff_ffff) as u32;
                    (f64::from(whole.cast_signed()) / f64::from(10_u32.pow(shift % 8))).to_bits()
                }
            }
        };
        let mut values: Vec<u64> = (0..rows).map(value).collect();
        for (row, outlier) in outliers {
            *row.get_mut(&mut values) = outlier;
        }
        values
    })
}

proptest! {
    #[test]
    fn any_row_is_packed_among_its_like(value in value(), rows in 33..70_u32) {
        prop_assert!(round_trip(&block(&series(rows, |_| value.clone()))).is_some());
    }

    #[test]
    fn mixed_and_changed_rows_survive(
        values in prop::collection::vec(value(), 1..4),
        changes in prop::collection::vec((any::<Index>(), any::<usize>(), any::<u8>()), 0..40),
    ) {
        let mut entries = series(96, |point| values[point as usize % values.len()].clone());
        for (row, position, bits) in changes {
            change_and_seal(&mut row.get_mut(&mut entries).1, position, bits);
        }
        round_trip(&block(&entries));
    }

    #[test]
    fn columns_survive(
        columns in (1..200_u32).prop_flat_map(|rows| prop::collection::vec(column(rows), 1..4)),
    ) {
        // The sum follows one column if the other is nearly constant.
        let mut columns = columns;
        let pairs = columns[0].iter().zip(columns.last().unwrap());
        columns.push(pairs.map(|(first, last)| first.wrapping_add(*last)).collect());
        let mut bytes = Vec::new();
        let mut writer = ColumnWriter::default();
        for column in &columns {
            writer.put(&mut bytes, column.iter().copied());
        }
        bytes.extend_from_slice(&[0xff; SLACK]);

        let mut input = Reader::new(&bytes);
        let mut reader = ColumnReader::default();
        reader.begin_shape(columns[0].len());
        for column in &columns {
            prop_assert_eq!(reader.read(&mut input), Some(&column[..]));
        }
        prop_assert_eq!(input.rest().len(), SLACK);
    }
}

#[test]
fn doubles_that_are_no_decimals_keep_their_bits() {
    for odd in [-0.0, f64::NAN, f64::INFINITY, f64::MIN_POSITIVE / 2.0, 0.1 + 0.2, 3e9] {
        let value = |point| if point == 20 { odd.to_be_bytes() } else { temperature(point) };
        let entries = series(40, |point| lww_row(stamp(point, 1), Expiry::Never, &value(point)));
        assert!(round_trip(&block(&entries)).is_some(), "{odd}");
    }
}

/// Interprets the input of a fuzzer as a few positions, each with a byte.
fn edits(input: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let edits = input.as_chunks().0.iter().take(1 + input.len() % 8);
    edits.map(|[high, low, byte]| (u16::from_be_bytes([*high, *low]).into(), *byte))
}

#[test]
fn fuzz_unpacking_returns_the_block_or_an_error() {
    let packed = golden_block();
    let original = block(&every_feature());
    bolero::check!().for_each(|input: &[u8]| {
        // Random bytes rarely pass the header, so they also replace parts of a valid block.
        let mut edited = packed.clone();
        for (position, byte) in edits(input) {
            edited[position % packed.len()] = byte;
        }
        let cut = edits(input).next().map_or(0, |(position, _)| position % packed.len());
        for damaged in [input, &edited, &[&packed[..cut], input].concat()] {
            assert!(unpack(damaged).ok().is_none_or(|block| block == original));
        }
    });
}

#[test]
fn fuzz_packed_blocks_unpack_to_the_same_bytes() {
    let entries = every_feature();
    bolero::check!().for_each(|input: &[u8]| {
        round_trip(input);
        let mut edited_rows = entries.clone();
        let mut edited_block = block(&entries);
        let len = edited_block.len();
        for (position, byte) in edits(input) {
            change_and_seal(&mut edited_rows[position % entries.len()].1, position / 64, byte);
            edited_block[position % len] = byte;
        }
        round_trip(&block(&edited_rows));
        round_trip(&edited_block);
        // The input as keys and values of one length.
        let parts = input.chunks_exact(8 + input.len() % 24).map(<[u8]>::to_vec);
        let parts: Vec<Entry> = parts.map(|part| (part.clone(), part)).collect();
        round_trip(&block(&parts.iter().cycle().take(80).cloned().collect::<Vec<_>>()));
    });
}
