//! Decides which keyspaces, types and tables an import creates, keeps and leaves out.

use std::collections::{BTreeMap, BTreeSet};

use driver::{ConflictMode, Session};
use shell::common::table::quoted;
use types::{CqlType, UserType};

use super::catalog::Catalog;
use super::error::SchemaError;
use super::name::{SYSTEM_KEYSPACES, TableName, identifier, map_literal};
use super::query::{Side, list, schema_query, text};
use super::size::Size;
use super::table::{Table, canonical, with_mode, without_user_types};
use super::{Plan, SchemaArgs, TableCopy, mode_name};

/// The objects that Starling lacks: their table in `system_schema`, their kind, the column with
/// their name, and the column with their table, if they belong to one.
const UNSUPPORTED: [(&str, &str, &str, &str); 3] = [
    ("triggers", "trigger", "trigger_name", "table_name"),
    ("functions", "function", "function_name", ""),
    ("aggregates", "aggregate", "aggregate_name", ""),
];

/// The ends of the names of tables that ScyllaDB maintains beside a user's table.
const INTERNAL_SUFFIXES: [&str; 2] = ["_scylla_cdc_log", "$paxos"];

/// Builds a plan.
pub(super) struct Planner<'a> {
    pub(super) plan: Plan,
    /// The keyspaces of the target that the import creates or writes to.
    pub(super) keyspaces: BTreeSet<String>,
    source: Side<'a>,
    target: Side<'a>,
    args: &'a SchemaArgs,
}

/// A keyspace of the source, and the keyspace of the target that receives its tables.
struct Pair {
    from: Catalog,
    into: Catalog,
    /// The names of the masked columns of each table.
    masks: BTreeMap<String, Vec<String>>,
    /// The types that the target refuses.
    refused_types: Vec<UserType>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(source: &'a Session, target: &'a Session, args: &'a SchemaArgs) -> Self {
        let (source, target) = (Side::source(source), Side::target(target));
        Self { plan: Plan::default(), keyspaces: BTreeSet::new(), source, target, args }
    }

    pub(super) async fn add_keyspace(&mut self, keyspace: &str) -> Result<(), SchemaError> {
        let mut pair = self.read(keyspace, keyspace).await?;
        self.create_keyspace(&pair).await?;
        self.create_types(&mut pair, None).await?;
        let mut ignored = BTreeSet::new();
        for (name, table) in &pair.from.tables {
            let name = TableName::new(keyspace, name);
            let base = INTERNAL_SUFFIXES.iter().find_map(|end| name.table.strip_suffix(end));
            if base.is_some_and(|base| pair.from.tables.contains_key(base)) {
                self.plan.script.leave_out(&format!("table {name}"), "it is internal to ScyllaDB");
                continue;
            }
            self.create_table(&pair, table, &name, &name).await?;
            ignored.extend(table.ignored_options.iter().cloned());
        }
        self.list_unsupported(&pair.from, None).await?;
        self.list_options(&identifier(keyspace), &ignored);
        Ok(())
    }

    pub(super) async fn add_table(
        &mut self,
        from: &TableName,
        into: &TableName,
    ) -> Result<(), SchemaError> {
        let mut pair = self.read(&from.keyspace, &into.keyspace).await?;
        let table = pair.from.tables.remove(&from.table);
        let table = table.ok_or_else(|| SchemaError::NoTable { table: from.clone() })?;
        self.create_keyspace(&pair).await?;
        self.create_types(&mut pair, Some(&table)).await?;
        self.create_table(&pair, &table, from, into).await?;
        self.list_unsupported(&pair.from, Some(&from.table)).await?;
        self.list_options(&from.to_string(), &table.ignored_options);
        Ok(())
    }

