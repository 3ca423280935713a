//! Column metadata: the names and types of result columns and bind markers.
//!
//! The planner encodes [`Columns`] once per statement, and [`crate::ReplyWriter`] copies it into
//! every response. Since protocol v5, a client sends the id of the result metadata that it has
//! cached. If that id is outdated, the new metadata is sent with the rows.

use std::sync::OnceLock;

use bytes::{BufMut, Bytes, BytesMut};
use types::CqlType;

use crate::notation::put_string;

/// One result column, or one bind marker of a prepared statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ColumnSpec<'a> {
    /// The keyspace name.
    pub keyspace: &'a str,
    /// The table name.
    pub table: &'a str,
    /// The column name. For a result, this is the name or alias used in the statement.
    pub name: &'a str,
    /// The column type.
    pub ty: &'a CqlType,
}

/// The encoded metadata of result columns or bind markers. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Columns {
    count: usize,
    is_of_one_table: bool,
    specs: Bytes,
    /// Computed on first use.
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
    /// Encodes `columns` in order. If all belong to one table, its name is encoded only once.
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

    /// Returns the number of columns.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether there are no columns.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the metadata id, a hash that is the same on every node and across restarts.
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

    /// Returns whether the table is named once for all columns (the `Global_tables_spec` flag).
    pub(crate) fn is_of_one_table(&self) -> bool {
        self.is_of_one_table
    }

    /// Returns the encoded global table spec, if any, followed by the column specs.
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
        CqlType::Counter => out.put_u16(0x05),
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
        // Clients accept v5's type codes in v4 too. A type without a code is sent as a custom type
        // with Cassandra's class name.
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
