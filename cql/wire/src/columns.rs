//! What the columns of a result are called and hold.
//!
//! [`Columns`] is encoded once per statement and copied into every reply after that. From version 5
//! on a client names the columns that it knows by their id, and is told of others with the rows.
//! Callers: the planner makes it, [`crate::ReplyWriter`] sends it with prepared statements and rows.
//! Pure.

use std::sync::OnceLock;

use bytes::{BufMut, Bytes, BytesMut};
use types::CqlType;

use crate::notation::put_string;

/// One column of a result, or one marker of a prepared statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ColumnSpec<'a> {
    /// The keyspace of its table.
    pub keyspace: &'a str,
    /// Its table.
    pub table: &'a str,
    /// Its name; for a result, as the statement calls it.
    pub name: &'a str,
    /// What it holds.
    pub ty: &'a CqlType,
}

/// The columns of a result or the markers of a statement, encoded. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Columns {
    count: usize,
    is_of_one_table: bool,
    specs: Bytes,
    /// Known once somebody has asked for it.
    id: OnceLock<[u8; 16]>,
}

impl PartialEq for Columns {
    fn eq(&self, other: &Self) -> bool {
        let Self { count, is_of_one_table, specs, id: _ } = self;
        (count, is_of_one_table, specs) == (&other.count, &other.is_of_one_table, &other.specs)
    }
}

impl Eq for Columns {}

impl Columns {
    /// Encodes `columns`, in this order; a table that all of them share is named only once.
    pub fn new(columns: &[ColumnSpec<'_>]) -> Self {
        let Some(first) = columns.first() else {
            return Self::default();
        };
        let is_of_one_table = columns
            .iter()
            .all(|column| column.keyspace == first.keyspace && column.table == first.table);
        let mut specs = BytesMut::new();
        if is_of_one_table {
            put_table(&mut specs, first);
        }
        for column in columns {
            if !is_of_one_table {
                put_table(&mut specs, column);
            }
            put_string(&mut specs, column.name);
            put_type(&mut specs, column.ty);
        }
        let (count, specs) = (columns.len(), specs.freeze());
        Self { count, is_of_one_table, specs, id: OnceLock::new() }
    }

    /// How many columns there are.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// What tells them from all others: the same on every node, and after every restart.
    pub fn id(&self) -> &[u8; 16] {
        self.id.get_or_init(|| {
            let mut hasher = blake3::Hasher::new();
            hasher.update(&[u8::from(self.is_of_one_table)]);
            hasher.update(&self.specs);
            let mut id = [0; 16];
            hasher.finalize_xof().fill(&mut id);
            id
        })
    }

    /// Whether the table stands before the columns instead of in each of them.
    pub(crate) fn is_of_one_table(&self) -> bool {
        self.is_of_one_table
    }

    /// The table, if shared, and the columns as the protocol wants them.
    pub fn specs(&self) -> &[u8] {
        &self.specs
    }
}

fn put_table(out: &mut BytesMut, column: &ColumnSpec<'_>) {
    put_string(out, column.keyspace);
    put_string(out, column.table);
}

/// Appends an `[option]` that names a type (native protocol v4, §4.2.5.2).
fn put_type(out: &mut BytesMut, ty: &CqlType) {
    match ty {
        CqlType::List(of) => {
            out.put_u16(0x20);
            put_type(out, of);
        }
        CqlType::Map(key, value) => {
            out.put_u16(0x21);
            put_type(out, key);
            put_type(out, value);
        }
        CqlType::Set(of) => {
            out.put_u16(0x22);
            put_type(out, of);
        }
        CqlType::Frozen(inner) => put_type(out, inner),
        CqlType::User(user) => {
            out.put_u16(0x30);
            put_string(out, &user.keyspace);
            put_string(out, &user.name);
            put_count(out, user.kinds.len());
            for (name, of) in user.fields() {
                put_string(out, name);
                put_type(out, of);
            }
        }
        CqlType::Tuple(of) => {
            out.put_u16(0x31);
            put_count(out, of.len());
            for of in of {
                put_type(out, of);
            }
        }
        // Clients know all numbers of v5 in v4 too. What has none is named by Cassandra's class.
        ty => {
            let native = ty.native();
            out.put_u16(native.map_or(0x00, |native| native.code));
            if native.is_none() {
                put_string(out, &ty.class());
            }
        }
    }
}

fn put_count(out: &mut BytesMut, fields: usize) {
    out.put_u16(u16::try_from(fields).expect("a type has at most 1 024 fields"));
}