    async fn read(&mut self, from: &str, into: &str) -> Result<Pair, SchemaError> {
        if SYSTEM_KEYSPACES.contains(&into) {
            return Err(SchemaError::SystemKeyspace { keyspace: into.to_owned() });
        }
        let mut into = Catalog::read(self.target, into).await?;
        if !into.is_starling {
            return Err(SchemaError::NotStarling);
        }
        if into.exists {
            into.read_own_options(self.target).await?;
        }
        let mut from = Catalog::read(self.source, from).await?;
        if !from.exists {
            return Err(SchemaError::NoKeyspace { keyspace: identifier(&from.name) });
        }
        if from.is_starling {
            from.read_own_options(self.source).await?;
        }
        let mut masks = BTreeMap::<_, Vec<_>>::new();
        let masked = self.source.optional(&schema_query("column_masks", &from.name)).await?;
        for row in masked.unwrap_or_default() {
            masks.entry(text(&row, "table_name")).or_default().push(text(&row, "column_name"));
        }
        self.keyspaces.insert(into.name.clone());
        Ok(Pair { from, into, masks, refused_types: Vec::new() })
    }

    async fn create_keyspace(&mut self, Pair { from, into, .. }: &Pair) -> Result<(), SchemaError> {
        let keyspace = identifier(&into.name);
        let replication = self.replication(from);
        if into.exists {
            if replication.ok().as_ref() != Some(&into.replication) {
                let own = map_literal(&into.replication);
                self.plan.script.warnings.push(format!(
                    "keyspace {keyspace} exists in the target, and keeps its replication {own}"
                ));
            }
            return Ok(());
        }
        // The keyspace's mode is the default for tables that the application creates later.
        let mode = self.args.conflict.map(ConflictMode::from);
        let mut options = vec![format!("replication = {}", map_literal(&replication?))];
        match mode.or((!from.is_starling).then_some(ConflictMode::Lww)) {
            Some(mode) => options.extend(with_mode(&from.options, mode)),
            None => options.extend(from.options.iter().map(|(name, it)| format!("{name} = {it}"))),
        }
        let statement = format!("CREATE KEYSPACE {keyspace} WITH {}", options.join(" AND "));
        let validated = self.target.validate(&statement).await?;
        validated.map_err(|why| SchemaError::Keyspace { keyspace, why })?;
        self.plan.script.push(statement);
        Ok(())
    }

    /// Returns the replication of a keyspace with the target's names for its data centers.
    fn replication(&self, from: &Catalog) -> Result<BTreeMap<String, String>, SchemaError> {
        let class = from.replication.get("class");
        if !class.is_some_and(|class| class.ends_with("NetworkTopologyStrategy")) {
            return Ok(from.replication.clone());
        }
        let known: BTreeSet<String> = self.target.nodes().into_values().collect();
        let (keyspace, mut renamed) = (identifier(&from.name), BTreeMap::new());
        for (original, factor) in from.replication.iter().filter(|(_, factor)| *factor != "0") {
            let renaming = self.args.rename_dc.iter().rfind(|(old, _)| old == original);
            let datacenter = renaming.map_or(original, |(_, new)| new).clone();
            if original != "class" && !known.contains(&datacenter) {
                let (original, known) = (original.clone(), Vec::from_iter(known).join(", "));
                return Err(SchemaError::NoDatacenter { keyspace, original, datacenter, known });
            }
            if renamed.insert(datacenter.clone(), factor.clone()).is_some() {
                return Err(SchemaError::DatacenterTwice { keyspace, datacenter });
            }
        }
        Ok(renamed)
    }

    /// Creates all types of the keyspace, or only those that one table uses.
    async fn create_types(
        &mut self,
        pair: &mut Pair,
        only: Option<&Table>,
    ) -> Result<(), SchemaError> {
        let object =
            |keyspace: &str, name: &str| format!("type {}", TableName::new(keyspace, name));
        for name in pair.from.unsupported_types.iter().filter(|_| only.is_none()) {
            let why = "a field has an unsupported type";
            self.plan.script.leave_out(&object(&pair.from.name, name), why);
        }
        for user in pair.from.types.iter().filter(|it| only.is_none_or(|table| table.uses(it))) {
            if let Some(existing) = pair.into.user_type(&user.name) {
                let form = |it: &UserType| canonical(&CqlType::User(Box::new(it.clone())));
                if form(existing) == form(user) {
                    continue;
                }
                let [found, wanted] = [existing, user].map(|it| fields(it, CqlType::to_string));
                let difference = format!("its fields are ({found}), but in the source ({wanted})");
                let object = object(&pair.into.name, &user.name);
                return Err(SchemaError::Differs { object, difference });
            }
            let name = TableName::new(&pair.into.name, &user.name);
            let create = |spell| format!("CREATE TYPE {name} ({})", fields(user, spell));
            let validated = match pair.refused_types.iter().find(|it| user.uses(it)) {
                Some(refused) => Err(needs(refused)),
                None => self.target.validate(&create(without_user_types)).await?,
            };
            match validated {
                Ok(()) => self.plan.script.push(create(CqlType::to_string)),
                Err(why) => {
                    self.plan.script.leave_out(&object(&pair.from.name, &user.name), &why);
                    pair.refused_types.push(user.clone());
                }
            }
        }
        Ok(())
    }

