//! Validates DDL statements and converts them into metadata changes.
//!
//! This module rejects errors in the statement itself: names, types, keys and options. The metadata
//! register checks whether a keyspace or table exists, because it has the latest schema.

mod alter;
mod compact;
mod counters;
mod default_replication;
mod index;
mod keyspace;
mod kind;
mod options;
mod property;
mod redefine;
mod replication;
mod static_columns;
mod storage;
mod table;
mod user_type;
mod view;

use schema::access::{Permission, Resource, Stage};
use schema::{Conflict, MetadataChange};
use sql::{Name, Statement};
use wire::SchemaChange;

pub use self::default_replication::replication_advice;
use self::kind::TypeResolver;
use super::catalog::{PrepareContext, refuse_system};
use super::context::BindContext;
use super::error::{DefinitionError, PlanError, TABLE};
use super::guard::Warnings;
use super::needs::Needs;
use super::plan::{Plan, SchemaPlan, TruncatePlan};

/// The maximum length of a keyspace name, as in Cassandra.
const KEYSPACE_NAME_BYTES_MAX: usize = 48;
/// The maximum length of a table name, as in Cassandra.
const TABLE_NAME_BYTES_MAX: usize = 222;
/// The maximum length of a column name.
const COLUMN_NAME_BYTES_MAX: usize = 1024;

const AUTH: &str = "system_auth";

impl PrepareContext<'_> {
    /// Returns the UDTs that a definition in this keyspace may use.
    fn kinds<'k>(&'k self, keyspace: &'k str) -> TypeResolver<'k> {
        let types = self.snapshot.keyspaces.get(keyspace).map(|entry| &entry.keyspace.types);
        TypeResolver::new(keyspace, types)
    }
}

/// A validated DDL statement.
#[derive(Debug, Clone)]
pub(super) enum Definition {
    Schema(Box<SchemaPlan>),
    Truncate(TruncatePlan),
    /// `ALTER KEYSPACE system_auth`, which the scripts that set up Cassandra run.
    AlterAuth,
}

impl Definition {
    /// Plans a DDL statement. Returns `None` if IF EXISTS makes it a no-op.
    pub(super) fn new(
        statement: &Statement,
        session: PrepareContext<'_>,
    ) -> Result<Option<Self>, PlanError> {
        view::check_statement(statement, session)?;
        let is_secured = session.snapshot.value.access.stage != Stage::Open;
        let mut plan = match statement {
            Statement::AlterKeyspace(alter) if is_secured && alter.keyspace.text == AUTH => {
                return Ok(Some(Self::AlterAuth));
            }
            Statement::CreateKeyspace(create) => keyspace::create(create, session)?,
            Statement::AlterKeyspace(alter) => match keyspace::alter(alter, session)? {
                Some(plan) => plan,
                None => return Ok(None),
            },
            Statement::DropKeyspace(drop) => keyspace::drop(drop)?,
            Statement::CreateTable(create) => table::create(create, session)?,
            Statement::AlterTable(alter) => alter::alter(alter, session)?,
            Statement::DropTable(drop) => table::drop(drop, session)?,
            Statement::CreateType(create) => user_type::create(create, session)?,
            Statement::AlterType(alter) => user_type::alter(alter, session)?,
            Statement::DropType(drop) => user_type::drop(drop, session)?,
            Statement::CreateIndex(create) => index::create(create, session)?,
            Statement::DropIndex(drop) => match index::drop(drop, session)? {
                Some(plan) => plan,
                None => return Ok(None),
            },
            Statement::CreateView(create) => view::create(create, session)?,
            Statement::AlterView(alter) => match view::alter(alter, session)? {
                Some(plan) => plan,
                None => return Ok(None),
            },
            Statement::DropView(drop) => match view::drop(drop, session)? {
                Some(plan) => plan,
                None => return Ok(None),
            },
            Statement::Truncate(table) => {
                return Ok(Some(Self::Truncate(table::truncate(table, session)?)));
            }
            _ => return Ok(None),
        };
        plan.warnings.extend(kind::unenforced_sizes(statement));
        Ok(Some(Self::Schema(Box::new(plan))))
    }

