//! The frozen structs of formats 3 to 12, and their conversions from and to the current types.
//!
//! A new field of a current type is a compile error here. List it after `lacks`, and refuse its use
//! in [`check_fits`](super::check_fits). A type in `shared!` has never changed, and golden files
//! pin it. It needs a frozen struct before it can change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use ring::register::{Acceptors, Changes};
use ring::{HostId, StoreId, Strategy};
use serde::{Deserialize, Serialize};
use types::{CqlType, UserType};
use uuid::Uuid;

use crate::access::{Access, Password, Permissions, Resource, Role, RoleId, Stage};
use crate::{
    Analyzer, Column, ColumnId, ColumnKind, Conflict, DatacenterOwners, Index, IndexClass, IndexId,
    IndexTarget, Keyspace, Layout, Leaving, MaterializedView, Member, PartitionState, Schema,
    Secrets, Similarity, SpeculativeRetry, Table, TableId, ViewRelation,
};

/// The form of a current type in an old format.
pub(super) trait Shape {
    type Current;

    fn of(current: &Self::Current) -> Self;

    fn into_current(self) -> Self::Current;
}

/// Declares the types that are their own shapes.
macro_rules! shared {
    ($($shared:ty),* $(,)?) => {$(
        impl Shape for $shared {
            type Current = Self;

            fn of(current: &Self) -> Self {
                Clone::clone(current)
            }

            fn into_current(self) -> Self {
                self
            }
        }
    )*};
}

/// Defines structs with the fields that a current type had. Those that it `lacks` get defaults.
macro_rules! frozen {
    ($(
        $frozen:ident of $current:ident { $($field:ident: $shape:ty,)* }
        $(lacks $($lacking:ident),*)?;
    )*) => {$(
        #[derive(Serialize, Deserialize)]
        pub(super) struct $frozen {
            $(pub(super) $field: $shape,)*
        }

        impl Shape for $frozen {
            type Current = $current;

            fn of(current: &$current) -> Self {
                Self { $($field: Shape::of(&current.$field),)* }
            }

            fn into_current(self) -> $current {
                $current {
                    $($field: self.$field.into_current(),)*
                    $($($lacking: Default::default(),)*)?
                }
            }
        }
    )*};
}

shared!(bool, u8, u32, u64, String, SocketAddr, BTreeSet<String>, BTreeSet<ColumnId>);
shared!(HostId, StoreId, Strategy, SpeculativeRetry, Conflict, UserType);
shared!(TableId, ColumnId, ColumnKind, (ColumnId, ColumnKind), ViewRelation);
shared!(IndexId, IndexTarget, IndexClass, Analyzer, Similarity);
shared!(Stage, RoleId, Password, Permissions);

frozen! {
    MemberV1 of Member {
        host: HostId,
        store: StoreId,
        internode: SocketAddr,
        cql: SocketAddr,
        datacenter: String,
        rack: String,
    };

    ColumnV1 of Column {
        id: ColumnId,
        name: String,
        kind: ColumnKind,
        ty: TypeV1,
    };

    SchemaV3 of Schema {
        keyspaces: BTreeMap<String, KeyspaceV3>,
        next_table: u32,
    } lacks next_index;

    KeyspaceV3 of Keyspace {
        name: String,
        strategy: Strategy,
        durable_writes: bool,
        conflict: Option<Conflict>,
        sloppy_quorum: Option<bool>,
        tables: BTreeMap<String, TableV3>,
    } lacks types;

    TableV3 of Table {
        id: TableId,
        epoch: u32,
        keyspace: String,
        name: String,
        conflict: Conflict,
        sloppy_quorum: bool,
        speculative_retry: SpeculativeRetry,
        columns: Vec<ColumnV1>,
        comment: String,
        next_column: u32,
    } lacks default_ttl, options, indexes, views, view_of;

    SchemaV4 of Schema {
        keyspaces: BTreeMap<String, KeyspaceV4>,
        next_table: u32,
    } lacks next_index;

    KeyspaceV4 of Keyspace {
        name: String,
        strategy: Strategy,
        durable_writes: bool,
        conflict: Option<Conflict>,
        sloppy_quorum: Option<bool>,
        tables: BTreeMap<String, TableV4>,
        types: BTreeMap<String, UserType>,
    };

    TableV4 of Table {
        id: TableId,
        epoch: u32,
        keyspace: String,
        name: String,
        conflict: Conflict,
        sloppy_quorum: bool,
        speculative_retry: SpeculativeRetry,
        columns: Vec<ColumnV1>,
        comment: String,
        next_column: u32,
        default_ttl: u32,
        options: BTreeMap<String, String>,
    } lacks indexes, views, view_of;

    LayoutV4 of Layout {
        owners: Vec<DatacenterOwnersV4>,
        strategies: BTreeMap<String, Strategy>,
    } lacks skipped;

    DatacenterOwnersV4 of DatacenterOwners {
        datacenter: Option<String>,
        hosts: Vec<HostId>,
    };

    PartitionStateV4 of PartitionState {
        layout: u8,
        joint: Option<u8>,
        since: u64,
        reported_by: Vec<StoreId>,
    };

    AccessV5 of Access {
        stage: Stage,
        has_private_key: bool,
        roles: BTreeMap<String, RoleV5>,
        next_role: u64,
    } lacks identities;

    RoleV5 of Role {
        id: RoleId,
        password: Password,
        is_superuser: bool,
        can_login: bool,
        member_of: BTreeSet<String>,
        grants: BTreeMap<Resource, Permissions>,
    };

    IndexV7 of Index {
        id: IndexId,
        name: String,
        column: ColumnId,
        ty: TypeV1,
        target: IndexTarget,
        class: IndexClass,
        analyzer: Analyzer,
        similarity: Option<Similarity>,
        options: BTreeMap<String, String>,
    };

    ViewV11 of MaterializedView {
        id: IndexId,
        name: String,
        key: Vec<(ColumnId, ColumnKind)>,
        selected: Option<BTreeSet<ColumnId>>,
        relations: Vec<ViewRelation>,
        comment: String,
        speculative_retry: SpeculativeRetry,
        options: BTreeMap<String, String>,
    };
}