    async fn create_table(
        &mut self,
        pair: &Pair,
        table: &Table,
        from: &TableName,
        into: &TableName,
    ) -> Result<(), SchemaError> {
        let nodes = self.source.nodes();
        if from == into && self.target.nodes().keys().any(|host| nodes.contains_key(host)) {
            return Err(SchemaError::OntoItself { table: from.clone() });
        }
        let existing = pair.into.tables.get(&into.table);
        let wanted = self.args.conflict.map(ConflictMode::from);
        let required = if table.has_counters() { Some(ConflictMode::Merge) } else { wanted };
        let kept = existing.and_then(|it| it.mode);
        let mode = kept.or(required).or(table.mode).unwrap_or(ConflictMode::Lww);
        let obstacle = match self.obstacle(pair, table, from).await? {
            None if existing.is_none() => {
                self.target.validate(&table.create(into, mode, without_user_types)).await?.err()
            }
            obstacle => obstacle,
        };
        if let Some(why) = obstacle {
            self.plan.refused.push((from.clone(), why));
            return Ok(());
        }
        if let Some(existing) = existing {
            let other_mode = required.filter(|required| *required != mode).map(|required| {
                format!("its conflict mode is {}, not {}", mode_name(mode), mode_name(required))
            });
            if let Some(difference) = table.difference(existing).or(other_mode) {
                return Err(SchemaError::Differs { object: format!("table {into}"), difference });
            }
        } else {
            self.plan.script.push(table.create(into, mode, CqlType::to_string));
        }
        if table.has_counters() && wanted.or(table.mode) != Some(ConflictMode::Merge) {
            let warning = format!("table {into} is a merge table, because it has counters");
            self.plan.script.warnings.push(warning);
        }
        self.list_table_features(pair, table, from);
        self.plan_conditional_only(table, existing, into);
        for index in pair.from.indexes.iter().filter(|index| index.table == from.table) {
            index.plan((from, table), (into, &pair.into), &mut self.plan.script);
        }
        for view in pair.from.views.values().filter(|view| view.base == from.table) {
            view.plan(from, (into, &pair.into), &mut self.plan);
        }
        let copy = TableCopy {
            source: from.clone(),
            target: into.clone(),
            mode,
            source_mode: table.mode,
            source_id: table.id,
            columns: table.column_names(),
            untimed: self.untimed_columns(table, from).await?,
            reports_expiry: table.mode.is_some() && self.accepts("expiry()", from).await?,
            has_default_ttl: table.options.get("default_time_to_live").is_some_and(|it| it != "0"),
            has_sloppy_reads: table.options.get("sloppy_reads").is_some_and(|it| it != "false"),
            is_compact: table.is_compact(),
            exists: existing.is_some(),
            size: Size::of(self.source, from).await,
        };
        self.plan.risks.extend(copy.risks(table));
        self.plan.tables.push(copy);
        Ok(())
    }

    /// A new table gets `conditional_only` after its rows. An existing one keeps its options.
    fn plan_conditional_only(&mut self, table: &Table, existing: Option<&Table>, into: &TableName) {
        let alter = format!("ALTER TABLE {into} WITH conditional_only = true");
        let object = format!("conditional_only of table {into}");
        match existing {
            Some(existing) if existing.is_conditional_only => {
                self.plan
                    .risks
                    .push(SchemaError::ConditionalOnly { table: into.clone() }.to_string());
                self.plan.conditional_only.push(into.clone());
            }
            _ if !table.is_conditional_only => {}
            Some(_) => {
                let why = format!("the table exists; after the import, run {alter}");
                self.plan.script.leave_out(&object, &why);
            }
            None => self.plan.after_rows.attempt(object, alter),
        }
    }

