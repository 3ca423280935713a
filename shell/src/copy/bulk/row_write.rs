//! Builds the conditional write of one row that a filtered `DELETE` or `UPDATE` has found.
//!
//! Invariant: a row that expires still disappears whole after an UPDATE.
//!
//! | the UPDATE has | the row | the write |
//! | --- | --- | --- |
//! | no TTL or expiry | any | gives new values the row's expiry, and copies that of their source |
//! | one of them | is permanent | gives it to the assigned values |
//! | one of them | expires | begins with an INSERT that gives it to the marker and all values |

use std::iter;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use driver::{ConflictMode, ExecuteError, Prepared, Request, Session};
use sql::{
    Assignment, At, Attribute, Change, Comparison, Condition, Delete, InList, Marker, Name,
    Relation, Selection, Selector, Statement, Subject, Target, Term, TermKind, Test, Update, Using,
};
use types::{CqlType, Value, collection};

use super::query::{Match, Version, reads, restricts, selection_of};
use super::statements::Statements;
use super::{BulkError, refuse};
use crate::common::table::{Column, Role, Scope, Table, list};
use crate::copy::binding::Binding;
use crate::copy::expiry::{Expiry, ExpiryUpdate, ValueExpiry};

/// The most that a write with an [`existence_check`] assigns. The check makes it a batch, which the
/// nodes limit to 4 MiB by default. A larger write has only `IF EXISTS`.
pub(super) const CHECKED_BYTES_MAX: usize = 2 << 20;

/// A filtered statement.
pub(super) enum Action {
    Delete(Delete),
    /// An UPDATE, and the columns that get a value of the same row.
    Update(Update, Vec<(Column, Selector)>),
}

/// Builds the write of each row from the values that [`Self::selections`] returns for it.
pub(super) struct RowWrite<'a> {
    table: &'a Table,
    action: &'a Action,
    /// The columns of the condition: all regular ones, and then the static ones that are read.
    tested: Vec<Column>,
    regular_len: usize,
    /// The length of the statement's assignments, which approximates the size of their constants.
    constant_bytes: usize,
    /// Writes the copies that expire before their row.
    early_copies: Option<ExpiryUpdate>,
    /// The elements that a rewritten row must leave out, each with the index of its list. In an LWW
    /// table, a batch removes elements only from the list as it was before the batch.
    removals: Vec<(usize, Vec<u8>)>,
    statements: Statements<'a, Shape>,
}

/// What the text of a row's write depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    /// How many versions the condition accepts. With 0, it is `IF EXISTS`.
    versions: usize,
    /// Whether an [`existence_check`] comes first.
    checks_row: bool,
    rewrites_row: bool,
    /// How often [`RowWrite::early_copies`] follows.
    expiry_groups: usize,
}

impl Action {
    pub(super) fn filter(&self) -> &[Relation] {
        match self {
            Self::Delete(Delete { relations, .. }) | Self::Update(Update { relations, .. }, _) => {
                relations
            }
        }
    }

    pub(super) fn using(&self) -> &Using {
        match self {
            Self::Delete(Delete { using, .. }) | Self::Update(Update { using, .. }, _) => using,
        }
    }

    /// Whether the statement deletes whole rows.
    pub(super) fn removes_rows(&self) -> bool {
        matches!(self, Self::Delete(delete) if delete.targets.is_empty())
    }

    pub(super) fn filters_by(&self, column: &Column) -> bool {
        self.filter().iter().any(|relation| restricts(relation, column))
    }

    fn assignments(&self) -> &[Assignment] {
        if let Self::Update(update, _) = self { &update.assignments } else { &[] }
    }

    pub(super) fn copies(&self) -> &[(Column, Selector)] {
        if let Self::Update(_, copies) = self { copies } else { &[] }
    }

    /// Whether it is an UPDATE with `USING TTL` or `USING EXPIRY`.
    fn sets_expiry(&self) -> bool {
        matches!(self, Self::Update(..)) && self.using().attributes.iter().any(is_expiry)
    }

    /// Whether it is an UPDATE with neither.
    fn keeps_expiry(&self) -> bool {
        matches!(self, Self::Update(..)) && !self.sets_expiry()
    }

    /// Whether the statement assigns the whole value of a column.
    fn replaces(&self, column: &Column) -> bool {
        let is_set = |assignment: &Assignment| {
            matches!(assignment.change, Change::Set(_))
                && matches!(&assignment.target, Target::Column(name) if name.text == column.name)
        };
        self.assignments().iter().any(is_set)
            || self.copies().iter().any(|(target, _)| target == column)
    }
}

