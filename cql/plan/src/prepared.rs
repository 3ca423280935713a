//! Prepared statements: validated against a schema, but not yet bound to values.
//!
//! The server calls [`prepare`] once per statement text and metadata epoch, and [`Prepared::bind`]
//! once per execution.

use schema::{Snapshot, Table, TableId};
use sql::Statement;
use types::CqlType;
use wire::ColumnSpec;

use super::batch::BatchPlan;
use super::bind::{BoundValues, Markers};
use super::catalog::{PrepareContext, Source};
use super::change_stream::ChangeSelect;
use super::check;
use super::conditional_bind::ConditionalBinder;
use super::context::BindContext;
use super::ddl::Definition;
use super::delete::DeletePlan;
use super::describe::DescribePlan;
use super::error::PlanError;
use super::functions::Calls;
use super::idempotency::KeySelect;
use super::insert::InsertPlan;
use super::modification::Modification;
use super::needs::Needs;
use super::plan::Plan;
use super::role::RoleCommand;
use super::select::SelectPlan;
use super::system::SystemSelect;
use super::update::UpdatePlan;
use super::view;
use super::write::WriteTarget;

/// A statement that was validated against one metadata epoch.
#[derive(Debug, Clone)]
pub struct Prepared {
    epoch: u64,
    table: Option<(String, String)>,
    table_epochs: Vec<(TableId, u32)>,
    marker_specs: Vec<(String, CqlType)>,
    markers: wire::Columns,
    has_typed_id: bool,
    partition_key: Vec<u16>,
    columns: wire::Columns,
    bytes: usize,
    needs: Needs,
    kind: Kind,
}

/// The kind of statement, with its value-independent plan.
#[derive(Debug, Clone)]
enum Kind {
    /// A no-op.
    Nothing,
    Use(String),
    Definition(Definition),
    Role(Box<RoleCommand>),
    Select(Box<SelectPlan>),
    Key(Box<KeySelect>),
    ChangeStream(Box<ChangeSelect>),
    System(SystemSelect),
    Describe(DescribePlan),
    Modify(Box<Modification>),
    Batch(Box<BatchPlan>),
}

/// Validates a statement against the schema. `keyspace` is the session's current keyspace.
///
/// # Errors
/// Returns [`PlanError`] for any error that does not depend on the bound values.
pub fn prepare(
    statement: &Statement,
    keyspace: Option<&str>,
    snapshot: &Snapshot,
) -> Result<Prepared, PlanError> {
    let session = PrepareContext { keyspace, snapshot };
    let mut markers = Markers::of(statement);
    let kind = Kind::new(statement, session, &mut markers)?;
    let table = kind.table();
    let bytes = markers.plan_bytes();
    let marker_specs = markers.specs()?;
    let (of_keyspace, of_table) = match &table {
        Some((keyspace, table)) => (keyspace.as_str(), table.as_str()),
        None => ("", ""),
    };
    let spec = |(name, ty)| ColumnSpec { keyspace: of_keyspace, table: of_table, name, ty };
    let specs: Vec<_> = marker_specs.iter().map(|(name, ty)| spec((name, ty))).collect();
    Ok(Prepared {
        epoch: snapshot.epoch(),
        markers: wire::Columns::new(&specs),
        has_typed_id: kind.stored().iter().any(|table| table.has_typed_statements()),
        partition_key: kind.partition_markers(),
        columns: kind.columns(),
        table_epochs: kind.stored().iter().map(|table| (table.id, table.epoch)).collect(),
        table,
        marker_specs,
        bytes,
        needs: kind.needs(),
        kind,
    })
}

