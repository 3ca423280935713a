//! Columns of 64-bit integers. The [parent module](super) has their format.

use crate::codec::{Reader, put_number};

/// The first byte of a column. The last three wrap another column.
const OFFSETS: u8 = 0;
const DIFFERENCES: u8 = 1;
const DICTIONARY: u8 = 2;
const DECIMALS: u8 = 3;
const THOUSANDS: u8 = 4;
const RELATIVE: u8 = 5;

/// The number of wrappers that a column may have.
const DEPTH_MAX: usize = 2;
const DICTIONARY_LEN_MAX: usize = 16;
/// The divisor of a decimal, by its digits after the point.
const POWERS_OF_TEN: [f64; 7] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6];
/// The writer compares a column with this many earlier ones.
const RELATIVES_MAX: usize = 12;
/// The number of rows from which the writer guesses.
const SAMPLES: usize = 5;

/// Writes the columns of one shape.
#[derive(Debug, Default)]
pub(super) struct ColumnWriter {
    /// The values of all columns so far, one column after the other.
    values: Vec<u64>,
    remainders: Vec<u64>,
    scaled: Vec<u64>,
}

impl ColumnWriter {
    /// Forgets the earlier columns.
    pub(super) fn begin_shape(&mut self) {
        self.values.clear();
    }

    /// Appends a column to `out`. It has as many values as the earlier ones, and at least one.
    pub(super) fn put(&mut self, out: &mut Vec<u8>, values: impl Iterator<Item = u64>) {
        let earlier_len = self.values.len();
        self.values.extend(values);
        let (earlier, values) = self.values.split_at(earlier_len);
        let Some((index, relative)) = closest(earlier, values) else {
            return put_scaled(out, values, &mut self.scaled);
        };

        let start = out.len();
        self.remainders.clear();
        self.remainders.extend(values.iter().zip(relative).map(|(a, b)| a.wrapping_sub(*b)));
        out.extend_from_slice(&[RELATIVE, index]);
        put_scaled(out, &self.remainders, &mut self.scaled);
        if self.remainders.iter().all(|remainder| *remainder == self.remainders[0]) {
            return;
        }
        // The samples may mislead, so the shorter of both forms is kept.
        let middle = out.len();
        put_scaled(out, values, &mut self.scaled);
        if middle - start < out.len() - middle {
            out.truncate(middle);
        } else {
            out.drain(start..middle);
        }
    }
}

/// Reads the columns of one shape.
#[derive(Debug, Default)]
pub(super) struct ColumnReader {
    /// Begins with the values of all columns so far, one column after the other.
    values: Vec<u64>,
    used: usize,
    rows: usize,
}

impl ColumnReader {
    /// Forgets the earlier columns.
    pub(super) fn begin_shape(&mut self, rows: usize) {
        self.used = 0;
        self.rows = rows;
    }

    /// Reads a column. At least 16 bytes must follow it.
    pub(super) fn read(&mut self, reader: &mut Reader<'_>) -> Option<&[u64]> {
        let start = self.used;
        self.used += self.rows;
        if self.values.len() < self.used {
            self.values.resize(self.used, 0);
        }
        let (earlier, values) = self.values[..self.used].split_at_mut(start);
        read_column(reader, earlier, values, DEPTH_MAX)?;
        Some(values)
    }

    /// Reads two columns.
    pub(super) fn read_pair(&mut self, reader: &mut Reader<'_>) -> Option<(&[u64], &[u64])> {
        let start = self.used;
        self.read(reader)?;
        self.read(reader)?;
        Some(self.values[start..self.used].split_at(self.rows))
    }
}