/// The fields with which all formats begin. `S` is the schema, and `O` is the ring's ownership.
#[derive(Serialize, Deserialize)]
pub(super) struct Head<S, O> {
    pub(super) cluster_id: Uuid,
    pub(super) name: String,
    pub(super) epoch: u64,
    pub(super) acceptors: Acceptors,
    pub(super) partitions: u32,
    pub(super) claim_spread: u32,
    pub(super) nodes_min: u32,
    pub(super) members: Vec<MemberV1>,
    pub(super) ownership: O,
    pub(super) schema: S,
    pub(super) secrets: Secrets,
    pub(super) changes: Changes,
}

/// The ring's ownership. Earlier formats have only the owner of each ring partition.
#[derive(Serialize, Deserialize)]
pub(super) struct OwnershipV4 {
    pub(super) layouts: Vec<LayoutV4>,
    pub(super) partition_states: Vec<PartitionStateV4>,
    pub(super) weights: BTreeMap<HostId, u16>,
    pub(super) leaving: BTreeMap<HostId, Leaving>,
}

/// The next index id, and the indexes of the tables that have some.
#[derive(Serialize, Deserialize)]
pub(super) struct IndexesV7 {
    pub(super) next_index: u32,
    pub(super) tables: BTreeMap<TableId, Vec<IndexV7>>,
}

/// The views of the tables that have some.
pub(super) type ViewsV11 = BTreeMap<TableId, Vec<ViewV11>>;

/// The type of a column. A counter is a `frozen<bigint>`, which no schema can declare.
#[derive(Serialize, Deserialize)]
pub(super) struct TypeV1(CqlType);

impl Shape for TypeV1 {
    type Current = CqlType;

    fn of(current: &CqlType) -> Self {
        match current {
            CqlType::Counter => Self(CqlType::Frozen(Box::new(CqlType::Bigint))),
            other => Self(other.clone()),
        }
    }

    fn into_current(self) -> CqlType {
        match self.0 {
            CqlType::Frozen(inner) if *inner == CqlType::Bigint => CqlType::Counter,
            other => other,
        }
    }
}

impl<S: Shape> Shape for Option<S> {
    type Current = Option<S::Current>;

    fn of(current: &Self::Current) -> Self {
        current.as_ref().map(S::of)
    }

    fn into_current(self) -> Self::Current {
        self.map(S::into_current)
    }
}

impl<S: Shape> Shape for Vec<S> {
    type Current = Vec<S::Current>;

    fn of(current: &Self::Current) -> Self {
        current.iter().map(S::of).collect()
    }

    fn into_current(self) -> Self::Current {
        self.into_iter().map(S::into_current).collect()
    }
}

impl<K: Ord + Clone, S: Shape> Shape for BTreeMap<K, S> {
    type Current = BTreeMap<K, S::Current>;

    fn of(current: &Self::Current) -> Self {
        current.iter().map(|(key, value)| (key.clone(), S::of(value))).collect()
    }

    fn into_current(self) -> Self::Current {
        self.into_iter().map(|(key, value)| (key, value.into_current())).collect()
    }
}
