//! Builds the statements that write one row. This module sends no requests.

use bytes::Bytes;
use scylla::frame::response::result::ColumnSpec;

use super::RowEditor;
use super::terms::Term;
use crate::Context;
use crate::table::cells::Cells;
use crate::table::statements::{quote, relations};
use crate::values::{Cell, Values};

/// A statement and its bind values.
#[derive(Debug, Clone)]
pub(super) struct Write {
    pub(super) text: String,
    pub(super) values: Values,
}

/// When a value expires, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Expiry {
    At(i64),
    Never,
}

/// The attributes of a USING clause, with their values.
#[derive(Debug, Clone, Default)]
pub(super) struct Using(Vec<(&'static str, Option<Bytes>)>);

/// What an IF clause requires of a row.
#[derive(Clone, Copy)]
pub(super) enum Test<'a> {
    Exists,
    NotExists,
    /// At least one column, with its value.
    Values(&'a [(&'a str, Option<Bytes>)]),
}

impl Using {
    /// The empty context is sent as null, with which a write replaces nothing.
    pub(super) fn context(context: &Context) -> Self {
        Self(vec![("CONTEXT", (!context.is_nothing()).then(|| context.bytes()))])
    }

    pub(super) fn timestamp(timestamp_us: i64) -> Self {
        Self(vec![("TIMESTAMP", Some(bigint(timestamp_us)))])
    }

    /// With `None`, the table's default applies.
    pub(super) fn expiring(mut self, expiry: Option<Expiry>) -> Self {
        self.0.extend(expiry.map(|expiry| match expiry {
            Expiry::At(instant_ms) => ("EXPIRY", Some(bigint(instant_ms))),
            Expiry::Never => ("EXPIRY", None),
        }));
        self
    }

    pub(super) fn with_ttl(mut self, ttl_s: Option<u32>) -> Self {
        // The nodes refuse a TTL far below `i32::MAX`.
        let ttl = ttl_s.map(|ttl_s| i32::try_from(ttl_s).unwrap_or(i32::MAX).to_be_bytes());
        self.0.extend(ttl.map(|ttl| ("TTL", Some(Bytes::copy_from_slice(&ttl)))));
        self
    }

    fn clause(self) -> (String, Cells) {
        let (names, values): (Vec<_>, Cells) = self.0.into_iter().unzip();
        if names.is_empty() {
            return (String::new(), values);
        }
        (format!(" USING {} ?", names.join(" ? AND ")), values)
    }
}

impl Write {
    fn new(text: String, values: impl Iterator<Item = Option<Bytes>>) -> Self {
        Self { text, values: values.collect::<Cells>().into() }
    }

    fn followed_by(mut self, text: &str, values: Cells) -> Self {
        self.text.push_str(text);
        self.values.0.extend(Values::from(values).0);
        self
    }

    fn provided(self, test: Test<'_>) -> Self {
        match test {
            Test::Exists => self.followed_by(" IF EXISTS", Vec::new()),
            Test::NotExists => self.followed_by(" IF NOT EXISTS", Vec::new()),
            Test::Values(columns) => {
                let tests: Vec<_> = columns.iter().map(|(name, _)| quote(name) + " = ?").collect();
                let values = columns.iter().map(|(_, value)| value.clone()).collect();
                self.followed_by(&format!(" IF {}", tests.join(" AND ")), values)
            }
        }
    }

    /// Combines writes. They are applied atomically if they are in one CQL partition, or if one of
    /// them has a condition.
    pub(super) fn batch(mut writes: Vec<Self>) -> Self {
        if writes.len() == 1 {
            return writes.remove(0);
        }
        let texts: Vec<_> = writes.iter().map(|write| write.text.as_str()).collect();
        let text = format!("BEGIN UNLOGGED BATCH {}; APPLY BATCH", texts.join("; "));
        Self { text, values: Values(writes.into_iter().flat_map(|write| write.values.0).collect()) }
    }
}

impl RowEditor<'_> {
    /// Writes the row marker and these columns. Static columns have no marker.
    pub(super) fn insert(
        &self,
        is_static: bool,
        columns: Vec<(&str, Option<Bytes>)>,
        using: Using,
    ) -> Write {
        let key = self.key_columns(is_static);
        let (names, values): (Vec<_>, Cells) = columns.into_iter().unzip();
        let names: Vec<_> = key.iter().map(ColumnSpec::name).chain(names).map(quote).collect();
        let markers = vec!["?"; names.len()].join(", ");
        let (using, attributes) = using.clause();
        let table = &self.row.statements.quoted_table;
        let text = format!("INSERT INTO {table} ({}) VALUES ({markers}){using}", names.join(", "));
        Write::new(text, self.row.key_values().take(key.len()).chain(values).chain(attributes))
    }

    /// Like [`Self::insert`], but only if the row is missing.
    pub(super) fn insert_new(&self, columns: Vec<(&str, Option<Bytes>)>, using: Using) -> Write {
        let insert = self.insert(false, columns, Using::default());
        let (using, attributes) = using.clause();
        insert.followed_by(&format!(" IF NOT EXISTS{using}"), attributes)
    }

    /// The first bind value is that of the first attribute.
    pub(super) fn update<'t>(
        &self,
        is_static: bool,
        terms: impl IntoIterator<Item = (&'t str, &'t Term)>,
        using: Using,
    ) -> Write {
        let key = self.key_columns(is_static);
        let assignments = terms.into_iter().map(|(column, term)| term.assignment(column));
        let (assignments, values): (Vec<_>, Cells) = assignments.unzip();
        let assignments = assignments.join(", ");
        let (using, attributes) = using.clause();
        let table = &self.row.statements.quoted_table;
        let text = format!("UPDATE {table}{using} SET {assignments} WHERE {}", relations(key));
        let key_values = self.row.key_values().take(key.len());
        Write::new(text, attributes.into_iter().chain(values).chain(key_values))
    }

    pub(super) fn deletion(&self, using: Using) -> Write {
        let (using, attributes) = using.clause();
        let table = &self.row.statements.quoted_table;
        let key = relations(self.key_columns(false));
        let text = format!("DELETE FROM {table}{using} WHERE {key}");
        Write::new(text, attributes.into_iter().chain(self.row.key_values()))
    }

    /// Returns the statement by which the batch of an INSERT applies only if the row has these
    /// values. A missing row has only nulls.
    pub(super) fn condition(&self, is_static: bool, columns: &[(&str, Option<Bytes>)]) -> Write {
        let Some((first, _)) = columns.first() else {
            // The row is only a marker, which the INSERT writes again.
            return self.deletion(Using::default()).provided(Test::Exists);
        };
        let mut write = self.update(is_static, [(*first, &Term::Assign(None))], Using::default());
        write.values.0[0] = Cell::Unset;
        write.provided(Test::Values(columns))
    }

    /// Returns the statement that tests the row, or its static columns, without writing.
    pub(super) fn check(&self, is_static: bool, test: Test<'_>) -> Write {
        let key = self.key_columns(is_static);
        let text = format!("CHECK {} WHERE {}", self.row.statements.quoted_table, relations(key));
        Write::new(text, self.row.key_values().take(key.len())).provided(test)
    }

    pub(super) fn key_columns(&self, is_static: bool) -> &[ColumnSpec<'static>] {
        let shape = &self.row.statements.shape;
        if is_static { &shape.key[..shape.partition_len] } else { &shape.key }
    }
}

fn bigint(number: i64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}