/// Returns an earlier column that `values` seems to follow, as an expiry follows its timestamp.
fn closest<'a>(earlier: &'a [u64], values: &[u64]) -> Option<(u8, &'a [u64])> {
    let rows = sample_rows(values.len());
    let spread = |samples: [u64; SAMPLES]| {
        let distances = samples.map(|sample| zigzag(sample.wrapping_sub(samples[0])));
        width(distances.into_iter().fold(0, |bits, distance| bits | distance))
    };
    let mut best = None;
    let mut best_spread = spread(rows.map(|row| values[row])).saturating_sub(1);
    let count = earlier.len() / values.len();
    for index in count.saturating_sub(RELATIVES_MAX)..count {
        let column = &earlier[index * values.len()..][..values.len()];
        let spread = spread(rows.map(|row| values[row].wrapping_sub(column[row])));
        if spread < best_spread {
            best = Some((u8::try_from(index).ok()?, column));
            best_spread = spread;
        }
    }
    best
}

fn sample_rows(len: usize) -> [usize; SAMPLES] {
    std::array::from_fn(|sample| (len - 1) * sample / (SAMPLES - 1))
}

/// Writes decimal doubles and multiples of a thousand as small integers, and others as they are.
fn put_scaled(out: &mut Vec<u8>, values: &[u64], scaled: &mut Vec<u64>) {
    if values.iter().all(|value| *value == values[0]) {
        return put_offsets(out, values, values[0], 0);
    }
    for (digits, power) in (0..).zip(POWERS_OF_TEN) {
        if scale(values, scaled, |value| to_decimal(value, power)) {
            out.extend_from_slice(&[DECIMALS, digits]);
            return put_plain(out, scaled);
        }
    }
    // The first and the last value rule out most columns, before the least one is searched.
    if values[0].abs_diff(values[values.len() - 1]).is_multiple_of(1000) {
        let base = values.iter().copied().fold(u64::MAX, u64::min);
        let thousands = |offset: u64| offset.is_multiple_of(1000).then_some(offset / 1000);
        if scale(values, scaled, |value| thousands(value - base)) {
            out.push(THOUSANDS);
            put_number(out, base);
            return put_plain(out, scaled);
        }
    }
    put_plain(out, values);
}

/// Fills `scaled`, and returns whether all values could be converted.
fn scale(values: &[u64], scaled: &mut Vec<u64>, convert: impl Fn(u64) -> Option<u64>) -> bool {
    scaled.resize(values.len(), 0);
    let mut pairs = values.iter().zip(scaled);
    pairs.all(|(value, scaled)| convert(*value).map(|small| *scaled = small).is_some())
}

#[expect(clippy::cast_possible_truncation, reason = "the result is converted back and compared")]
fn to_decimal(bits: u64, power: f64) -> Option<u64> {
    let double = f64::from_bits(bits);
    // Most integers are subnormal doubles, whose arithmetic is slow.
    if double.is_subnormal() {
        return None;
    }
    let whole = (double * power).round_ties_even() as i32;
    let decimal = u64::from((whole ^ i32::MIN).cast_unsigned());
    (from_decimal(decimal, power) == bits).then_some(decimal)
}

/// IEEE 754 defines the result of the division exactly, so it is the same on every machine.
#[expect(clippy::cast_possible_truncation, reason = "a decimal has 32 bits")]
fn from_decimal(decimal: u64, power: f64) -> u64 {
    (f64::from(decimal as i32 ^ i32::MIN) / power).to_bits()
}

/// Writes the shortest of offsets, differences and a dictionary. There are at least two values.
fn put_plain(out: &mut Vec<u8>, values: &[u64]) {
    let bounds = |(least, most): (u64, u64), value: &u64| (least.min(*value), most.max(*value));
    let (least, most) = values.iter().fold((u64::MAX, 0), bounds);
    let offset_width = width(most - least);
    let offsets_bits = values.len() * usize::from(offset_width);
    let differences = Differences::plan(values);
    if let Some(dictionary) = Dictionary::plan(values, offsets_bits.min(differences.bits)) {
        dictionary.put(out, values);
    } else if differences.bits < offsets_bits {
        differences.put(out, values);
    } else {
        put_offsets(out, values, least, offset_width);
    }
}

fn put_offsets(out: &mut Vec<u8>, values: &[u64], least: u64, width: u8) {
    out.push(OFFSETS);
    put_number(out, least);
    put_bits(out, width, values.iter().map(|value| value - least));
}