impl<'a> RowWrite<'a> {
    /// Prepares the usual write, so that the nodes refuse an invalid statement before the scan.
    pub(super) async fn new(
        session: &'a Session,
        table: &'a Table,
        action: &'a Action,
    ) -> Result<Self, BulkError> {
        let is_read = |column: &Column| {
            action.filters_by(column)
                || action.copies().iter().any(|(_, source)| reads(source, column))
        };
        let of_role = |role| table.columns.iter().filter(move |column| column.role == role);
        let statics = of_role(Role::Static).filter(|column| is_read(column));
        let tested: Vec<Column> = of_role(Role::Regular).chain(statics).cloned().collect();
        let targets = action.copies().iter().map(|(target, _)| target.clone());
        let early_copies = ExpiryUpdate::new(table, targets.enumerate().collect(), None);
        let versions = usize::from(!tested.is_empty());
        let needs_removals = action.sets_expiry() && table.mode == ConflictMode::Lww;
        let removals = if needs_removals { list_removals(action, &tested)? } else { Vec::new() };
        let write = Self {
            table,
            action,
            tested,
            regular_len: of_role(Role::Regular).count(),
            constant_bytes: action.assignments().iter().map(|one| one.to_string().len()).sum(),
            early_copies: early_copies.filter(|_| action.keeps_expiry()),
            removals,
            statements: Statements::new(session),
        };
        let usual = Shape { versions, checks_row: false, rewrites_row: false, expiry_groups: 0 };
        write.prepared(usual).await?;
        Ok(write)
    }

    /// Returns what the scan must select: the tested columns, and the sources of the copies.
    pub(super) fn selections(&self) -> Vec<Selection> {
        let sources = self.action.copies().iter().map(|(_, source)| source.clone().into());
        self.tested.iter().map(selection_of).chain(sources).collect()
    }

    /// Returns the indexes of the sources among the selections.
    pub(super) fn sources(&self) -> Range<usize> {
        self.tested.len()..self.tested.len() + self.action.copies().len()
    }

    pub(super) fn tests_statics(&self) -> bool {
        self.tested.len() > self.regular_len
    }

    /// Whether the columns that get copies can store their expiries.
    pub(super) fn can_keep_expiries(&self, version: &Version) -> bool {
        let mut copies = self.action.copies().iter().zip(self.copy_expiries(version));
        !self.action.keeps_expiry()
            || copies.all(|((target, _), expiry)| expiry.fits(self.table, target))
    }

    /// Returns the write of a row. It applies only if the row still has the scanned values.
    pub(super) async fn request(&self, row: &Match) -> Result<Request, ExecuteError> {
        let newest = &row.versions[0];
        let expiry = newest.expiries.row;
        // A missing row has only nulls too, and an UPDATE would create it. A DELETE cannot.
        let is_empty = !self.action.removes_rows()
            && newest.values[..self.regular_len].iter().all(Option::is_none);
        let bytes = self.constant_bytes + bytes_of(&newest.values[self.sources()]);
        let checks_row = is_empty && bytes <= CHECKED_BYTES_MAX;
        let tests_values = !self.tested.is_empty() && (checks_row || !is_empty);
        let versions = if tests_values { row.versions.len() } else { 0 };
        let rewrites_row = self.action.sets_expiry() && expiry != Expiry::Never;
        let mut copies = newest.values[self.sources()].to_vec();
        let groups = self.early_copies.as_ref().map_or_else(Vec::new, |update| {
            update.split(&mut copies, &self.copy_expiries(newest), expiry)
        });
        let shape = Shape { versions, checks_row, rewrites_row, expiry_groups: groups.len() };

        let mut binding = Binding::default();
        if checks_row {
            binding.push(row.key.iter().cloned());
        }
        if rewrites_row {
            binding.push(row.key.iter().cloned());
            binding.push_present(self.kept_values(newest));
        }
        binding.push(self.action.keeps_expiry().then(|| expiry.encode()));
        binding.push(copies);
        binding.push(row.key.iter().cloned());
        for place in 0..self.tested.len() {
            let accepted = &row.versions[..versions];
            binding.push(accepted.iter().map(|version| version.values[place].clone()));
        }
        if let Some(update) = &self.early_copies {
            for group in groups {
                update.bind(group, &[], &row.key, &mut binding);
            }
        }
        let request = binding.bind(&*self.prepared(shape).await?)?;
        Ok(match self.action.using().consistency() {
            Some(level) => request.at(level),
            None => request,
        })
    }

    /// Returns the expiries of a row's copies, which are the last ones that the scan reads. That
    /// of a static value must not outlive the row.
    fn copy_expiries(&self, version: &Version) -> Vec<ValueExpiry> {
        let all = &version.expiries.values;
        let mut expiries = all[all.len() - self.sources().len()..].to_vec();
        for expiry in &mut expiries {
            expiry.limit(version.expiries.row);
        }
        expiries
    }

