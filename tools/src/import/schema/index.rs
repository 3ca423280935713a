//! Plans the secondary indexes of a table.
//!
//! The target can validate an index only when it has the table. The plan therefore names the kinds
//! of index that Starling lacks, and any other refusal becomes a warning when the plan is applied.

use std::collections::BTreeMap;

use driver::Row;

use super::catalog::Catalog;
use super::name::{TableName, identifier, literal, map_literal};
use super::query::{map, text};
use super::script::Script;
use super::table::Table;

/// The classes that Starling has, in lower case and without their packages.
const CLASSES: [&str; 4] = ["legacy_local_table", "sai", "sasiindex", "storageattachedindex"];

/// A row of `system_schema.indexes`.
#[derive(Debug)]
pub(super) struct Index {
    pub(super) table: String,
    pub(super) name: String,
    /// The indexed column, such as `v` or `keys(m)`.
    target: String,
    class: Option<String>,
    options: BTreeMap<String, String>,
}

impl Index {
    pub(super) fn read(row: &Row) -> Self {
        let mut options = map(row, "options");
        let (target, class) = (options.remove("target"), options.remove("class_name"));
        let (table, name) = (text(row, "table_name"), text(row, "index_name"));
        Self { table, name, target: target.unwrap_or_default(), class, options }
    }

    /// Adds this index of `table` to the table `into`, unless that has it already.
    pub(super) fn plan(
        &self,
        (from, table): (&TableName, &Table),
        (into, existing): (&TableName, &Catalog),
        script: &mut Script,
    ) {
        let object = format!("index {} on {from}", identifier(&self.name));
        // ScyllaDB does not always quote the name of the column.
        let is_column = table.has_column(&self.target);
        let target = if is_column { identifier(&self.target) } else { self.target.clone() };
        let is_copy = |it: &Self| {
            (&it.table, &it.target, &it.class, &it.options)
                == (&into.table, &target, &self.class, &self.options)
        };
        if existing.indexes.iter().any(is_copy) {
            return;
        }
        let is_taken = existing.indexes.iter().any(|it| it.name == self.name);
        let name = if is_taken { String::new() } else { format!("{} ", identifier(&self.name)) };
        let mut clauses = vec![format!("CREATE INDEX {name}ON {into} ({target})")];
        clauses.extend(self.class.as_ref().map(|class| format!("USING {}", literal(class))));
        if !self.options.is_empty() {
            clauses.push(format!("WITH OPTIONS = {}", map_literal(&self.options)));
        }
        let statement = clauses.join(" ");
        if let Some(why) = self.obstacle() {
            return script.leave_out(&object, &why);
        }
        if sql::parse(&statement).is_err() {
            return script.leave_out(&object, &format!("Starling cannot index {target}"));
        }
        if is_taken {
            let warning = format!("{object} gets the default name on {into}: its name is taken");
            script.warnings.push(warning);
        }
        script.attempt(object, statement);
    }

    fn obstacle(&self) -> Option<String> {
        let short = |class: &str| class.rsplit('.').next().unwrap_or(class).to_lowercase();
        let class = self.class.as_ref()?;
        if !CLASSES.contains(&short(class).as_str()) {
            return Some(format!("Starling has no index class {class}"));
        }
        let is_missing = |(name, value): &(&String, &String)| match name.as_str() {
            "mode" => value.eq_ignore_ascii_case("CONTAINS"),
            "analyzer_class" => {
                !["nontokenizinganalyzer", "delimiteranalyzer"].contains(&short(value).as_str())
            }
            name => name == "index_analyzer",
        };
        let (name, value) = self.options.iter().find(is_missing)?;
        Some(format!("Starling has no index with {name} {value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn custom_classes_and_local_indexes_are_left_out() {
        let name = TableName::new("k", "t");
        for (target, class, why) in [
            ("v", Some("com.example.Lucene"), "Starling has no index class com.example.Lucene"),
            (r#"{"pk":["k"]}"#, None, r#"Starling cannot index {"pk":["k"]}"#),
        ] {
            let index = Index {
                table: "t".to_owned(),
                name: "i".to_owned(),
                target: target.to_owned(),
                class: class.map(str::to_owned),
                options: BTreeMap::new(),
            };
            let mut script = Script::default();
            index.plan((&name, &Table::default()), (&name, &Catalog::default()), &mut script);
            assert_eq!(script.warnings, [format!("index i on k.t is left out: {why}")]);
            assert!(script.statements().is_empty());
        }
    }
}
