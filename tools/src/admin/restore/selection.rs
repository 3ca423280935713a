//! The names in `--keyspace`, `--table` and `--into`.
//!
//! A name may be in double quotes, as in CQL. A name without quotes is folded to lower case only if
//! the backup lacks it as written.

use super::super::warn;

/// The options that select and rename tables.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct SelectionArgs {
    /// Restore only this keyspace.
    #[arg(long, conflicts_with = "table")]
    keyspace: Option<String>,
    /// Restore only this table.
    #[arg(long, value_name = "KEYSPACE.TABLE", value_parser = table)]
    table: Option<(String, String)>,
    /// Restore the keyspace or table under this name instead of its original one.
    #[arg(long, value_name = "NAME")]
    into: Option<String>,
}

/// The selected names, as the schema spells them.
#[derive(Debug)]
pub(super) struct Selection {
    keyspace: Option<String>,
    table: Option<String>,
    into: Option<String>,
}

impl SelectionArgs {
    /// Looks the names up in a backup with these keyspaces and tables.
    pub(super) fn resolve(&self, keyspaces: &[String], tables: &[(String, String)]) -> Selection {
        let typed = self.table.as_ref().map(|(keyspace, _)| keyspace).or(self.keyspace.as_ref());
        let keyspace = typed.map(|it| name_of(it, |name| keyspaces.iter().any(|own| own == name)));
        let has_table =
            |name: &str| tables.iter().any(|it| Some(&it.0) == keyspace.as_ref() && it.1 == name);
        let table = self.table.as_ref().map(|(_, typed)| name_of(typed, has_table));
        let into = self.into.as_ref().map(|typed| {
            typed.split('.').map(|it| name_of(it, |_| true)).collect::<Vec<_>>().join(".")
        });
        Selection { keyspace, table, into }
    }

    /// Returns the name of the progress file, without its ending. Each selection has its own.
    pub(super) fn file_stem(&self) -> String {
        let table = self.table.as_ref().map(|(keyspace, table)| format!("{keyspace}.{table}"));
        let what = table.or(self.keyspace.clone()).unwrap_or_else(|| "all".to_owned());
        let into = self.into.as_ref().map(|into| format!("-into-{into}")).unwrap_or_default();
        format!("restored-{what}{into}").replace('/', "_").replace('"', "")
    }
}

impl Selection {
    /// Whether all tables are selected.
    pub(super) fn is_whole(&self) -> bool {
        self.keyspace.is_none()
    }

    pub(super) fn contains(&self, (keyspace, table): &(String, String)) -> bool {
        self.keyspace.as_ref().is_none_or(|it| it == keyspace)
            && self.table.as_ref().is_none_or(|it| it == table)
    }

    /// Returns the query parameters for the node.
    pub(super) fn query(&self) -> Vec<(&'static str, String)> {
        let words = [("keyspace", &self.keyspace), ("table", &self.table), ("into", &self.into)];
        words.into_iter().filter_map(|(name, word)| Some((name, word.clone()?))).collect()
    }
}

/// Splits `keyspace.table`. Neither name can contain a dot.
fn table(text: &str) -> Result<(String, String), &'static str> {
    let (keyspace, table) = text.split_once('.').ok_or("expected KEYSPACE.TABLE")?;
    Ok((keyspace.to_owned(), table.to_owned()))
}

/// Returns the name that was meant. Warns if CQL would mean another one that is also possible.
fn name_of(typed: &str, is_possible: impl Fn(&str) -> bool) -> String {
    if let Some(name) = typed.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        return name.to_owned();
    }
    let folded = typed.to_ascii_lowercase();
    if !is_possible(typed) {
        return folded;
    }
    if folded != typed && is_possible(&folded) {
        warn(&[format!(
            "the name {typed} keeps its capitals, unlike in CQL: write {folded} or '\"{typed}\"'"
        )]);
    }
    typed.to_owned()
}