/// Stores by how much each difference between neighbors deviates from the usual one.
struct Differences {
    stride: u64,
    /// Wider deviations are exceptions.
    width: u8,
    /// The estimated size.
    bits: usize,
}

impl Differences {
    fn plan(values: &[u64]) -> Self {
        let rows = sample_rows(values.len() - 1);
        let mut strides = rows.map(|row| values[row + 1].wrapping_sub(values[row]).cast_signed());
        strides.sort_unstable();
        let stride = strides[SAMPLES / 2].cast_unsigned();

        let all_bits = deviations(values, stride).fold(0, |bits, deviation| bits | deviation);
        let mut counts = [0_usize; 65];
        // Most clustering times rise evenly, and need no counting.
        if all_bits != 0 {
            for deviation in deviations(values, stride) {
                counts[usize::from(width(deviation))] += 1;
            }
        }
        let mut best = Self { stride, width: 0, bits: usize::MAX };
        // The stride and the end of the exceptions take about three bytes.
        let mut other_bits = 24;
        for width in (0..=width(all_bits)).rev() {
            let bits = (values.len() - 1) * usize::from(width) + other_bits;
            if bits < best.bits {
                best = Self { stride, width, bits };
            }
            other_bits += counts[usize::from(width)] * (8 + number_bits(width));
        }
        best
    }

    fn put(&self, out: &mut Vec<u8>, values: &[u64]) {
        out.push(DIFFERENCES);
        put_number(out, values[0]);
        put_number(out, zigzag(self.stride));
        let mask = mask(self.width);
        put_bits(out, self.width, deviations(values, self.stride).map(|x| x & mask));
        let mut previous = 0;
        for (row, deviation) in deviations(values, self.stride).enumerate() {
            if deviation > mask {
                put_number(out, (row + 1 - previous) as u64);
                put_number(out, deviation);
                previous = row + 1;
            }
        }
        out.push(0);
    }
}

fn deviations(values: &[u64], stride: u64) -> impl Iterator<Item = u64> {
    let pairs = values.iter().zip(&values[1..]);
    pairs.map(move |(previous, next)| zigzag(next.wrapping_sub(*previous).wrapping_sub(stride)))
}

/// The distinct values of a column.
struct Dictionary {
    entries: [u64; DICTIONARY_LEN_MAX],
    len: u8,
}

impl Dictionary {
    /// Returns a dictionary with which the column takes less than `bits_max`.
    fn plan(values: &[u64], bits_max: usize) -> Option<Self> {
        let mut dictionary = Self { entries: [0; DICTIONARY_LEN_MAX], len: 0 };
        let mut entries_bits = 0;
        for value in values {
            if !dictionary.entries().contains(value) {
                *dictionary.entries.get_mut(usize::from(dictionary.len))? = *value;
                dictionary.len += 1;
                entries_bits += number_bits(width(*value));
                if entries_bits + values.len() * usize::from(dictionary.width()) >= bits_max {
                    return None;
                }
            }
        }
        Some(dictionary)
    }

    fn put(&self, out: &mut Vec<u8>, values: &[u64]) {
        out.extend_from_slice(&[DICTIONARY, self.len]);
        for entry in self.entries() {
            put_number(out, *entry);
        }
        let index = |value| self.entries().iter().take_while(|entry| *entry != value).count();
        put_bits(out, self.width(), values.iter().map(|value| index(value) as u64));
    }

    fn entries(&self) -> &[u64] {
        &self.entries[..usize::from(self.len)]
    }

    fn width(&self) -> u8 {
        width(u64::from(self.len) - 1)
    }
}

fn put_bits(out: &mut Vec<u8>, width: u8, values: impl Iterator<Item = u64>) {
    out.push(width);
    if width == 0 {
        return;
    }
    let mut word = 0_u64;
    let mut used = 0;
    for value in values {
        word |= value << used;
        used += u32::from(width);
        if used >= u64::BITS {
            out.extend_from_slice(&word.to_le_bytes());
            used -= u64::BITS;
            word = value.unbounded_shr(u32::from(width) - used);
        }
    }
    out.extend_from_slice(&word.to_le_bytes()[..used.div_ceil(8) as usize]);
}

