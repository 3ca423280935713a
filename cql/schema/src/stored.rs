//! The encoding of the cluster metadata, on disk and between nodes.
//!
//! The format is one version byte, followed by the fields of [`ClusterMetadata`] in postcard.
//! Decoding a newer version fails with an error that names the version. When the metadata is
//! embedded in another structure, such as a register vote, it is embedded as these bytes, including
//! the version byte.
//!
//! Invariant: every node encodes a value to the same bytes, because deltas and digests hash them.
//! So the value itself decides whether it is written in this format or by [`legacy`].

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::layout::PartitionState;
use super::legacy;
use super::tables::Schema;
use super::value::ClusterMetadata;

/// The current format version.
pub const FORMAT: u8 = 13;

/// Why cluster metadata could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum DecodeError {
    #[error("malformed cluster metadata of {len} bytes")]
    Malformed {
        /// The length of the input in bytes.
        len: usize,
    },
    #[error("cluster metadata of format {found}, this release reads up to {FORMAT}")]
    Newer { found: u8 },
}

impl ClusterMetadata {
    /// Encodes the metadata as a version byte followed by postcard.
    pub fn encode(&self) -> Bytes {
        #[derive(Serialize)]
        struct Fields<'a>(#[serde(with = "ClusterMetadata")] &'a ClusterMetadata);

        if !self.is_upgraded {
            return legacy::encode(self).into();
        }
        to_bytes(&(FORMAT, Fields(self))).into()
    }

    /// Decodes metadata in the current format or any earlier one.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        #[derive(Deserialize)]
        struct Fields(#[serde(with = "ClusterMetadata")] ClusterMetadata);

        let malformed = || DecodeError::Malformed { len: bytes.len() };
        let (&format, rest) = bytes.split_first().ok_or_else(malformed)?;
        let value = match format {
            FORMAT => whole(rest).map(|Fields(value)| Self { is_upgraded: true, ..value }),
            0..FORMAT => legacy::decode(format, rest),
            found => return Err(DecodeError::Newer { found }),
        };
        value.filter(Self::is_consistent).ok_or_else(malformed)
    }

    /// Whether everything that the metadata refers to exists.
    fn is_consistent(&self) -> bool {
        let is_role = |name: &String| self.access.roles.contains_key(name);
        self.has_complete_layouts()
            && self.access.identities.values().all(is_role)
            && has_valid_indexes(&self.schema)
    }

    /// Whether every layout covers all ring partitions, and every partition refers only to layouts
    /// that exist.
    fn has_complete_layouts(&self) -> bool {
        let partitions = self.partitions as usize;
        let mut owners = self.layouts.iter().flat_map(|layout| &layout.owners);
        let exists = |layout: u8| usize::from(layout) < self.layouts.len();
        let is_valid =
            |state: &PartitionState| exists(state.layout) && state.joint.is_none_or(exists);
        !self.layouts.is_empty()
            && owners.all(|owners| owners.hosts.len() == partitions)
            && self.partition_states.len() == partitions
            && self.partition_states.iter().all(is_valid)
    }
}

impl Serialize for ClusterMetadata {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.encode())
    }
}

impl<'de> Deserialize<'de> for ClusterMetadata {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = Bytes::deserialize(deserializer)?;
        Self::decode(&bytes).map_err(serde::de::Error::custom)
    }
}

/// Serializes a value with postcard.
pub(super) fn to_bytes(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).expect("serializing to a Vec cannot fail")
}

/// Deserializes a value. Returns `None` if the bytes are invalid or some are left over.
pub(super) fn whole<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(value)
}

/// Whether all indexes and views fit their tables, and have their own ids and names.
fn has_valid_indexes(schema: &Schema) -> bool {
    let mut ids = BTreeSet::new();
    let mut is_new_id = |id: u32| id < schema.next_index && ids.insert(id);
    schema.keyspaces.values().all(|keyspace| {
        let mut index_names = BTreeSet::new();
        let mut table_names: BTreeSet<_> = keyspace.tables.keys().collect();
        keyspace.tables.values().all(|table| {
            table.indexes.is_sorted_by_key(|index| &index.name)
                && table.indexes.iter().all(|index| {
                    is_new_id(index.id.0) && index_names.insert(&index.name) && table.fits(index)
                })
                && table.views.iter().all(|view| {
                    is_new_id(view.id.0) && table_names.insert(&view.name) && view.fits(table)
                })
        })
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Snapshot;
    use crate::testing::{golden, host};

    /// Until this format is released, a new field changes the golden files.
    #[test]
    fn the_current_format_and_its_schema_version_are_stable() {
        let old = golden(include_str!("../golden/released-views.hex"));
        let mut value = ClusterMetadata::decode(&old).unwrap();
        value.is_upgraded = true;
        value.layouts[0].skipped.insert("app".to_owned(), vec![host(2)]);
        crate::decision_groups::add(&mut value, "app", 7).unwrap();
        value.access = Arc::new(crate::access::Access::secured());
        let identities = &mut Arc::make_mut(&mut value.access).identities;
        identities.insert("spiffe://x/a".to_owned(), crate::access::ADMIN.to_owned());
        let version = Snapshot::new(value.clone()).unwrap().schema_version;
        let bytes = golden(include_str!("../golden/metadata-13.hex"));
        let expected = golden(include_str!("../golden/schema-version-13.hex"));
        assert_eq!(
            [hex::encode(value.encode()), hex::encode(version)],
            [hex::encode(&bytes), hex::encode(expected)]
        );
        assert_eq!(ClusterMetadata::decode(&bytes), Ok(value));
    }
}