    pub(super) fn needs(&self) -> Needs {
        Needs::of(match self {
            Self::Schema(plan) => plan.change.needs(),
            Self::Truncate(plan) => plan.change().needs(),
            Self::AlterAuth => Some((Permission::Alter, Resource::Keyspace(AUTH.to_owned()))),
        })
    }

    pub(super) fn bind(&self, request: &BindContext<'_>) -> Result<Plan, PlanError> {
        let mut plan = match self {
            Self::Schema(plan) => SchemaPlan::clone(plan),
            Self::Truncate(plan) => return Ok(Plan::Truncate(Box::new(plan.clone()))),
            Self::AlterAuth => {
                let warning = "nothing was changed: every node has a full copy of system_auth";
                return Ok(Plan::Warning(warning.to_owned()));
            }
        };
        if let MetadataChange::CreateTable { spec, default_conflict, .. } = &mut plan.change {
            let configured = request.limits.default_conflict;
            *default_conflict = configured.unwrap_or(Conflict::Siblings);
            let keyspace = request.snapshot.keyspaces.get(&spec.keyspace);
            let of_keyspace = keyspace.and_then(|entry| entry.keyspace.conflict);
            if spec.conflict.or(of_keyspace).or(configured).is_none() {
                plan.warnings.push(format!(
                    "{}.{} keeps concurrent writes as siblings; an application written for \
                     Cassandra needs WITH conflict = 'merge', or 'lww' if it writes USING \
                     TIMESTAMP",
                    spec.keyspace, spec.name
                ));
            }
        }
        view::check_filter(&plan.change, request)?;
        options::check_sloppy_reads(&plan.change, request.snapshot)?;
        options::check_conditional_only(&plan.change, request.snapshot)?;
        plan.warnings.extend(replication::too_few_nodes(&plan.change, &request.snapshot.value));
        plan.warnings.extend(replication::lowered_factors(&plan.change, &request.snapshot.value));
        let mut warnings = Warnings::default();
        request.limits.guardrails.check_schema(&plan.change, request.snapshot, &mut warnings)?;
        plan.warnings.append(&mut warnings.into_vec());
        Ok(Plan::Schema(Box::new(plan)))
    }
}

fn created(schema: wire::Schema, change: MetadataChange) -> SchemaPlan {
    planned(change, SchemaChange::Created(schema))
}

fn dropped(schema: wire::Schema, change: MetadataChange) -> SchemaPlan {
    planned(change, SchemaChange::Dropped(schema))
}

fn updated(schema: wire::Schema, change: MetadataChange) -> SchemaPlan {
    planned(change, SchemaChange::Updated(schema))
}

fn planned(change: MetadataChange, event: SchemaChange) -> SchemaPlan {
    SchemaPlan { change, event, warnings: Vec::new() }
}

/// Rejects system keyspaces and returns the name.
fn own_keyspace(name: &str) -> Result<String, PlanError> {
    refuse_system(name)?;
    Ok(name.to_owned())
}

/// Validates the name of a new keyspace.
fn new_keyspace_name(name: &str) -> Result<String, DefinitionError> {
    new_name("Keyspace", name, KEYSPACE_NAME_BYTES_MAX)
}

/// Validates the name of a new table.
fn new_table_name(name: &str) -> Result<String, DefinitionError> {
    new_name(TABLE, name, TABLE_NAME_BYTES_MAX)
}

/// Validates the name of a new UDT.
fn new_type_name(name: &str) -> Result<String, DefinitionError> {
    new_name("Type", name, KEYSPACE_NAME_BYTES_MAX)
}

fn new_name(kind: &'static str, name: &str, max: usize) -> Result<String, DefinitionError> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let shown = || name.chars().take(TABLE_NAME_BYTES_MAX).collect();
    if name.is_empty() || !name.bytes().all(is_word) {
        return Err(DefinitionError::Name { kind, name: shown() });
    }
    if name.len() > max {
        return Err(DefinitionError::NameTooLong { kind, name: shown(), len: name.len(), max });
    }
    Ok(name.to_owned())
}

fn new_column_name(name: &Name) -> Result<String, DefinitionError> {
    if (1..=COLUMN_NAME_BYTES_MAX).contains(&name.text.len()) {
        return Ok(name.text.clone());
    }
    Err(DefinitionError::ColumnName { max: COLUMN_NAME_BYTES_MAX })
}

#[cfg(test)]
mod tests;