fn read_column(
    reader: &mut Reader<'_>,
    earlier: &[u64],
    values: &mut [u64],
    depth: usize,
) -> Option<()> {
    match reader.byte().ok()? {
        OFFSETS => {
            let least = reader.number().ok()?;
            read_bits(reader, values, |offset| least.wrapping_add(offset))?;
        }
        DIFFERENCES => read_differences(reader, values)?,
        DICTIONARY => {
            let mut entries = [0; DICTIONARY_LEN_MAX];
            for entry in entries.get_mut(..usize::from(reader.byte().ok()?))? {
                *entry = reader.number().ok()?;
            }
            read_bits(reader, values, |index| entries[(index & 0xf) as usize])?;
        }
        DECIMALS => {
            let power = *POWERS_OF_TEN.get(usize::from(reader.byte().ok()?))?;
            read_column(reader, earlier, values, depth.checked_sub(1)?)?;
            for value in values {
                *value = from_decimal(*value, power);
            }
        }
        THOUSANDS => {
            let base = reader.number().ok()?;
            read_column(reader, earlier, values, depth.checked_sub(1)?)?;
            for value in values {
                *value = value.wrapping_mul(1000).wrapping_add(base);
            }
        }
        RELATIVE => {
            let start = usize::from(reader.byte().ok()?) * values.len();
            let relative = earlier.get(start..start + values.len())?;
            read_column(reader, earlier, values, depth.checked_sub(1)?)?;
            for (value, relative) in values.iter_mut().zip(relative) {
                *value = value.wrapping_add(*relative);
            }
        }
        _ => return None,
    }
    Some(())
}

fn read_differences(reader: &mut Reader<'_>, values: &mut [u64]) -> Option<()> {
    let mut previous = reader.number().ok()?;
    let stride = unzigzag(reader.number().ok()?);
    *values.first_mut()? = previous;
    read_bits(reader, &mut values[1..], |deviation| deviation)?;
    let mut row = 0;
    while let distance @ 1.. = super::at_most(reader.number().ok()?, values.len())? {
        row += distance;
        *values.get_mut(row)? = reader.number().ok()?;
    }
    for value in &mut values[1..] {
        previous = previous.wrapping_add(stride.wrapping_add(unzigzag(*value)));
        *value = previous;
    }
    Some(())
}

#[expect(clippy::cast_possible_truncation, reason = "a value has at most 64 bits")]
fn read_bits(reader: &mut Reader<'_>, values: &mut [u64], map: impl Fn(u64) -> u64) -> Option<()> {
    let width = reader.byte().ok().filter(|width| *width <= 64)?;
    if width == 0 {
        values.fill(map(0));
        return Some(());
    }
    let bytes = reader.rest();
    reader.take((values.len() * usize::from(width)).div_ceil(8) as u64).ok()?;
    let mask = mask(width);
    let last_word = bytes.len().checked_sub(16)?;
    let mut bit = 0_usize;
    for value in values {
        let start = last_word.min(bit / 8);
        let word = u128::from_le_bytes(*bytes[start..].first_chunk()?);
        *value = map((word >> (bit % 8)) as u64 & mask);
        bit = bit.wrapping_add(width.into());
    }
    Some(())
}

/// Returns the number of significant bits.
fn width(value: u64) -> u8 {
    (u64::BITS - value.leading_zeros()).to_le_bytes()[0]
}

fn mask(width: u8) -> u64 {
    !u64::MAX.unbounded_shl(width.into())
}

/// Returns the size of a `number` with this many significant bits.
fn number_bits(width: u8) -> usize {
    8 * usize::from(width.div_ceil(7))
}

/// Maps 0, -1, 1, -2 and so on to 0, 1, 2, 3.
fn zigzag(value: u64) -> u64 {
    (value << 1) ^ (value.cast_signed() >> 63).cast_unsigned()
}

fn unzigzag(value: u64) -> u64 {
    (value >> 1) ^ (value & 1).wrapping_neg()
}
