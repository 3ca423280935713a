//! Cluster metadata that stays in its stored encoding.
//!
//! An acceptor only stores values, returns them and compares their versions. It runs in the commit
//! loop, where decoding a large schema would delay row writes. So only the leading fields are
//! decoded, which are the same in all formats.

use bytes::Bytes;
use ring::register::{Acceptors, ChangeId, RegisterValue};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use uuid::Uuid;

use super::change::ChangeDeclined;
use super::stored::{DecodeError, FORMAT};
use super::value::ClusterMetadata;

/// The result of [`ClusterMetadata::encode`]. It is serialized exactly like [`ClusterMetadata`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncodedMetadata {
    bytes: Bytes,
    epoch: u64,
    acceptors: Acceptors,
}

impl EncodedMetadata {
    /// Reads the leading fields of encoded metadata. The rest is not validated.
    pub fn new(bytes: Bytes) -> Result<Self, DecodeError> {
        let malformed = DecodeError::Malformed { len: bytes.len() };
        let (_cluster_id, _name, epoch, acceptors): (Uuid, String, _, _) = match &bytes[..] {
            [] | [0, ..] => return Err(malformed),
            [1..=FORMAT, rest @ ..] => postcard::from_bytes(rest).map_err(|_| malformed)?,
            &[found, ..] => return Err(DecodeError::Newer { found }),
        };
        Ok(Self { bytes, epoch, acceptors })
    }

    /// The encoding, including its version byte.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl From<&ClusterMetadata> for EncodedMetadata {
    fn from(value: &ClusterMetadata) -> Self {
        Self { bytes: value.encode(), epoch: value.epoch, acceptors: value.acceptors.clone() }
    }
}

impl RegisterValue for EncodedMetadata {
    type Reject = ChangeDeclined;

    fn acceptors(&self) -> &Acceptors {
        &self.acceptors
    }

    fn epoch(&self) -> u64 {
        self.epoch
    }

    fn remembers(&self, change: ChangeId) -> bool {
        ClusterMetadata::decode(&self.bytes).is_ok_and(|value| value.remembers(change))
    }
}

impl Serialize for EncodedMetadata {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for EncodedMetadata {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(Bytes::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{formed, golden};

    #[test]
    fn every_format_has_the_same_leading_fields() {
        for text in [
            include_str!("../golden/metadata-1.hex"),
            include_str!("../golden/metadata-2.hex"),
            include_str!("../golden/metadata-3.hex"),
            include_str!("../golden/metadata-4.hex"),
            include_str!("../golden/metadata-5.hex"),
            include_str!("../golden/metadata-7.hex"),
            include_str!("../golden/metadata-8.hex"),
            include_str!("../golden/metadata-13.hex"),
        ] {
            let value = ClusterMetadata::decode(&golden(text)).unwrap();
            let encoded = EncodedMetadata::new(golden(text).into()).unwrap();
            assert_eq!((encoded.epoch, encoded.acceptors), (value.epoch, value.acceptors));
        }
        let newer = EncodedMetadata::new(vec![FORMAT + 1].into());
        assert_eq!(newer, Err(DecodeError::Newer { found: FORMAT + 1 }));
    }

    #[test]
    fn it_is_serialized_like_the_decoded_metadata() {
        let (value, encoded) = (formed(), EncodedMetadata::from(&formed()));
        let bytes = postcard::to_stdvec(&value).unwrap();
        assert_eq!(postcard::to_stdvec(&encoded).unwrap(), bytes);
        assert_eq!(postcard::from_bytes(&bytes), Ok(encoded));
    }
}
