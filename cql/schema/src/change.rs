//! Changes to the cluster metadata, as pure functions from one register value to the next.

mod error;

use std::collections::BTreeMap;
use std::sync::Arc;

use ring::register::{Acceptors, ChangeId, Changes, ReplaceError, Stores};
use ring::{HostId, StoreId, Strategy};
use serde::{Deserialize, Serialize};
use types::UserType;
use uuid::Uuid;

pub use self::error::ChangeError;
use super::access::{self, Access, Actor, RestoredRoles, RoleChange, SecureStep};
use super::alter::{Alteration, truncate};
use super::change_log::{self, ChangeLogs, LogId, LostEntries};
use super::decision_groups::{self, DecisionGroups};
use super::index_change::{self, IndexSpec};
use super::layout::{DatacenterOwners, Layout, Leaving, PartitionState};
use super::replacement::{ReplacementChange, Replacements};
use super::size::{SchemaLimits, SizeError};
use super::tables::{
    Column, ColumnId, Conflict, FIRST_COLUMN, Keyspace, Table, TableId, TableSpec,
};
use super::user_types::{self, TypeAlteration};
use super::value::{ClusterMetadata, Member, Secrets};
use super::view_change::{self, ViewChange};
use super::wait::Waits;
use super::{legacy, moves, replacement, restored};