    /// Returns the values that the INSERT of a rewritten row has for the regular columns.
    fn kept_values(&self, version: &Version) -> Vec<Option<Bytes>> {
        let regular = self.tested[..self.regular_len].iter().zip(&version.values);
        let kept = |(column, value): (&Column, &Option<Bytes>)| {
            value.clone().filter(|_| !self.action.replaces(column))
        };
        let mut values: Vec<_> = regular.map(kept).collect();
        for (place, removed) in &self.removals {
            let kind = &self.tested[*place].kind;
            // Encoding it again adds the fields that a type has gained since it was written.
            if let Some(list) = &values[*place]
                && let Ok(list) = Value::decode(kind, list).and_then(|list| list.encode(kind))
                && let CqlType::List(of) = kind
                && let Ok(rest) = collection::without(of, Some(&list), Some(removed))
            {
                values[*place] = rest.map(Bytes::from);
            }
        }
        values
    }

    async fn prepared(&self, shape: Shape) -> Result<Arc<Prepared>, ExecuteError> {
        self.statements.get(shape, |shape| self.parts(*shape)).await
    }

    fn parts(&self, shape: Shape) -> Vec<String> {
        let mut statements = Vec::new();
        if shape.checks_row {
            statements.push(existence_check(self.table));
        }
        if shape.rewrites_row {
            let key = self.table.key(Role::Clustering);
            let columns = [key, &self.tested[..self.regular_len]].concat();
            let markers = vec!["?"; columns.len()].join(", ");
            let attributes = self.action.using().attributes.iter().filter(|one| is_expiry(one));
            let using = Using { attributes: attributes.cloned().collect() };
            let table = self.table.path();
            statements.push(format!(
                "INSERT INTO {table} ({}) VALUES ({markers}){using}",
                list(&columns)
            ));
        }
        statements.push(self.by_key(shape.versions).to_string());
        if let Some(update) = &self.early_copies {
            statements.extend(iter::repeat_n(update.text.clone(), shape.expiry_groups));
        }
        statements
    }

    /// Returns the user's statement for one row, with a condition that accepts so many versions.
    fn by_key(&self, versions: usize) -> Statement {
        let key = self.table.key(Role::Clustering);
        let relations = key.iter().map(|column| among(column, 1)).collect();
        let condition = Some(if versions == 0 {
            Condition::Exists
        } else {
            Condition::All(self.tested.iter().map(|column| among(column, versions)).collect())
        });
        // The request has the level, because a statement in a batch cannot.
        let mut using = self.action.using().clone();
        using.attributes.retain(|attribute| !matches!(attribute, Attribute::Consistency(..)));
        using.attributes.extend(self.action.keeps_expiry().then(|| Attribute::Expiry(marker())));
        match self.action {
            Action::Delete(delete) => {
                Statement::Delete(Delete { using, relations, condition, ..delete.clone() })
            }
            Action::Update(update, copies) => {
                let mut update = Update { using, relations, condition, ..update.clone() };
                update.assignments.extend(copies.iter().map(|(column, _)| Assignment {
                    target: Target::Column(Name::new(&column.name)),
                    change: Change::Set(marker()),
                }));
                Statement::Update(update)
            }
        }
    }
}

/// Evaluates the elements that a statement removes from the lists among these columns.
fn list_removals(action: &Action, columns: &[Column]) -> Result<Vec<(usize, Vec<u8>)>, BulkError> {
    let mut removals = Vec::new();
    for Assignment { target, change } in action.assignments() {
        let name = target.column();
        if let Change::Subtract(elements) = change
            && let Some(place) = columns.iter().position(|column| column.name == name.text)
            && let kind @ CqlType::List(_) = &columns[place].kind
        {
            let elements = elements.constant(kind).or_else(|error| {
                refuse(format!("cannot remove {elements} from {name} and set an expiry: {error}"))
            })?;
            let encoded = elements.map(|elements| elements.encode(kind)).transpose();
            let encoded = encoded.or_else(|error| refuse(error.to_string()))?;
            removals.extend(encoded.map(|elements| (place, elements)));
        }
    }
    Ok(removals)
}

fn is_expiry(attribute: &Attribute) -> bool {
    matches!(attribute, Attribute::Ttl(_) | Attribute::Expiry(_))
}

fn marker() -> Term {
    TermKind::Marker(Marker { name: None, index: 0 }).into()
}

/// Returns the statement by which a batch applies only if a row exists. Its markers are the key.
pub(super) fn existence_check(table: &Table) -> String {
    format!("CHECK {} WHERE {} IF EXISTS", table.path(), table.key_relations(Scope::Rows))
}

pub(super) fn bytes_of(values: &[Option<Bytes>]) -> usize {
    values.iter().flatten().map(Bytes::len).sum()
}

/// Returns `column = ?`, or `column IN (?, …)` for several values.
pub(super) fn among(column: &Column, values: usize) -> Relation {
    let test = match values {
        1 => Test::Compare(Comparison::Equal, marker()),
        _ => Test::In(InList::Terms(vec![marker(); values])),
    };
    Relation { subject: Subject::Column(Name::new(&column.name)), test, at: At::default() }
}