impl Kind {
    fn new(
        statement: &Statement,
        session: PrepareContext<'_>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        Ok(match statement {
            Statement::Use(keyspace) => Self::Use(session.existing_keyspace(keyspace)?),
            Statement::Select(select) => match session.source(&select.table)? {
                Source::Stored(table) if table.view_of.is_some() => {
                    view::check_select(select, &table)?;
                    view::refuse(&table, "idempotency_key()", || KeySelect::matches(select))?;
                    Self::Select(Box::new(SelectPlan::new(select, table, markers)?))
                }
                Source::Stored(table) if select.using.changes_after().is_some() => {
                    Self::ChangeStream(Box::new(ChangeSelect::new(select, table, markers)?))
                }
                Source::Stored(table) if KeySelect::matches(select) => {
                    Self::Key(Box::new(KeySelect::new(select, table, markers)?))
                }
                Source::Stored(table) => {
                    Self::Select(Box::new(SelectPlan::new(select, table, markers)?))
                }
                Source::System(table) => Self::System(SystemSelect::new(select, table, markers)?),
            },
            Statement::Insert(insert) => {
                Self::modify(Modification::Insert(InsertPlan::new(insert, session, markers)?))
            }
            Statement::Update(update) => {
                Self::modify(Modification::Update(UpdatePlan::new(update, session, markers)?))
            }
            Statement::Delete(delete) => {
                Self::modify(Modification::Delete(DeletePlan::new(delete, session, markers)?))
            }
            Statement::Check(check) => {
                Self::modify(Modification::Check(check::target(check, session, markers)?))
            }
            Statement::Batch(batch) => {
                Self::Batch(Box::new(BatchPlan::new(batch, session, markers)?))
            }
            Statement::Describe(describe) => Self::Describe(DescribePlan::new(describe, session)?),
            // Unsupported objects cannot exist, and migration scripts often start by dropping them.
            Statement::Unsupported { what, .. } if what.ends_with("IF EXISTS") => Self::Nothing,
            Statement::Unsupported { what, .. } => {
                return Err(PlanError::unsupported_statement(what));
            }
            Statement::Role(statement) => match RoleCommand::new(statement, session)? {
                Some(command) => Self::Role(Box::new(command)),
                None => Self::Nothing,
            },
            definition => match Definition::new(definition, session)? {
                Some(definition) => Self::Definition(definition),
                None => Self::Nothing,
            },
        })
    }

    fn modify(modification: Modification) -> Self {
        Self::Modify(Box::new(modification))
    }

    /// The match has no wildcard, so that a new kind of statement cannot skip the check.
    fn needs(&self) -> Needs {
        match self {
            // Every role may see the schema.
            Self::Nothing | Self::Use(_) | Self::Describe(_) => Needs::default(),
            Self::Definition(definition) => definition.needs(),
            Self::Role(_) => Needs::of_role(),
            Self::Select(select) => Needs::of_read(select.table()),
            Self::Key(select) => Needs::of_read(&select.table),
            Self::ChangeStream(select) => Needs::of_read(&select.table),
            Self::System(select) => {
                let (keyspace, table) = select.table();
                Needs::of_system_read(&keyspace, &table)
            }
            Self::Modify(modification) => Needs::of_writes([modification.target()]),
            Self::Batch(batch) => Needs::of_writes(batch.targets()),
        }
    }

    fn table(&self) -> Option<(String, String)> {
        let named = |table: &Table| (table.keyspace.clone(), table.name.clone());
        match self {
            Self::Nothing
            | Self::Use(_)
            | Self::Definition(_)
            | Self::Role(_)
            | Self::Describe(_) => None,
            Self::Select(select) => Some(named(select.table())),
            Self::Key(select) => Some(named(&select.table)),
            Self::ChangeStream(select) => Some(named(&select.table)),
            Self::System(select) => Some(select.table()),
            Self::Modify(modification) => Some(named(&modification.target().table)),
            Self::Batch(batch) => Some(named(&batch.first()?.target().table)),
        }
    }

    /// Returns the user tables that the statement reads or writes.
    fn stored(&self) -> Vec<&Table> {
        match self {
            Self::Nothing
            | Self::Use(_)
            | Self::Definition(_)
            | Self::Role(_)
            | Self::System(_)
            | Self::Describe(_) => Vec::new(),
            Self::Select(select) => vec![select.table()],
            Self::Key(select) => vec![&select.table],
            Self::ChangeStream(select) => vec![&select.table],
            Self::Modify(modification) => vec![&modification.target().table],
            Self::Batch(batch) => batch.targets().map(|target| &*target.table).collect(),
        }
    }

    fn columns(&self) -> wire::Columns {
        match self {
            Self::Nothing | Self::Use(_) | Self::Definition(_) | Self::Role(_) | Self::Batch(_) => {
                wire::Columns::default()
            }
            Self::Select(select) => select.columns().clone(),
            Self::Key(select) => select.columns.clone(),
            Self::ChangeStream(select) => select.columns().clone(),
            Self::System(select) => select.columns().clone(),
            Self::Describe(describe) => describe.columns().clone(),
            Self::Modify(modification) => modification.target().columns(),
        }
    }

    fn partition_markers(&self) -> Vec<u16> {
        match self {
            Self::Nothing
            | Self::Use(_)
            | Self::Definition(_)
            | Self::Role(_)
            | Self::System(_)
            | Self::ChangeStream(_)
            | Self::Describe(_) => Vec::new(),
            Self::Select(select) => select.partition_markers(),
            Self::Key(select) => select.key.partition_markers(),
            Self::Modify(modification) => modification.target().key.partition_markers(),
            Self::Batch(batch) => batch
                .first()
                .map(|first| first.target().key.partition_markers())
                .unwrap_or_default(),
        }
    }
}

impl Prepared {
    /// The metadata epoch that the statement was validated against. It must be prepared again when
    /// the epoch changes.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The estimated memory of the statement's terms and selectors, without its constants.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The keyspace and table that the statement reads or writes, if any.
    pub fn table(&self) -> Option<(&str, &str)> {
        self.table.as_ref().map(|(keyspace, table)| (keyspace.as_str(), table.as_str()))
    }

    /// The tables that the statement reads or writes, each with its table epoch at planning time.
    /// The statement does not apply to rows of any other table epoch.
    #[inline]
    pub fn table_epochs(&self) -> &[(TableId, u32)] {
        &self.table_epochs
    }

    /// Whether the statement adds to a counter, so that executing it again would count again.
    pub fn increments(&self) -> bool {
        match &self.kind {
            Kind::Modify(modification) => modification.increments(),
            Kind::Batch(batch) => batch.increments(),
            _ => false,
        }
    }

