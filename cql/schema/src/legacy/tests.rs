//! Compares with what a node of 0.1.7 has written and reported as its schema version.

use types::CqlType;

use crate::testing::golden;
use crate::{ClusterMetadata, FORMAT, Snapshot};

/// The metadata of one cluster after more and more definitions, with its format and schema version.
const RELEASED: [(&str, u8, &str); 5] = [
    (include_str!("../../golden/released-plain.hex"), 3, "82b11c42-8fd2-3667-9054-fc466868abeb"),
    (include_str!("../../golden/released-types.hex"), 4, "1240d93f-8f5d-3c12-9055-ff488f60a5f1"),
    (include_str!("../../golden/released-counters.hex"), 6, "ba29fde5-430e-3cc7-9725-3d603b380e35"),
    (include_str!("../../golden/released-indexes.hex"), 7, "48b2dd7b-5a66-3412-884b-638c68ce3990"),
    (include_str!("../../golden/released-views.hex"), 11, "38923fb0-573d-3de7-ae06-5c7f76f8a3ec"),
];

#[test]
fn a_value_gets_the_bytes_and_the_schema_version_of_the_previous_release() {
    for (text, format, schema_version) in RELEASED {
        let bytes = golden(text);
        let value = ClusterMetadata::decode(&bytes).unwrap();
        assert_eq!(bytes[0], format);
        assert_eq!(hex::encode(value.encode()), hex::encode(bytes));
        assert_eq!(Snapshot::new(value).unwrap().schema_version.to_string(), schema_version);
    }
}

#[test]
fn a_frozen_bigint_is_a_counter() {
    let value = ClusterMetadata::decode(&golden(RELEASED[2].0)).unwrap();
    let hits = &value.schema.keyspaces["app"].tables["hits"];
    assert_eq!(hits.column("n").unwrap().ty, CqlType::Counter);
}

#[test]
fn the_current_format_keeps_everything_of_the_old_ones() {
    let others = [
        include_str!("../../golden/metadata-1.hex"),
        include_str!("../../golden/metadata-4.hex"),
        include_str!("../../golden/metadata-7.hex"),
        include_str!("../../golden/metadata-8.hex"),
        include_str!("../../golden/metadata-9.hex"),
    ];
    for text in RELEASED.map(|(text, ..)| text).into_iter().chain(others) {
        let old = ClusterMetadata::decode(&golden(text)).unwrap();
        assert!(!old.is_upgraded);
        let upgraded = ClusterMetadata { is_upgraded: true, ..old };
        assert_eq!(upgraded.encode()[0], FORMAT);
        assert_eq!(ClusterMetadata::decode(&upgraded.encode()), Ok(upgraded));
    }
}

#[test]
fn truncated_or_extended_bytes_are_refused() {
    for (text, ..) in RELEASED {
        let bytes = golden(text);
        assert!((0..bytes.len()).all(|len| ClusterMetadata::decode(&bytes[..len]).is_err()));
        assert!(ClusterMetadata::decode(&[&bytes[..], &[0]].concat()).is_err());
    }
}