    /// Returns the columns that `ttl()` refuses. Cassandra before version 5 and ScyllaDB refuse it
    /// and `writetime()` for collections.
    async fn untimed_columns(
        &self,
        table: &Table,
        name: &TableName,
    ) -> Result<Vec<String>, SchemaError> {
        let mut untimed = Vec::new();
        for column in table.composite_values() {
            if !self.accepts(&format!("ttl({})", quoted(column)), name).await? {
                untimed.push(column.to_owned());
            }
        }
        Ok(untimed)
    }

    /// Whether the source accepts a selector for a table.
    async fn accepts(&self, selector: &str, name: &TableName) -> Result<bool, SchemaError> {
        let probe =
            format!("SELECT {selector} FROM {}.{}", quoted(&name.keyspace), quoted(&name.table));
        Ok(self.source.validate(&probe).await?.is_ok())
    }

    /// Returns why a table cannot be imported, as far as the source alone shows it.
    async fn obstacle(
        &self,
        pair: &Pair,
        table: &Table,
        name: &TableName,
    ) -> Result<Option<String>, SchemaError> {
        let refused_type = pair.refused_types.iter().find(|user| table.uses(user));
        let obstacle = table.obstacle().or(refused_type.map(needs));
        if obstacle.is_some() || !pair.masks.contains_key(&name.table) {
            return Ok(obstacle);
        }
        if !self.args.drop_masks {
            return Ok(Some(format!(
                "Starling has no column masks, so every role with SELECT would see the real \
                 values; to accept that, import it with --table {name} --drop-masks"
            )));
        }
        if self.source.has_unknown_role().await? {
            let why = "a certificate's role may read masked values; log in with --from-user";
            return Ok(Some(why.to_owned()));
        }
        let Some(role) = self.source.limited_role().await?.map(identifier) else { return Ok(None) };
        let grants =
            self.source.optional(&format!("LIST UNMASK ON TABLE {name} OF {role}")).await?;
        let why = format!("{role} would read masked values; grant it UNMASK in the source");
        Ok(grants.is_some_and(|grants| grants.is_empty()).then_some(why))
    }

    fn list_table_features(&mut self, pair: &Pair, table: &Table, name: &TableName) {
        let script = &mut self.plan.script;
        for extension in &table.extensions {
            script.leave_out(&format!("extension {extension} of {name}"), "it has no effect");
        }
        for column in pair.masks.get(&name.table).into_iter().flatten() {
            let object = format!("the mask of column {} of {name}", identifier(column));
            script.leave_out(&object, "every role with SELECT will see the values");
        }
    }

    /// Lists the unsupported objects of a keyspace, or only those of one table.
    async fn list_unsupported(
        &mut self,
        from: &Catalog,
        only: Option<&str>,
    ) -> Result<(), SchemaError> {
        for (table, kind, name_column, owner_column) in UNSUPPORTED {
            for row in self.source.schema(table, &from.name).await?.rows {
                if only.is_none_or(|only| text(&row, owner_column) == only) {
                    let name = TableName::new(&from.name, &text(&row, name_column));
                    let object = if owner_column.is_empty() {
                        format!("{kind} {name}({})", list(&row, "argument_types").join(", "))
                    } else {
                        format!("{kind} {name}")
                    };
                    self.plan.script.leave_out(&object, &format!("Starling has no {kind}s"));
                }
            }
        }
        Ok(())
    }

    fn list_options(&mut self, owner: &str, ignored: &BTreeSet<String>) {
        if !ignored.is_empty() {
            let names = ignored.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            self.plan.script.warnings.push(format!(
                "table options of {owner} that have no effect in Starling are left out: {names}"
            ));
        }
    }
}

fn fields(user: &UserType, spell: fn(&CqlType) -> String) -> String {
    let fields = user.fields().map(|(name, kind)| format!("{} {}", identifier(name), spell(kind)));
    fields.collect::<Vec<_>>().join(", ")
}

fn needs(refused: &UserType) -> String {
    format!("it needs the type {}", identifier(&refused.name))
}
