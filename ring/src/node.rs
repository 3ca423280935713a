//! Identity and location of a node: host id, store id, data center and rack.
//!
//! A node keeps its [`HostId`] permanently and is never identified by an address. Its data
//! directory has a [`StoreId`], which is regenerated whenever the directory is new, restored or
//! damaged. A store's promises bind only the store id under which it made them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use uuid::Uuid;

/// A node's permanent id. It is generated at first start and kept on disk, and is not an address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct HostId(pub Uuid);

impl fmt::Display for HostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for HostId {
    type Err = uuid::Error;

    /// Parses a UUID in any of its usual formats.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// Identifies one incarnation of a data directory: 128 random bits, shown as 32 hexadecimal digits.
///
/// Human-readable formats (JSON) use the text form, because their numbers cannot hold 128 bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
// With the alignment of `u128`, a third of each dot in memory would be padding.
#[repr(C, packed(8))]
pub struct StoreId(pub u128);

impl StoreId {
    /// Returns a writer id, under which this store may mint dots: the high half of the store id,
    /// followed by 64 random bits.
    #[must_use]
    pub fn writer_id(self, drawn: u64) -> Self {
        Self(self.0 >> 64 << 64 | u128::from(drawn))
    }

    /// Whether this id comes from [`Self::writer_id`] on the store `other`.
    pub fn is_writer_of(self, other: Self) -> bool {
        self.0 >> 64 != 0 && self.0 >> 64 == other.0 >> 64
    }
}

impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(number) = *self;
        write!(f, "{number:032x}")
    }
}

impl fmt::Debug for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StoreId({self})")
    }
}

/// Identifies one run of a store, from a start to the stop or crash. It is random.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RunId(pub u64);

/// A point in the history of a store, which the manual calls a *place*. A store that no longer has
/// it has lost synced writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RunPosition {
    /// The run.
    pub run: RunId,
    /// A sequence number of the storage engine that was durable in this run.
    pub sequence: u64,
}

/// A place that a store tells its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PlaceReport {
    /// The place.
    pub place: RunPosition,
    /// Orders the store ids of one node. A store has already made up for the lost places of lower
    /// generations, by taking its id.
    pub generation: u64,
    /// The store's time in microseconds: its wall clock without the steps backward.
    pub time_us: i64,
}

/// The text is not a valid store id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a store id is 32 hexadecimal digits, not {text:?}")]
pub struct StoreIdError {
    /// The rejected text.
    pub text: String,
}

impl FromStr for StoreId {
    type Err = StoreIdError;

    /// Parses exactly 32 hexadecimal digits, in upper or lower case.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_id = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        u128::from_str_radix(text, 16)
            .ok()
            .filter(|_| is_id)
            .map(Self)
            .ok_or_else(|| StoreIdError { text: text.to_owned() })
    }
}

impl Serialize for StoreId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u128(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for StoreId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            text.parse().map_err(serde::de::Error::custom)
        } else {
            u128::deserialize(deserializer).map(Self)
        }
    }
}

/// A member of the cluster and its location.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Node {
    /// The node's host id.
    pub host: HostId,
    /// The data center it belongs to; `NetworkTopologyStrategy` counts replicas by this name.
    pub datacenter: String,
    /// The failure domain within the data center. Rack names are scoped to their data center.
    pub rack: String,
}

#[cfg(test)]
mod tests {
    use serde::de::IntoDeserializer;
    use serde::de::value::{Error, U128Deserializer};

    use super::*;

    const TEXT: &str = "000000000000000000000000deadbeef";

    #[test]
    fn a_store_id_is_written_as_32_digits_and_read_back() {
        let store = StoreId(0xdead_beef);
        assert_eq!(store.to_string(), TEXT);
        assert_eq!(TEXT.parse(), Ok(store));
        assert_eq!(TEXT.to_uppercase().parse(), Ok(store));
        assert_eq!(format!("{store:?}"), format!("StoreId({TEXT})"));
        assert_eq!(StoreId(u128::MAX).to_string().parse(), Ok(StoreId(u128::MAX)));
    }

    #[test]
    fn other_texts_are_no_store_ids() {
        let signed = format!("+{}", &TEXT[1..]);
        for text in ["", "7", &TEXT[1..], &format!("0{TEXT}"), &signed, &TEXT.replace('d', "g")] {
            assert_eq!(text.parse::<StoreId>(), Err(StoreIdError { text: text.to_owned() }));
        }
    }

    #[test]
    fn a_store_id_is_text_where_people_read_it() {
        let store = StoreId(0xdead_beef);
        let read: Result<StoreId, Error> = StoreId::deserialize(TEXT.into_deserializer());
        assert_eq!(read, Ok(store));
        let number: U128Deserializer<Error> = store.0.into_deserializer();
        StoreId::deserialize(number).expect_err("a number is not text");
    }

    #[test]
    fn a_host_id_reads_as_a_uuid() {
        let text = "67e55044-10b1-426f-9247-bb680e5fe0c8";
        assert_eq!(text.parse::<HostId>().unwrap().to_string(), text);
        "localhost".parse::<HostId>().unwrap_err();
    }
}
