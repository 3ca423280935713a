//! The prepared writes of a layout. Each names all columns that it can write, and an edit leaves
//! the others unset.

use bytes::Bytes;
use driver::{BindError, Prepared, Request};
use shell::common::table::{Scope, list, quoted};
use types::CqlType;

use super::edits::{Edit, Verb};
use super::error::ImportError;
use super::layout::{Field, Layout};
use super::reader::Endpoint;
use super::row::Expiry;

/// One statement for each verb that the table can need.
pub(super) struct Statements(Vec<Statement>);

struct Statement {
    verb: Verb,
    prepared: Prepared,
    /// The index of the first marker of each field, of the key, and of the USING clause.
    fields_at: Vec<usize>,
    key_at: usize,
    using_at: usize,
    attributes: &'static [Attribute],
}

/// An attribute of the USING clause.
#[derive(Debug, Clone, Copy)]
enum Attribute {
    Ttl,
    Timestamp,
    Context,
}

impl Statements {
    pub(super) async fn prepare(
        target: Endpoint<'_>,
        layout: &Layout,
    ) -> Result<Self, ImportError> {
        let mut statements = Vec::new();
        let verbs =
            [Verb::Insert, Verb::Set, Verb::Add, Verb::Remove, Verb::Increment, Verb::Delete];
        let counters = (0..layout.fields.len()).filter(|at| layout.fields[*at].is_counter);
        for verb in verbs.into_iter().chain(counters.map(Verb::Reset)) {
            statements.extend(Statement::prepare(target, layout, verb).await?);
        }
        Ok(Self(statements))
    }

    /// Binds an edit of the row with this key. Its TTL is the time that remains at `now_us`.
    pub(super) fn bind(
        &self,
        edit: Edit,
        key: &[Bytes],
        context: Option<&Bytes>,
        now_us: i64,
    ) -> Result<Request, BindError> {
        let Edit { verb, stamp, values } = edit;
        let verb = if verb == Verb::Derive { Verb::Set } else { verb };
        let statement = self.0.iter().find(|it| it.verb == verb);
        let Statement { prepared, fields_at, key_at, using_at, attributes, .. } =
            statement.expect("an edit writes only columns that its verb can write");
        let number = |bytes: &[u8]| Some(Bytes::copy_from_slice(bytes));
        let using = (*using_at..).zip(*attributes).filter_map(|(at, attribute)| match attribute {
            Attribute::Ttl => Some((at, number(&ttl(stamp.expiry, now_us)?.to_be_bytes()))),
            Attribute::Timestamp => Some((at, number(&stamp.time_us.to_be_bytes()))),
            Attribute::Context => Some((at, context.cloned())),
        });
        let key = (*key_at..).zip(key.iter().cloned().map(Some));
        let values = values.into_iter().map(|((field, part), it)| (fields_at[field] + part, it));
        prepared.bind_sparse(values.chain(key).chain(using))
    }
}

impl Statement {
    /// Returns `None` if the table needs no statement with this verb.
    async fn prepare(
        target: Endpoint<'_>,
        layout: &Layout,
        verb: Verb,
    ) -> Result<Option<Self>, ImportError> {
        let attributes: &[_] = match verb {
            Verb::Delete if layout.is_lww() => &[Attribute::Timestamp],
            Verb::Delete if layout.target.keeps_siblings() => &[Attribute::Context],
            Verb::Increment | Verb::Reset(_) | Verb::Delete => &[],
            _ if layout.is_lww() => &[Attribute::Ttl, Attribute::Timestamp],
            _ if layout.target.keeps_siblings() => &[Attribute::Ttl, Attribute::Context],
            _ => &[Attribute::Ttl],
        };
        let first_at = if verb == Verb::Insert { 0 } else { attributes.len() };
        let (mut clauses, mut fields_at) = (Vec::new(), Vec::new());
        for field in &layout.fields {
            fields_at.push(first_at + clauses.len());
            clauses.extend(field_clauses(verb, field));
        }
        if verb == Verb::Insert && layout.target.keeps_siblings() {
            // Here an INSERT erases the columns that it omits, and keeps those that are unset.
            clauses.extend(layout.extra_columns().map(|column| quoted(&column.name)));
        }
        let key_at = first_at + clauses.len();
        let key = layout.key();
        let using = attributes.iter().map(|it| format!("{it:?} ?")).collect::<Vec<_>>();
        let using = if using.is_empty() { "" } else { &format!("USING {}", using.join(" AND ")) };
        let (table, row) = (layout.target.path(), layout.target.key_relations(layout.scope));
        let delete = |fields: &[Field]| {
            let names: Vec<_> = fields.iter().map(|field| quoted(&field.name)).collect();
            format!("DELETE {} FROM {table} {using} WHERE {row}", names.join(", "))
        };
        let text = match verb {
            Verb::Insert if layout.has_inserts() => {
                let markers = vec!["?"; key_at + key.len()].join(", ");
                let columns = [clauses, vec![list(key)]].concat().join(", ");
                format!("INSERT INTO {table} ({columns}) VALUES ({markers}) {using}")
            }
            Verb::Reset(index) => delete(&layout.fields[index..=index]),
            Verb::Delete if layout.scope == Scope::Statics => delete(&layout.fields),
            Verb::Delete => delete(&[]),
            _ if clauses.is_empty() => return Ok(None),
            _ => format!("UPDATE {table} {using} SET {} WHERE {row}", clauses.join(", ")),
        };
        let using_at = if verb == Verb::Insert { key_at + key.len() } else { 0 };
        let prepared = target.prepare(&text).await?;
        Ok(Some(Self { verb, prepared, fields_at, key_at, using_at, attributes }))
    }
}

/// Returns the text for each marker that a field has in a statement.
fn field_clauses(verb: Verb, field: &Field) -> Vec<String> {
    let name = quoted(&field.name);
    if field.is_counter != (verb == Verb::Increment) {
        return Vec::new();
    }
    match (verb, &field.kind) {
        (Verb::Insert, _) => vec![name],
        (Verb::Set, _) => vec![format!("{name} = ?")],
        (Verb::Increment, _) | (Verb::Add, CqlType::Set(_) | CqlType::Map(..)) => {
            vec![format!("{name} = {name} + ?")]
        }
        (Verb::Add, CqlType::List(_)) => vec![format!("{name} = ? + {name}")],
        (Verb::Add, CqlType::User(user)) => {
            user.names.iter().map(|part| format!("{name}.{} = ?", quoted(part))).collect()
        }
        (Verb::Remove, CqlType::Set(_) | CqlType::Map(..)) => vec![format!("{name} = {name} - ?")],
        _ => Vec::new(),
    }
}

/// Returns the TTL in seconds, or `None` for the table's default. 0 would mean "never", so a cell
/// that has expired since it was read lives for one more second.
fn ttl(expiry: Expiry, now_us: i64) -> Option<i32> {
    match expiry {
        Expiry::AtUs(at_us) => {
            let seconds = at_us.saturating_sub(now_us).saturating_add(500_000) / 1_000_000;
            Some(i32::try_from(seconds.max(1)).unwrap_or(i32::MAX))
        }
        Expiry::TableDefault => None,
        Expiry::Never => Some(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_counts_from_the_write_and_never_becomes_infinite() {
        assert_eq!(ttl(Expiry::AtUs(100_000_000), 40_200_000), Some(60));
        assert_eq!(ttl(Expiry::AtUs(100_000_000), 100_000_000), Some(1));
        assert_eq!(ttl(Expiry::AtUs(100_000_000), 900_000_000), Some(1));
    }
}
