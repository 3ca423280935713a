//! Test fixtures for code that reads metadata: a small cluster with members, a keyspace and a
//! table.

use std::collections::BTreeMap;

use ring::register::{Acceptors, ChangeId, Stores};
use ring::{HostId, StoreId, Strategy};
use types::{CqlType, Order, UserType};
use uuid::Uuid;

use super::Alteration;
use super::change::{InitialMetadata, MetadataChange};
use super::index::{Analyzer, IndexClass, IndexId, IndexTarget};
use super::index_change::IndexSpec;
use super::speculative::SpeculativeRetry;
use super::tables::{ColumnId, ColumnKind, Conflict, Keyspace, TableId, TableSpec};
use super::value::{ClusterMetadata, Member, Secret, Secrets};
use super::view::{MaterializedView, ViewRelation};
use super::view_change::ViewChange;

/// The host id of the member with this number.
pub fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

/// A member in its own rack.
pub fn member(number: u8) -> Member {
    let address = |port| ([127, 0, 0, number], port).into();
    Member {
        host: host(number.into()),
        store: StoreId(u128::from(number) + 100),
        internode: address(7000),
        cql: address(9042),
        datacenter: "dc1".to_owned(),
        rack: format!("rack{number}"),
    }
}

/// A one-member cluster with eight ring partitions that needs `nodes_min` members to form.
pub fn founded(nodes_min: u32) -> ClusterMetadata {
    let founding = InitialMetadata {
        is_secured: false,
        is_upgraded: true,
        cluster_id: Uuid::from_u128(7),
        name: "starling".to_owned(),
        partitions: 8,
        claim_spread: 3,
        nodes_min,
        member: member(1),
        secrets: Secrets { current: Secret { id: 0, key: [9; 32] }, previous: None },
    };
    let stores = Stores::new([101, 102, 103].map(StoreId)).expect("three stores are valid");
    founding.value(Acceptors::formed(stores))
}

/// The same metadata in a cluster whose upgrade is unfinished.
pub fn before_upgrade(value: ClusterMetadata) -> ClusterMetadata {
    ClusterMetadata { is_upgraded: false, ..value }
}

/// Decodes the hexadecimal digits of a golden file, ignoring line breaks.
pub fn golden(text: &str) -> Vec<u8> {
    hex::decode(text.split_whitespace().collect::<String>()).expect("a golden file is hexadecimal")
}

/// An empty keyspace with the given strategy and default options.
pub fn keyspace(name: &str, strategy: Strategy) -> Keyspace {
    Keyspace {
        name: name.to_owned(),
        strategy,
        durable_writes: true,
        conflict: None,
        sloppy_quorum: None,
        tables: BTreeMap::new(),
        types: BTreeMap::new(),
    }
}

/// Creates a keyspace with `SimpleStrategy` and default options.
pub fn create_keyspace(name: &str, replication_factor: u8) -> MetadataChange {
    let keyspace = keyspace(name, Strategy::Simple { replication_factor });
    MetadataChange::CreateKeyspace { keyspace, if_not_exists: false }
}

/// Changes only the replication of the keyspace `app`.
pub fn alter_replication(strategy: Strategy) -> MetadataChange {
    MetadataChange::AlterKeyspace {
        name: "app".to_owned(),
        strategy: Some(strategy),
        durable_writes: None,
        conflict: None,
        sloppy_quorum: None,
    }
}

/// Alters a table of the keyspace `app`.
pub fn alter_table(name: &str, alteration: Alteration) -> MetadataChange {
    let keyspace = "app".to_owned();
    MetadataChange::AlterTable { keyspace, name: name.to_owned(), alteration, if_exists: false }
}

/// Creates the table `app.t`, with one key column and one regular column.
pub fn create_table(if_not_exists: bool) -> MetadataChange {
    let columns = vec![
        ("k".to_owned(), ColumnKind::Partition(0), CqlType::Int),
        ("v".to_owned(), ColumnKind::Regular, CqlType::Text),
    ];
    let spec = TableSpec {
        keyspace: "app".to_owned(),
        name: "t".to_owned(),
        conflict: None,
        sloppy_quorum: None,
        speculative_retry: SpeculativeRetry::DEFAULT,
        columns,
        comment: "a remark".to_owned(),
        default_ttl: 0,
        options: BTreeMap::new(),
    };
    MetadataChange::CreateTable { spec, default_conflict: Conflict::Siblings, if_not_exists }
}

