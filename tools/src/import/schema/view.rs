//! Plans the materialized views of a table. Only their definitions are copied.
//!
//! The target can validate a view only when it has the table, so a refusal becomes a warning when
//! the plan is applied.

use driver::Row;

use super::Plan;
use super::catalog::Catalog;
use super::name::{TableName, identifier};
use super::query::{flag, text};
use super::table::Table;

/// A row of `system_schema.views`.
#[derive(Debug)]
pub(super) struct View {
    /// The name of the base table.
    pub(super) base: String,
    /// The columns and options of the view.
    pub(super) table: Table,
    name: String,
    pub(super) has_all_columns: bool,
    relations: String,
}

impl View {
    pub(super) fn read(row: &Row) -> Self {
        Self {
            base: text(row, "base_table_name"),
            table: Table::read(row),
            name: text(row, "view_name"),
            has_all_columns: flag(row, "include_all_columns"),
            relations: text(row, "where_clause"),
        }
    }

    /// Adds this view of the table `from` to the table `into`, unless that has it already.
    pub(super) fn plan(
        &self,
        from: &TableName,
        (into, existing): (&TableName, &Catalog),
        plan: &mut Plan,
    ) {
        let object = format!("materialized view {}", TableName::new(&from.keyspace, &self.name));
        // Databases spell the relations differently.
        let printed = |it: &Self| sql::parse(&it.create(into, None)).ok().map(|it| it.to_string());
        let namesake = existing.views.get(&self.name);
        if namesake.is_some_and(|it| it.base == into.table && printed(it) == printed(self)) {
            return;
        }
        if namesake.is_some() || existing.tables.contains_key(&self.name) || into.table == self.name
        {
            return plan.script.leave_out(&object, "another view or table has its name");
        }
        let comment = self.table.options.get("comment").map(|text| format!("comment = {text}"));
        plan.after_rows.attempt(object, self.create(into, comment));
    }

    fn create(&self, base: &TableName, option: Option<String>) -> String {
        let columns: Vec<_> = self.table.column_names().iter().map(|it| identifier(it)).collect();
        let columns = if self.has_all_columns { "*".to_owned() } else { columns.join(", ") };
        let (key, order) = self.table.key_clauses();
        let options = order.into_iter().chain(option).collect::<Vec<_>>().join(" AND ");
        let with = if options.is_empty() { "" } else { " WITH " };
        format!(
            "CREATE MATERIALIZED VIEW {} AS SELECT {columns} FROM {base} WHERE {} \
             {key}{with}{options}",
            TableName::new(&base.keyspace, &self.name),
            self.relations
        )
    }
}
