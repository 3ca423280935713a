//! The shape of a statement: what remains without its literals, as in `pg_stat_statements`.
//!
//! Statements that differ only in values, markers, spacing, comments or the case of keywords have
//! the same shape. A batch has the distinct shapes of its statements, in any number and order.
//!
//! Invariant: a shape has no value and no password. Statements about the schema and about roles are
//! therefore reduced to their kind.

mod strip;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter, Write as _};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crate::{BatchKind, BatchStatement, Statement};

/// The text of a shape is cut after this many bytes.
const TEXT_BYTES_MAX: usize = 1_000;

/// A batch keeps this many distinct shapes, which is more than its text can show.
const MEMBERS_MAX: usize = 64;

/// A statement without its literals. Its text is printed only on demand, because that costs more
/// than the rest.
#[derive(Debug)]
pub struct Shape {
    id: u64,
    is_write: bool,
    body: Body,
}

/// Collects the shapes of a batch's statements.
#[derive(Debug, Default)]
pub struct BatchShape(BTreeMap<u64, Arc<Shape>>);

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "the large variant is the common one")]
enum Body {
    Text(Cow<'static, str>),
    Syntax(Statement),
    Batch(BatchKind, BatchShape),
}

impl Shape {
    /// Returns the shape of a statement. A table without a keyspace gets `keyspace`.
    pub fn of(mut statement: Statement, keyspace: Option<&str>) -> Self {
        let id = match &mut statement {
            Statement::Select(it) => id_of((0_u8, strip::select(it, keyspace))),
            Statement::Insert(it) => id_of((1_u8, strip::insert(it, keyspace))),
            Statement::Update(it) => id_of((2_u8, strip::update(it, keyspace))),
            Statement::Delete(it) => id_of((3_u8, strip::delete(it, keyspace))),
            Statement::Check(it) => id_of((4_u8, strip::check(it, keyspace))),
            Statement::Batch(batch) => {
                let mut members = BatchShape::default();
                for member in batch.statements.drain(..) {
                    let member = match member {
                        BatchStatement::Insert(it) => Statement::Insert(it),
                        BatchStatement::Update(it) => Statement::Update(it),
                        BatchStatement::Delete(it) => Statement::Delete(it),
                        BatchStatement::Check(it) => Statement::Check(it),
                    };
                    members.add(&Arc::new(Self::of(member, keyspace)));
                }
                return members.finish(batch.kind);
            }
            Statement::CreateKeyspace(_) => return Self::named("CREATE KEYSPACE"),
            Statement::AlterKeyspace(_) => return Self::named("ALTER KEYSPACE"),
            Statement::DropKeyspace(_) => return Self::named("DROP KEYSPACE"),
            Statement::CreateTable(_) => return Self::named("CREATE TABLE"),
            Statement::AlterTable(_) => return Self::named("ALTER TABLE"),
            Statement::DropTable(_) => return Self::named("DROP TABLE"),
            Statement::CreateType(_) => return Self::named("CREATE TYPE"),
            Statement::AlterType(_) => return Self::named("ALTER TYPE"),
            Statement::DropType(_) => return Self::named("DROP TYPE"),
            Statement::CreateIndex(_) => return Self::named("CREATE INDEX"),
            Statement::DropIndex(_) => return Self::named("DROP INDEX"),
            Statement::CreateView(_) => return Self::named("CREATE MATERIALIZED VIEW"),
            Statement::AlterView(_) => return Self::named("ALTER MATERIALIZED VIEW"),
            Statement::DropView(_) => return Self::named("DROP MATERIALIZED VIEW"),
            Statement::Truncate(_) => return Self::named("TRUNCATE"),
            Statement::Use(_) => return Self::named("USE"),
            Statement::Describe(_) => return Self::named("DESCRIBE"),
            Statement::Role(it) => return Self::named(it.name()),
            Statement::Unsupported { what, .. } => return Self::named(what),
        };
        let is_write = !matches!(statement, Statement::Select(_));
        Self { id, is_write, body: Body::Syntax(statement) }
    }

    /// Returns the shape that stands for all statements of one kind.
    pub fn named(kind: &'static str) -> Self {
        Self { id: id_of(kind), is_write: false, body: Body::Text(kind.into()) }
    }

    /// Replaces the syntax tree by the text, which bounds the memory of the shape.
    #[must_use]
    pub fn printed(self) -> Self {
        Self { body: Body::Text(self.text().into()), ..self }
    }

    /// A hash of the shape. It may differ between releases.
    #[inline]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Whether the statement is an INSERT, an UPDATE, a DELETE, a CHECK or a batch.
    #[inline]
    pub fn is_write(&self) -> bool {
        self.is_write
    }

    /// Returns the shape as CQL. A text that was cut ends in the id, so that it stays unique.
    pub fn text(&self) -> String {
        if let Body::Text(text) = &self.body {
            return text.to_string();
        }
        let mut text = BoundedText::default();
        match write!(text, "{}", self.body) {
            Ok(()) => text.0,
            Err(_) => format!("{}… #{:08x}", text.0, self.id >> 32),
        }
    }
}

impl BatchShape {
    /// Adds a statement of the batch.
    pub fn add(&mut self, member: &Arc<Shape>) {
        self.0.entry(member.id).or_insert_with(|| Arc::clone(member));
        if self.0.len() > MEMBERS_MAX {
            self.0.pop_last();
        }
    }