    /// Whether the statement writes to a last-write-wins table.
    pub fn writes_lww(&self) -> bool {
        match &self.kind {
            Kind::Modify(modification) => modification.target().is_lww(),
            Kind::Batch(batch) => batch.targets().any(WriteTarget::is_lww),
            _ => false,
        }
    }

    /// The names and types of the bind markers, in statement order.
    pub fn markers(&self) -> &wire::Columns {
        &self.markers
    }

    /// Returns the marker types in CQL syntax, if the [`prepared_id`](super::prepared_id) covers
    /// them. A UDT is represented by its name, because its fields can be added to or renamed.
    pub fn marker_types(&self) -> Option<String> {
        let kinds = || self.marker_specs.iter().map(|(_, kind)| kind.to_string());
        self.has_typed_id.then(|| kinds().collect::<Vec<_>>().join(";"))
    }

    /// Whether a client can use one statement in place of the other: both have the same markers and
    /// result columns.
    pub fn is_like(&self, other: &Self) -> bool {
        self.markers == other.markers && self.columns == other.columns
    }

    /// The marker index of each partition key column, in key order. Empty unless every column is
    /// bound directly to a marker.
    pub fn partition_key(&self) -> &[u16] {
        &self.partition_key
    }

    /// The result columns. Empty if the statement returns no rows.
    #[inline]
    pub fn columns(&self) -> &wire::Columns {
        &self.columns
    }

    /// Checks the client's permissions, binds the values of its request and returns the plan.
    ///
    /// # Errors
    /// Returns [`PlanError`] for a missing permission, invalid values and other errors that depend
    /// on the request.
    pub fn bind(
        &self,
        values: &wire::Values,
        request: &BindContext<'_>,
    ) -> Result<Plan, PlanError> {
        self.needs.check(request.rights)?;
        let values = BoundValues::new(values, &self.marker_specs)?.calling(Calls::of(request));
        match &self.kind {
            Kind::Nothing => Ok(Plan::Nothing),
            Kind::Use(keyspace) => Ok(Plan::Use(keyspace.clone())),
            Kind::Definition(definition) => definition.bind(request),
            Kind::Role(command) => command.bind(request),
            Kind::Select(select) => select.bind(&values, request),
            Kind::Key(select) => select.bind(&values, request).map(Plan::IdempotencyKey),
            Kind::ChangeStream(select) => select.bind(&values, request).map(Plan::ReadChanges),
            Kind::System(select) => Ok(select.bind(&values, request)?.into()),
            Kind::Describe(describe) => Ok(Plan::Rows(describe.bind(request)?)),
            Kind::Modify(modification) if modification.target().is_conditional() => {
                ConditionalBinder::bind_alone(modification, &values, request)
            }
            Kind::Modify(modification) => modification.bind(&values, request),
            Kind::Batch(batch) => batch.bind(&values, request),
        }
    }

    /// Like [`Self::bind`], for use in a BATCH. Fails unless this is a write or a CHECK.
    pub(super) fn modification<'a>(
        &'a self,
        values: &'a wire::Values,
        request: &BindContext<'_>,
    ) -> Result<(&'a Modification, BoundValues<'a>), PlanError> {
        self.needs.check(request.rights)?;
        let what = match &self.kind {
            Kind::Modify(modification) => {
                let values = BoundValues::new(values, &self.marker_specs)?;
                return Ok((modification, values.calling(Calls::of(request))));
            }
            Kind::Select(_) | Kind::Key(_) | Kind::ChangeStream(_) | Kind::System(_) => "SELECT",
            Kind::Batch(batch) if batch.is_one_insert => "an INSERT of several rows",
            Kind::Batch(_) => "BATCH",
            Kind::Use(_) => "USE",
            Kind::Role(_) => "a statement about roles",
            Kind::Describe(_) => "DESCRIBE",
            Kind::Nothing | Kind::Definition(_) => "a schema change",
        };
        Err(PlanError::InBatch { what })
    }
}

/// Computes the id of a prepared statement, which is the same on every node and across restarts.
///
/// The id is a hash of the exact text, the session's keyspace (which resolves unqualified names)
/// and, if given, the marker types.
pub fn prepared_id(keyspace: Option<&str>, text: &str, types: Option<&str>) -> [u8; 16] {
    let of_text = id_of_text(keyspace, text);
    let Some(types) = types else { return of_text };
    let mut hasher = blake3::Hasher::new();
    hasher.update(&of_text);
    hasher.update(types.as_bytes());
    let mut id = [0; 16];
    hasher.finalize_xof().fill(&mut id);
    id
}

fn id_of_text(keyspace: Option<&str>, text: &str) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new();
    if let Some(keyspace) = keyspace {
        // The length prefix cannot collide with `u64::MAX`, which stands for no keyspace.
        hasher.update(&(keyspace.len() as u64).to_be_bytes());
        hasher.update(keyspace.as_bytes());
    } else {
        hasher.update(&u64::MAX.to_be_bytes());
    }
    hasher.update(text.as_bytes());
    let mut id = [0; 16];
    hasher.finalize_xof().fill(&mut id);
    id
}
