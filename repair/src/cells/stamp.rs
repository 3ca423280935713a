//! Write stamps, which order the writes to a cell, and the list element paths derived from them.

use bytes::Bytes;

/// Identifies the statement that wrote a cell. The greater of two stamps wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct WriteStamp {
    /// The write time in microseconds since the Unix epoch, from the client or the coordinator's
    /// clock. Any value is valid, including times before 1970.
    pub timestamp: i64,
    /// The tie-breaker, which differs between statements with equal timestamps. Within a batch,
    /// later statements have greater values.
    pub operation: u64,
}

/// At which end of a list an element is added.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListEnd {
    /// After all elements that were added with a lower stamp.
    Back,
    /// Before all elements that were added with a lower stamp.
    Front,
}

/// The length of every path that [`list_path`] makes.
pub const LIST_PATH_LEN: usize = 1 + 8 + 8 + 4;

const SIGN: u64 = 1 << 63;

/// Returns the path of the `index`-th list element that a statement adds. Paths sort in list order.
///
/// Prepended elements sort before appended ones, and later statements sort further from the middle.
/// At both ends, the elements of one statement sort by index. Layout:
///
/// ```text
/// end u8 (0 front, 1 back) | timestamp u64, sign flipped | operation u64 | index u32
///                            both inverted for the front
/// ```
pub fn list_path(stamp: WriteStamp, index: u32, at: ListEnd) -> Bytes {
    let timestamp = stamp.timestamp.cast_unsigned() ^ SIGN;
    let (end, timestamp, operation) = match at {
        ListEnd::Back => (1, timestamp, stamp.operation),
        ListEnd::Front => (0, !timestamp, !stamp.operation),
    };
    let mut path = Vec::with_capacity(LIST_PATH_LEN);
    path.push(end);
    path.extend_from_slice(&timestamp.to_be_bytes());
    path.extend_from_slice(&operation.to_be_bytes());
    path.extend_from_slice(&index.to_be_bytes());
    path.into()
}

/// Returns the arguments from which [`list_path`] made `path`.
pub(crate) fn list_path_parts(path: &[u8]) -> Option<(WriteStamp, u32, ListEnd)> {
    let (end, rest) = path.split_first()?;
    let (timestamp, rest) = rest.split_first_chunk()?;
    let (operation, index) = rest.split_first_chunk()?;
    let (at, inverted) = if *end == 0 { (ListEnd::Front, u64::MAX) } else { (ListEnd::Back, 0) };
    let timestamp = (u64::from_be_bytes(*timestamp) ^ inverted ^ SIGN).cast_signed();
    let stamp = WriteStamp { timestamp, operation: u64::from_be_bytes(*operation) ^ inverted };
    Some((stamp, u32::from_be_bytes(index.try_into().ok()?), at))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(timestamp: i64, operation: u64, index: u32, at: ListEnd) -> Bytes {
        list_path(WriteStamp { timestamp, operation }, index, at)
    }

    #[test]
    fn the_path_encoding_is_stable() {
        let back = path(-2, 3, 4, ListEnd::Back);
        let front = path(-2, 3, 4, ListEnd::Front);
        let golden =
            [1, 127, 255, 255, 255, 255, 255, 255, 254, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 4];
        assert_eq!(back[..], golden);
        let golden =
            [0, 128, 0, 0, 0, 0, 0, 0, 1, 255, 255, 255, 255, 255, 255, 255, 252, 0, 0, 0, 4];
        assert_eq!(front[..], golden);
        assert_eq!((back.len(), front.len()), (LIST_PATH_LEN, LIST_PATH_LEN));
    }

    #[test]
    fn later_statements_sort_further_out_and_keep_their_element_order() {
        use ListEnd::{Back, Front};
        let in_order = [
            path(i64::MAX, u64::MAX, 0, Front),
            path(7, 2, 0, Front),
            path(7, 2, 1, Front),
            path(7, 1, 0, Front),
            path(7, 1, u32::MAX, Front),
            path(-3, 1, 0, Front),
            path(i64::MIN, 0, 5, Front),
            path(i64::MIN, 0, 5, Back),
            path(-3, 1, 0, Back),
            path(7, 1, 0, Back),
            path(7, 1, 1, Back),
            path(7, 2, 0, Back),
            path(i64::MAX, u64::MAX, 0, Back),
        ];
        assert!(in_order.is_sorted_by(|one, next| one < next));
    }
}
