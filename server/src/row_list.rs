//! The bodies of internode messages that list keys and rows, and their division into requests.

pub use schema::RowList;

/// Splits the items of a request into as many requests as their number and their size need. A chunk
/// has at most `count_max` items and `bytes_max` bytes, unless it has only one item.
pub(crate) fn chunked<T>(
    items: impl IntoIterator<Item = T>,
    (count_max, bytes_max): (usize, usize),
    len: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let (mut chunks, mut bytes) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        bytes += len(&item);
        match chunks.last_mut() {
            Some(chunk) if chunk.len() < count_max && bytes <= bytes_max => chunk.push(item),
            _ => {
                bytes = len(&item);
                chunks.push(vec![item]);
            }
        }
    }
    chunks
}