/// A change that can be proposed to the metadata register.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MetadataChange {
    /// Registers a node, or updates its store id or addresses.
    Join(Member),
    /// CREATE KEYSPACE.
    CreateKeyspace {
        /// The keyspace, without tables.
        keyspace: Keyspace,
        /// Whether the statement has IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// ALTER KEYSPACE.
    AlterKeyspace {
        /// The keyspace name.
        name: String,
        /// The new replication strategy, if the statement sets one.
        strategy: Option<Strategy>,
        /// The new `durable_writes` setting, if the statement sets one.
        durable_writes: Option<bool>,
        /// The new default conflict mode for future tables, if the statement sets one.
        conflict: Option<Conflict>,
        /// The new default `sloppy_quorum` for future tables, if the statement sets one.
        sloppy_quorum: Option<bool>,
    },
    /// DROP KEYSPACE, with all its tables.
    DropKeyspace {
        /// The keyspace name.
        name: String,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// CREATE TABLE.
    CreateTable {
        /// The table definition.
        spec: TableSpec,
        /// The proposing node's default, used if neither table nor keyspace sets a conflict mode.
        default_conflict: Conflict,
        /// Whether the statement has IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// DROP TABLE.
    DropTable {
        /// The keyspace of the table.
        keyspace: String,
        /// The table name.
        name: String,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// Replaces one of the register's acceptors with another store.
    ReplaceAcceptor {
        /// The acceptor to remove.
        old: StoreId,
        /// The store that replaces it.
        new: StoreId,
    },
    /// ALTER TABLE.
    AlterTable {
        /// The keyspace of the table.
        keyspace: String,
        /// The table name.
        name: String,
        /// The change to make.
        alteration: Alteration,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// TRUNCATE.
    Truncate {
        /// The keyspace of the table.
        keyspace: String,
        /// The table name.
        name: String,
    },
    /// Sets a member's weight. A member with weight 0 owns no ring partitions.
    SetWeight {
        /// The member.
        host: HostId,
        /// The member's share relative to other members. The default is [`WEIGHT`].
        weight: u16,
    },
    /// Marks a member as leaving or lost, or cancels that mark.
    SetLeaving {
        /// The member.
        host: HostId,
        /// Why the member leaves, or `None` if it stays.
        leaving: Option<Leaving>,
    },
    /// Reports that a store has pre-copied ring partitions that its node will replicate.
    Ready {
        /// The reporting store.
        store: StoreId,
        /// The ring partition numbers.
        partitions: Vec<u16>,
    },
    /// Reports that a store has every write that the old replica sets have acknowledged.
    Complete {
        /// The reporting store.
        store: StoreId,
        /// Each ring partition's number, with the metadata epoch of its last replica set change.
        partitions: Vec<(u16, u64)>,
    },
    /// Returns joint ring partitions to their old replica sets, because a node that their moves
    /// need is down.
    Withdraw {
        /// Each ring partition's number, with the metadata epoch of its last replica set change.
        partitions: Vec<(u16, u64)>,
    },
    /// Reports that a leaving member has handed off all of its data.
    Left {
        /// The member.
        host: HostId,
    },
    /// Recreates a table from a backup, with a new table id and the original column ids. Its
    /// indexes get new ids. This change is never sent to another node.
    RestoreTable {
        /// The table, with the keyspace and name to restore it under.
        table: Table,
    },
    /// CREATE TYPE.
    CreateType {
        /// The type.
        user: UserType,
        /// Whether the statement has IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// ALTER TYPE.
    AlterType {
        /// The keyspace of the type.
        keyspace: String,
        /// The type name.
        name: String,
        /// The change to make.
        alteration: TypeAlteration,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// DROP TYPE.
    DropType {
        /// The keyspace of the type.
        keyspace: String,
        /// The type name.
        name: String,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// Decommissions a member and postpones rebalancing among the others until it has left, because
    /// a member that is down cannot hand off data.
    LeaveWithoutRebalance {
        /// The member.
        host: HostId,
    },
    /// A step of `starling secure`.
    Secure(SecureStep),
    /// A statement on roles or grants.
    Role(RoleChange),
    /// A client's change, which is made only if the client still has the rights for it.
    OnBehalfOf {
        /// The client.
        actor: Actor,
        /// What it has asked for.
        change: Box<MetadataChange>,
    },
    /// Like [`Self::Join`]. While the cluster is forming, it also orders the ring by address. This
    /// change is never sent to another node.
    JoinInOrder(Member),
    /// CREATE INDEX.
    CreateIndex {
        /// The index definition.
        spec: IndexSpec,
        /// Whether the statement has IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// DROP INDEX.
    DropIndex {
        /// The keyspace of the index.
        keyspace: String,
        /// The indexed table.
        table: String,
        /// The index name.
        name: String,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// Like [`Self::OnBehalfOf`], but only while the client's role still has the password or the
    /// identity with which the client has logged in.
    WithProof {
        /// The client.
        actor: Actor,
        /// What it has logged in with.
        proof: access::Proof,
        /// What the client has asked for.
        change: RoleChange,
    },
    /// A CREATE TABLE or ALTER TABLE that sets `cdc = true`, and begins the table's change log.
    /// Without this wrapper, the option is only stored.
    WithLog(Box<MetadataChange>),
    /// Reports that every member writes a change log.
    ConfirmLog(LogId),
    /// Like [`Self::Left`], for a member that has also handed over its change logs.
    LeftWithLogs {
        /// The member.
        host: HostId,
        /// The store that had the logs.
        store: StoreId,
        /// What retention had removed from them.
        lost: LostEntries,
    },
    /// Creates the missing roles of a backup. This change is never sent to another node.
    RestoreRoles(RestoredRoles),
    /// CREATE, ALTER or DROP MATERIALIZED VIEW.
    View {
        /// The keyspace of the view.
        keyspace: String,
        /// The base table.
        table: String,
        /// The change to make.
        change: ViewChange,
    },
    /// Replaces the waits of the tables, unless the metadata has changed since they were derived.
    SetWaits {
        /// The metadata epoch that they were derived from.
        epoch: u64,
        /// The new waits.
        waits: Waits,
    },
    /// A step in the replacement of a member that has lost its disk.
    Replacement(ReplacementChange),
    /// Makes these stores the register's acceptors.
    SetAcceptors(Stores),
    /// Sets [`ClusterMetadata::is_upgraded`], unless a member or an acceptor is missing.
    FinishUpgrade {
        /// The stores whose nodes have just responded with this release.
        upgraded: Vec<StoreId>,
    },
    /// Prepares a keyspace for its first transaction.
    AddDecisionGroups {
        /// The keyspace name.
        keyspace: String,
        /// A random number.
        drawn: u32,
    },
}

/// The default weight of a member.
pub const WEIGHT: u16 = 100;

/// Why a change produces no new register value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeDeclined {
    /// The change would have no effect.
    Nothing,
    /// The change is invalid for the current metadata.
    Refused(ChangeError),
}

impl From<ChangeError> for ChangeDeclined {
    fn from(error: ChangeError) -> Self {
        Self::Refused(error)
    }
}

/// The parameters from which a new cluster's first metadata value is built.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InitialMetadata {
    /// A random cluster id.
    pub cluster_id: Uuid,
    /// The cluster name from the configuration.
    pub name: String,
    /// The number of equal-sized ring partitions.
    pub partitions: u32,
    /// The replication factor that the ring is balanced for.
    pub claim_spread: u32,
    /// How many members must own ring partitions before a keyspace can be created.
    pub nodes_min: u32,
    /// Whether the cluster requires TLS and a login from the start.
    pub is_secured: bool,
    /// Whether all seeds run this release.
    pub is_upgraded: bool,
    /// The founding node.
    pub member: Member,
    /// Randomly generated secret keys.
    pub secrets: Secrets,
}

impl InitialMetadata {
    /// Builds the first metadata value. Its only member owns the whole ring until others register.
    pub fn value(&self, acceptors: Acceptors) -> ClusterMetadata {
        let owners = DatacenterOwners {
            datacenter: Some(self.member.datacenter.clone()),
            hosts: vec![self.member.host; self.partitions as usize],
        };
        ClusterMetadata {
            cluster_id: self.cluster_id,
            name: self.name.clone(),
            epoch: 1,
            acceptors,
            partitions: self.partitions,
            claim_spread: self.claim_spread,
            nodes_min: self.nodes_min,
            members: vec![self.member.clone()],
            layouts: vec![Layout::new(vec![owners])],
            partition_states: vec![PartitionState::default(); self.partitions as usize],
            weights: BTreeMap::new(),
            leaving: BTreeMap::new(),
            schema: Arc::default(),
            secrets: self.secrets.clone(),
            access: Arc::new(if self.is_secured { Access::secured() } else { Access::default() }),
            change_logs: ChangeLogs::default(),
            waits: Waits::default(),
            replacements: Replacements::default(),
            changes: Changes::default(),
            decision_groups: DecisionGroups::default(),
            is_upgraded: self.is_upgraded,
        }
    }
}

impl MetadataChange {
    /// Returns the metadata after this change, with the next epoch and with `id` recorded.
    ///
    /// # Errors
    /// [`ChangeDeclined`] if the change is invalid, has no effect or exceeds
    /// [`SchemaLimits::STATEMENT`].
    pub fn apply(
        &self,
        current: &ClusterMetadata,
        id: ChangeId,
    ) -> Result<ClusterMetadata, ChangeDeclined> {
        self.apply_within(current, id, SchemaLimits::STATEMENT)
    }

    /// Like [`Self::apply`], with other limits on the size of the schema.
    pub fn apply_within(
        &self,
        current: &ClusterMetadata,
        id: ChangeId,
        limits: SchemaLimits,
    ) -> Result<ClusterMetadata, ChangeDeclined> {
        let mut next = current.clone();
        self.change(&mut next)?;
        replacement::forget_finished(&mut next);
        access::remove_dangling_grants(&mut next);
        change_log::follow(current, &mut next);
        if self.may_grow_schema() {
            limits.check(&current.schema, &next.schema).map_err(ChangeError::from)?;
        }
        if !next.is_upgraded {
            legacy::check_fits(&next)?;
        }
        if next == *current {
            return Err(ChangeDeclined::Nothing);
        }
        next.epoch += 1;
        next.changes.remember(id, next.epoch);
        Ok(next)
    }

    /// Checks only that the change stays within [`SchemaLimits::STATEMENT`].
    pub fn check_size(&self, current: &ClusterMetadata) -> Result<(), SizeError> {
        match self.may_grow_schema().then(|| self.apply(current, ChangeId::default())) {
            Some(Err(ChangeDeclined::Refused(ChangeError::TooLarge(error)))) => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether the change is a CREATE or an ADD with IF NOT EXISTS, and `current` has its objects.
    pub fn adds_only_existing(&self, current: &ClusterMetadata) -> bool {
        let is_conditional = match self {
            Self::CreateKeyspace { if_not_exists, .. }
            | Self::CreateTable { if_not_exists, .. }
            | Self::CreateType { if_not_exists, .. }
            | Self::CreateIndex { if_not_exists, .. }
            | Self::View { change: ViewChange::Create { if_not_exists, .. }, .. }
            | Self::AlterTable { alteration: Alteration::Add { if_not_exists, .. }, .. }
            | Self::AlterType { alteration: TypeAlteration::Add { if_not_exists, .. }, .. } => {
                *if_not_exists
            }
            _ => false,
        };
        // With IF EXISTS, the change would also do nothing if its table or type is missing.
        let mut strict = self.clone();
        if let Self::AlterTable { if_exists, .. } | Self::AlterType { if_exists, .. } = &mut strict
        {
            *if_exists = false;
        }
        is_conditional
            && matches!(strict.apply(current, ChangeId::default()), Err(ChangeDeclined::Nothing))
    }

    /// Whether the change can add to a definition.
    ///
    /// The match has no wildcard, so that a new change cannot skip the limits by accident.
    pub fn may_grow_schema(&self) -> bool {
        match self {
            Self::CreateKeyspace { .. }
            | Self::CreateTable { .. }
            | Self::AlterTable { .. }
            | Self::RestoreTable { .. }
            | Self::CreateType { .. }
            | Self::AlterType { .. }
            | Self::View { .. }
            | Self::CreateIndex { .. } => true,
            Self::Join(_)
            | Self::JoinInOrder(_)
            | Self::AlterKeyspace { .. }
            | Self::DropKeyspace { .. }
            | Self::DropTable { .. }
            | Self::ReplaceAcceptor { .. }
            | Self::Truncate { .. }
            | Self::SetWeight { .. }
            | Self::SetLeaving { .. }
            | Self::Ready { .. }
            | Self::Complete { .. }
            | Self::Withdraw { .. }
            | Self::Left { .. }
            | Self::DropType { .. }
            | Self::DropIndex { .. }
            | Self::LeaveWithoutRebalance { .. }
            | Self::Secure(_)
            | Self::WithProof { .. }
            | Self::ConfirmLog(_)
            | Self::LeftWithLogs { .. }
            | Self::SetWaits { .. }
            | Self::Replacement(_)
            | Self::SetAcceptors(_)
            | Self::FinishUpgrade { .. }
            | Self::AddDecisionGroups { .. }
            | Self::RestoreRoles(_)
            | Self::Role(_) => false,
            Self::OnBehalfOf { change, .. } | Self::WithLog(change) => change.may_grow_schema(),
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each change")]
    pub(crate) fn change(&self, next: &mut ClusterMetadata) -> Result<(), ChangeError> {
        match self {
            Self::Join(member) => moves::join(next, member),
            Self::JoinInOrder(member) => moves::join_in_order(next, member),
            Self::CreateKeyspace { keyspace, if_not_exists } => {
                create_keyspace(next, keyspace, *if_not_exists)
            }
            Self::AlterKeyspace { name, strategy, durable_writes, conflict, sloppy_quorum } => {
                let keyspace = keyspace_mut(next, name)?;
                keyspace.durable_writes = durable_writes.unwrap_or(keyspace.durable_writes);
                keyspace.conflict = conflict.or(keyspace.conflict);
                keyspace.sloppy_quorum = sloppy_quorum.or(keyspace.sloppy_quorum);
                match strategy {
                    Some(strategy) if *strategy != keyspace.strategy => {
                        has_datacenters(next, name, strategy)?;
                        moves::replicate(next, name, strategy.clone())
                    }
                    _ => Ok(()),
                }
            }
            Self::DropKeyspace { name, if_exists } => drop_keyspace(next, name, *if_exists),
            Self::CreateTable { spec, default_conflict, if_not_exists } => {
                create_table(next, spec, *default_conflict, *if_not_exists)
            }
            Self::DropTable { keyspace, name, if_exists } => {
                drop_table(next, keyspace, name, *if_exists)
            }
            Self::Replacement(change) => change.apply(next),
            Self::SetAcceptors(stores) => set_acceptors(next, stores),
            Self::ReplaceAcceptor { old, new } => replace_acceptor(next, *old, *new),
            Self::AlterTable { keyspace, name, alteration, if_exists } => {
                match table_mut(next, keyspace, name) {
                    Err(ChangeError::NoTable { .. }) if *if_exists => Ok(()),
                    table => alteration.alter(table?),
                }?;
                let keyspace = next.schema_mut().keyspaces.get_mut(keyspace);
                keyspace.map_or(Ok(()), |keyspace| user_types::resolve_table(keyspace, name))
            }
            Self::Truncate { keyspace, name } => truncate(table_mut(next, keyspace, name)?),
            Self::SetWeight { host, weight } => moves::weigh(next, *host, *weight),
            Self::SetLeaving { host, leaving } => moves::stand(next, *host, *leaving),
            Self::LeaveWithoutRebalance { host } => moves::leave_without_rebalance(next, *host),
            Self::Ready { store, partitions } => {
                moves::ready(next, *store, partitions);
                Ok(())
            }
            Self::Complete { store, partitions } => {
                moves::complete(next, *store, partitions);
                Ok(())
            }
            Self::Withdraw { partitions } => {
                moves::withdraw(next, partitions);
                Ok(())
            }
            Self::Left { host } => {
                moves::left(next, *host);
                Ok(())
            }
            Self::RestoreTable { table } => restored::restore(next, table),
            Self::CreateType { user, if_not_exists } => {
                user_types::create(keyspace_mut(next, &user.keyspace)?, user, *if_not_exists)
            }
            Self::AlterType { keyspace, name, alteration, if_exists } => {
                let keyspace = keyspace_mut(next, keyspace)?;
                user_types::alter(keyspace, name, alteration, *if_exists)
            }
            Self::DropType { keyspace, name, if_exists } => match keyspace_mut(next, keyspace) {
                Err(_) if *if_exists => Ok(()),
                keyspace => user_types::drop(keyspace?, name, *if_exists),
            },
            Self::CreateIndex { spec, if_not_exists } => {
                index_change::create(next.schema_mut(), spec, *if_not_exists)
            }
            Self::DropIndex { keyspace, table, name, if_exists } => {
                index_change::drop(next.schema_mut(), keyspace, table, name, *if_exists)
            }
            Self::View { keyspace, table, change } => {
                change.apply(next.schema_mut(), keyspace, table)
            }
            Self::Secure(step) => Ok(step.apply(next)?),
            Self::Role(change) => Ok(change.apply(next)?),
            Self::RestoreRoles(restored) => Ok(restored.apply(next)?),
            Self::OnBehalfOf { actor, change } => access::apply_as(actor, change, next),
            Self::WithProof { actor, proof, change } => {
                next.access.require_proof(actor, proof)?;
                access::apply_as(actor, &Self::Role(change.clone()), next)
            }
            Self::WithLog(change) => change_log::start_with(next, change),
            Self::SetWaits { epoch, .. } if *epoch != next.epoch => Ok(()),
            Self::SetWaits { waits, .. } => {
                next.waits.clone_from(waits);
                Ok(())
            }
            Self::FinishUpgrade { upgraded } => {
                next.is_upgraded |= next.may_finish_upgrade(upgraded);
                Ok(())
            }
            Self::AddDecisionGroups { keyspace, drawn } => {
                decision_groups::add(next, keyspace, *drawn)
            }
            Self::ConfirmLog(id) => {
                change_log::confirm(next, *id);
                Ok(())
            }
            Self::LeftWithLogs { host, store, lost } => {
                change_log::left(next, *host, *store, lost);
                Ok(())
            }
        }
    }
}

fn create_keyspace(
    next: &mut ClusterMetadata,
    keyspace: &Keyspace,
    if_not_exists: bool,
) -> Result<(), ChangeError> {
    if !next.is_formed() {
        return Err(ChangeError::NotFormed { joined: next.owner_count(), needed: next.nodes_min });
    }
    if next.schema.keyspaces.contains_key(&keyspace.name) {
        let exists = ChangeError::KeyspaceExists { keyspace: keyspace.name.clone() };
        return if if_not_exists { Ok(()) } else { Err(exists) };
    }
    has_datacenters(next, &keyspace.name, &keyspace.strategy)?;
    next.schema_mut().keyspaces.insert(keyspace.name.clone(), keyspace.clone());
    moves::place_without_lost(next, &keyspace.name);
    Ok(())
}

fn drop_keyspace(
    next: &mut ClusterMetadata,
    name: &str,
    if_exists: bool,
) -> Result<(), ChangeError> {
    let dropped = next.schema_mut().keyspaces.remove(name);
    if dropped.is_none() && !if_exists {
        return Err(ChangeError::NoKeyspace { keyspace: name.to_owned() });
    }
    next.decision_groups.remove(name);
    for layout in &mut next.layouts {
        layout.strategies.remove(name);
        layout.skipped.remove(name);
    }
    moves::advance_moves(next);
    Ok(())
}

/// Checks that every data center in which `strategy` places replicas has at least one member.
fn has_datacenters(
    next: &ClusterMetadata,
    keyspace: &str,
    strategy: &Strategy,
) -> Result<(), ChangeError> {
    let Strategy::NetworkTopology(factors) = strategy else { return Ok(()) };
    let is_known = |name: &&String| next.members.iter().any(|it| it.datacenter == **name);
    let mut used = factors.iter().filter(|(_, factor)| **factor > 0).map(|(name, _)| name);
    let Some(unknown) = used.find(|name| !is_known(name)) else { return Ok(()) };
    let (keyspace, datacenter) = (keyspace.to_owned(), unknown.clone());
    Err(ChangeError::NoDatacenter { keyspace, datacenter })
}

fn keyspace_mut<'a>(
    next: &'a mut ClusterMetadata,
    name: &str,
) -> Result<&'a mut Keyspace, ChangeError> {
    let missing = || ChangeError::NoKeyspace { keyspace: name.to_owned() };
    next.schema_mut().keyspaces.get_mut(name).ok_or_else(missing)
}

fn create_table(
    next: &mut ClusterMetadata,
    spec: &TableSpec,
    default_conflict: Conflict,
    if_not_exists: bool,
) -> Result<(), ChangeError> {
    let id = TableId(next.schema.next_table);
    let keyspace = keyspace_mut(next, &spec.keyspace)?;
    view_change::refuse_view_name(keyspace, &spec.name)?;
    if keyspace.tables.contains_key(&spec.name) {
        let exists =
            ChangeError::TableExists { keyspace: spec.keyspace.clone(), table: spec.name.clone() };
        return if if_not_exists { Ok(()) } else { Err(exists) };
    }
    let conflict = spec.conflict.or(keyspace.conflict).unwrap_or(default_conflict);
    let sloppy_quorum = spec.sloppy_quorum.or(keyspace.sloppy_quorum);
    let sloppy_quorum = sloppy_quorum.unwrap_or(conflict.is_sloppy_by_default());
    let table = Table { sloppy_quorum, ..table(spec, id, conflict) };
    keyspace.tables.insert(spec.name.clone(), table);
    user_types::resolve_table(keyspace, &spec.name)?;
    next.schema_mut().next_table += 1;
    Ok(())
}

fn table(spec: &TableSpec, id: TableId, conflict: Conflict) -> Table {
    let columns = (FIRST_COLUMN..).zip(&spec.columns).map(|(number, (name, kind, ty))| Column {
        id: ColumnId(number),
        name: name.clone(),
        kind: *kind,
        ty: ty.clone(),
    });
    let columns: Vec<_> = columns.collect();
    let next_column = columns.last().map_or(FIRST_COLUMN, |last| last.id.0 + 1);
    Table {
        id,
        epoch: 0,
        keyspace: spec.keyspace.clone(),
        name: spec.name.clone(),
        conflict,
        sloppy_quorum: conflict.is_sloppy_by_default(),
        speculative_retry: spec.speculative_retry,
        columns,
        comment: spec.comment.clone(),
        next_column,
        indexes: Vec::new(),
        views: Vec::new(),
        view_of: None,
        default_ttl: spec.default_ttl,
        options: spec.options.clone(),
    }
}

fn drop_table(
    next: &mut ClusterMetadata,
    keyspace: &str,
    name: &str,
    if_exists: bool,
) -> Result<(), ChangeError> {
    let missing = ChangeError::NoTable { keyspace: keyspace.to_owned(), table: name.to_owned() };
    let dropped = match next.schema_mut().keyspaces.get_mut(keyspace) {
        Some(keyspace) => keyspace.tables.remove(name),
        None => None,
    };
    dropped.iter().try_for_each(view_change::refuse_base)?;
    if dropped.is_none() && !if_exists { Err(missing) } else { Ok(()) }
}

fn table_mut<'a>(
    next: &'a mut ClusterMetadata,
    keyspace: &str,
    name: &str,
) -> Result<&'a mut Table, ChangeError> {
    let missing = || ChangeError::NoTable { keyspace: keyspace.to_owned(), table: name.to_owned() };
    let keyspace = next.schema_mut().keyspaces.get_mut(keyspace).ok_or_else(missing)?;
    keyspace.tables.get_mut(name).ok_or_else(missing)
}

fn replace_acceptor(
    next: &mut ClusterMetadata,
    old: StoreId,
    new: StoreId,
) -> Result<(), ChangeError> {
    if !next.members.iter().any(|member| member.store == new) {
        return Err(ChangeError::NoMember { store: new });
    }
    let why = |error: ReplaceError| ChangeError::Acceptors { why: error.to_string() };
    next.acceptors = next.acceptors.replaced(old, new, next.epoch + 1).map_err(why)?;
    moves::advance_moves(next);
    Ok(())
}

fn set_acceptors(next: &mut ClusterMetadata, stores: &Stores) -> Result<(), ChangeError> {
    for &store in stores.as_slice() {
        let member = next.members.iter().find(|member| member.store == store);
        let member = member.ok_or(ChangeError::NoMember { store })?;
        if next.leaving.contains_key(&member.host) {
            let why = format!("{} is leaving the cluster", member.internode);
            return Err(ChangeError::Acceptors { why });
        }
    }
    next.acceptors = next.acceptors.changed_to(stores.clone(), next.epoch + 1);
    moves::advance_moves(next);
    Ok(())
}