/// Creates the type `app.address`.
pub fn create_type() -> MetadataChange {
    let user = UserType {
        keyspace: "app".to_owned(),
        name: "address".to_owned(),
        names: vec!["street".to_owned()],
        kinds: vec![CqlType::Text],
    };
    MetadataChange::CreateType { user, if_not_exists: false }
}

/// Creates the table `app.rich`, which uses features that metadata format 3 lacks.
pub fn create_rich_table() -> MetadataChange {
    let MetadataChange::CreateType { user, .. } = create_type() else { unreachable!() };
    let spec = TableSpec {
        keyspace: "app".to_owned(),
        name: "rich".to_owned(),
        conflict: None,
        sloppy_quorum: None,
        speculative_retry: SpeculativeRetry::DEFAULT,
        columns: vec![
            ("k".to_owned(), ColumnKind::Partition(0), CqlType::Int),
            ("c".to_owned(), ColumnKind::Clustering(0, Order::Ascending), CqlType::Int),
            ("s".to_owned(), ColumnKind::Static, CqlType::Vector(Box::new(CqlType::Float), 3)),
            ("v".to_owned(), ColumnKind::Regular, CqlType::User(Box::new(user))),
        ],
        comment: String::new(),
        default_ttl: 60,
        options: BTreeMap::from([("gc_grace_seconds".to_owned(), "5".to_owned())]),
    };
    MetadataChange::CreateTable { spec, default_conflict: Conflict::Siblings, if_not_exists: false }
}

/// Drops the table that [`create_table`] creates.
pub fn drop_table(if_exists: bool) -> MetadataChange {
    MetadataChange::DropTable { keyspace: "app".to_owned(), name: "t".to_owned(), if_exists }
}

/// Defines an unnamed plain index on the column `v` of the table that [`create_table`] creates.
pub fn index_spec() -> IndexSpec {
    IndexSpec {
        keyspace: "app".to_owned(),
        table: "t".to_owned(),
        name: None,
        column: "v".to_owned(),
        ty: CqlType::Text,
        target: IndexTarget::Whole,
        class: IndexClass::Plain,
        analyzer: Analyzer::default(),
        similarity: None,
        options: BTreeMap::new(),
    }
}

/// Creates the view `app.t_by_v` with the key `(v, k)`. [`create_table`] must have created the
/// cluster's first table.
pub fn create_view() -> MetadataChange {
    let (k, v) = (ColumnId(1), ColumnId(2));
    let not_null =
        |id| ViewRelation { columns: vec![id], is_tuple: false, test: "IS NOT NULL".to_owned() };
    let view = MaterializedView {
        id: IndexId(0),
        name: "t_by_v".to_owned(),
        key: vec![(v, ColumnKind::Partition(0)), (k, ColumnKind::Clustering(0, Order::Ascending))],
        selected: None,
        relations: vec![not_null(v), not_null(k)],
        comment: String::new(),
        speculative_retry: SpeculativeRetry::DEFAULT,
        options: BTreeMap::new(),
    };
    let change = ViewChange::Create { base: TableId(0), view, if_not_exists: false };
    MetadataChange::View { keyspace: "app".to_owned(), table: "t".to_owned(), change }
}

/// Applies the changes in order. Panics if one is rejected or has no effect.
pub fn after(mut value: ClusterMetadata, changes: &[MetadataChange]) -> ClusterMetadata {
    for (number, change) in (1_000..).zip(changes) {
        value = change.apply(&value, ChangeId(number)).expect("the change applies");
    }
    value
}

/// A formed cluster of three members.
pub fn formed() -> ClusterMetadata {
    after(founded(3), &[MetadataChange::Join(member(2)), MetadataChange::Join(member(3))])
}
