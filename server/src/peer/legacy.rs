//! The messages of release 0.1.7, which nodes exchange until the last one is upgraded.
//!
//! The body of [`PeerRequest::LegacyWrite`](super::PeerRequest::LegacyWrite) is a [`RowList`] with
//! this value for each key:
//!
//! ```text
//! 0x7F              only if the write is divisible
//! LegacyChange      postcard
//! origin and clock  postcard, only for a merge table
//! spared dots       postcard bytes of a causal context, only if there are any
//! ```

use bytes::Bytes;
use repair::version::{CausalContext, Change, Guard, VersionVector};
use serde::{Deserialize, Serialize};

use super::{ForwardedChange, ForwardedWrite, RowList, VersionedChange};

/// No [`LegacyChange`] begins with this byte.
const DIVISIBLE: u8 = 0x7F;

#[derive(Serialize, Deserialize)]
enum LegacyChange<V, C> {
    Versioned { context: V, change: C, now: i64, write_time: i64, reads_first: bool },
    Cells { operand: Bytes },
}

/// Encodes a forwarded write. Returns `None` if it has a check that 0.1.7 lacks.
pub fn encode_write(write: &ForwardedWrite) -> Option<Bytes> {
    let mut rows = RowList::default();
    for (key, change) in &write.changes {
        let mut value = Vec::from_iter(write.is_divisible.then_some(DIVISIBLE));
        value = match change {
            ForwardedChange::Versioned(versioned) => append_versioned(value, versioned)?,
            ForwardedChange::Cells(operand) => {
                append(value, &LegacyChange::<(), ()>::Cells { operand: operand.clone() })
            }
        };
        rows.push(key, &value);
    }
    Some(rows.into_body())
}

/// Decodes a forwarded write. Returns `None` if it is malformed.
pub fn decode_write(body: Bytes) -> Option<ForwardedWrite> {
    let rows = RowList::read(body)?;
    let is_divisible = rows.first()?.1.starts_with(&[DIVISIBLE]);
    let changes = rows.into_iter().map(|(key, value)| Some((key, decode_change(&value)?)));
    Some(ForwardedWrite { changes: changes.collect::<Option<_>>()?, is_divisible })
}

fn append_versioned(value: Vec<u8>, versioned: &VersionedChange) -> Option<Vec<u8>> {
    if versioned.is_strict || versioned.guard != Guard::Off {
        return None;
    }
    let change = LegacyChange::Versioned {
        context: &versioned.context,
        change: &versioned.change,
        now: versioned.now,
        write_time: versioned.write_time,
        reads_first: versioned.reads_first,
    };
    let value = append(value, &change);
    Some(match &versioned.origin {
        Some(origin) => append(value, origin),
        None if versioned.spared.is_empty() => value,
        None => append(value, &CausalContext::encode(&versioned.context, &versioned.spared)),
    })
}

fn append(value: Vec<u8>, part: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(part, value).expect("serializing to memory cannot fail")
}

fn decode_change(value: &[u8]) -> Option<ForwardedChange> {
    let value = value.strip_prefix(&[DIVISIBLE]).unwrap_or(value);
    let (change, rest): (LegacyChange<VersionVector, Change>, _) =
        postcard::take_from_bytes(value).ok()?;
    let mut versioned = match change {
        LegacyChange::Cells { operand } => return Some(ForwardedChange::Cells(operand)),
        LegacyChange::Versioned { context, change, now, write_time, reads_first } => {
            VersionedChange {
                context,
                spared: Vec::new(),
                change,
                origin: None,
                now,
                write_time,
                reads_first,
                guard: Guard::Off,
                is_strict: false,
            }
        }
    };
    match versioned.change {
        _ if rest.is_empty() => {}
        Change::Cells(_) => versioned.origin = Some(postcard::from_bytes(rest).ok()?),
        _ => {
            let context = postcard::from_bytes(rest).ok()?;
            versioned.spared = CausalContext::decode(context).ok()?.spared;
        }
    }
    Some(ForwardedChange::Versioned(versioned))
}

#[cfg(test)]
mod tests {
    use repair::version::{Actor, CellWrite, ClientClock, ClientId, Dot, Origin, RowEdit};
    use ring::StoreId;

    use super::*;
    use crate::peer::{decode, encode};

    fn removal() -> VersionedChange {
        VersionedChange {
            context: VersionVector::default(),
            spared: Vec::new(),
            change: Change::Remove,
            origin: None,
            now: 1,
            write_time: 2,
            reads_first: true,
            guard: Guard::Off,
            is_strict: false,
        }
    }

    fn write_of(change: ForwardedChange, is_divisible: bool) -> ForwardedWrite {
        ForwardedWrite { changes: vec![(Bytes::from_static(b"k"), change)], is_divisible }
    }

    /// Checks that both encodings keep a write, and returns the legacy value of its row.
    fn round_trip(write: &ForwardedWrite) -> Vec<u8> {
        assert_eq!(decode(&encode(write)).as_ref(), Ok(write));
        let body = encode_write(write).unwrap();
        assert_eq!(decode_write(body.clone()).as_ref(), Some(write));
        RowList::read(body).unwrap()[0].1.to_vec()
    }

    #[test]
    fn a_write_has_the_bytes_of_the_previous_release() {
        let cells = ForwardedChange::Cells(Bytes::from_static(b"c"));
        assert_eq!(round_trip(&write_of(cells.clone(), false)), [1, 1, b'c']);
        assert_eq!(round_trip(&write_of(cells, true)), [0x7F, 1, 1, b'c']);

        let context = encode(&VersionVector::default());
        let plain = round_trip(&write_of(ForwardedChange::Versioned(removal()), false));
        assert_eq!(plain, [&[0], &context[..], &[2, 2, 4, 1]].concat());

        let origin = Origin { client: ClientId(7), timestamp_us: 1, arrived_us: 2, clock: None };
        let clock = ClientClock { behind_us: 3, delay_us: 4, is_measured: true };
        let merge = VersionedChange {
            change: Change::from(CellWrite::new(RowEdit::Delete, false)),
            origin: Some((origin, Some(clock))),
            ..removal()
        };
        let merge = round_trip(&write_of(ForwardedChange::Versioned(merge), false));
        assert!(merge.ends_with(&[2, 4, 1, 7, 2, 4, 1, 6, 8, 1]), "{merge:?}");
    }

    #[test]
    fn spared_dots_follow_the_change() {
        let dot =
            Dot { actor: Actor { store: StoreId(5), epoch: 1 }, counter: 3.try_into().unwrap() };
        let mut sparing = VersionedChange { spared: vec![dot], ..removal() };
        sparing.context.record(dot);
        let trailer = encode(&CausalContext::encode(&sparing.context, &sparing.spared));
        let value = round_trip(&write_of(ForwardedChange::Versioned(sparing), false));
        assert!(value.ends_with(&trailer));
    }

    #[test]
    fn a_check_is_never_dropped() {
        let strict = VersionedChange { is_strict: true, ..removal() };
        let guarded = VersionedChange { guard: Guard::Rows, ..removal() };
        for checked in [strict, guarded] {
            assert_eq!(encode_write(&write_of(ForwardedChange::Versioned(checked), false)), None);
        }
    }
}