    /// Returns the shape of the batch.
    pub fn finish(self, kind: BatchKind) -> Shape {
        let id = self.0.keys().fold(id_of(kind), |id, member| id_of((id, member)));
        Shape { id, is_write: true, body: Body::Batch(kind, self) }
    }
}

impl Display for Body {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Syntax(statement) => statement.fmt(f),
            Self::Batch(kind, BatchShape(members)) => {
                let mut texts: Vec<_> = members.values().map(|it| it.text()).collect();
                texts.sort_unstable();
                kind.fmt(f)?;
                texts.iter().try_for_each(|text| write!(f, " {text};"))?;
                f.write_str(" APPLY BATCH")
            }
        }
    }
}

fn id_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A text that refuses to grow beyond [`TEXT_BYTES_MAX`], which ends the printing.
#[derive(Default)]
struct BoundedText(String);

impl fmt::Write for BoundedText {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        let fitting = more.floor_char_boundary(TEXT_BYTES_MAX - self.0.len());
        self.0.push_str(&more[..fitting]);
        if fitting == more.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn shape(text: &str) -> Shape {
        Shape::of(crate::parse(text).unwrap(), Some("k"))
    }

    #[test]
    fn statements_that_differ_in_values_have_one_shape_and_others_do_not() {
        let cases: [(&str, &[&str]); 10] = [
            (
                "SELECT v FROM k.t WHERE a = ? LIMIT ?",
                &[
                    "select V from t where a='secret' limit 5 -- secret",
                    "SELECT v FROM k.t WHERE a = :name LIMIT ?;",
                    "SELECT v FROM t WHERE a = -1h30m LIMIT 1",
                    "SELECT v FROM t WHERE a = {x: [1, 2], y: now()} LIMIT 1",
                ],
            ),
            (
                "SELECT v FROM other.t WHERE a IN ?",
                &[
                    "SELECT v FROM other.t WHERE a IN (1)",
                    "SELECT v FROM other.t WHERE a IN (?, 2, 3)",
                    "SELECT v FROM other.t WHERE a IN :all",
                ],
            ),
            (
                "SELECT m[?], similarity_cosine(e, ?), [a, ?] FROM k.t ORDER BY e ANN OF ?",
                &["SELECT m['x'], similarity_cosine(e, [1, -2.5]), [a, 1] FROM t \
                     ORDER BY e ANN OF [1, 2, 3]"],
            ),
            (
                "INSERT INTO k.t (a, b, c) VALUES (?, (?, ?), f(?)) IF NOT EXISTS USING TTL ?",
                &["INSERT INTO t (a, b, c) VALUES (null, (1, true), f(0x00)) IF NOT EXISTS \
                   USING TTL 5"],
            ),
            (
                "UPDATE k.t USING EXPIRY ? SET expiry = ? WHERE a = ?",
                &["UPDATE t USING EXPIRY '2030-01-01' SET expiry = 1 WHERE a = 3"],
            ),
            (
                "UPDATE k.t USING CONTEXT ? SET m[?] = ?, s = s + ? WHERE a = ? IF m[?] != ?",
                &["UPDATE t USING CONTEXT 0x01 SET m[1] = 2, s = s + {1, 2} WHERE a = 3 \
                   IF m[4] != 5"],
            ),
            ("DELETE m[?] FROM k.t WHERE a = ?", &["DELETE m['x'] FROM t WHERE a = 1"]),
            (
                "BEGIN BATCH DELETE FROM k.t WHERE a = ?; INSERT INTO k.t JSON ?; APPLY BATCH",
                &[
                    "BEGIN BATCH INSERT INTO t JSON '{}'; DELETE FROM t WHERE a = 1; APPLY BATCH",
                    "BEGIN BATCH USING TIMESTAMP 1 DELETE FROM t WHERE a = 1; \
                     INSERT INTO t JSON ?; DELETE FROM t WHERE a = 2; APPLY BATCH",
                ],
            ),
            (
                "ALTER ROLE",
                &["ALTER ROLE a WITH PASSWORD = 'x'", "ALTER ROLE b WITH HASHED PASSWORD = 'y'"],
            ),
            ("CREATE TRIGGER", &["CREATE TRIGGER a ON t USING 'secret'"]),
        ];
        let mut ids = BTreeSet::new();
        for (expected, texts) in cases {
            for text in texts {
                assert_eq!(shape(text).text(), expected);
                assert_eq!(shape(text).printed().id(), shape(texts[0]).id(), "{text}");
            }
            assert!(ids.insert(shape(texts[0]).id()), "{expected}");
        }
    }

    #[test]
    fn a_long_text_is_cut_and_stays_unique() {
        let columns = vec!["\"é\""; 5_000].join(", ");
        let [one, other] = ["a", "b"].map(|it| shape(&format!("SELECT {columns} FROM {it}")));
        assert!(one.text().len() < TEXT_BYTES_MAX + 20, "{}", one.text());
        assert_ne!(one.text(), other.text());
        assert_eq!(one.text(), one.printed().text());
    }
}
