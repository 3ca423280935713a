//! Writes values that keep the expiries with which they were read.
//!
//! One statement gives all its values the same expiry. A row whose values expire at different times
//! is therefore a batch: its first statement writes null for those values, and an UPDATE for each
//! other expiry follows.

use std::iter;

use bytes::Bytes;
use types::{CqlType, collection, tuple};

use super::binding::Binding;
use crate::common::table::{Column, Role, Scope, Table, quoted};

/// When a row or a value disappears.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Expiry {
    /// In milliseconds since the Unix epoch.
    At(i64),
    Never,
}

/// When a value disappears.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ValueExpiry {
    /// When the value becomes null.
    pub(super) last: Expiry,
    /// The expiry of each element or field. It is empty if they all expire together.
    pub(super) parts: Vec<Expiry>,
}

/// When a row and each of its values disappear.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Expiries {
    pub(super) row: Expiry,
    pub(super) values: Vec<ValueExpiry>,
}

/// The UPDATE that writes the values with one expiry. Its other markers stay unset.
#[derive(Debug)]
pub(super) struct ExpiryUpdate {
    /// Its markers are the expiry, the attribute, the slots and the key.
    pub(super) text: String,
    /// The written columns, each with its index in [`Expiries::values`].
    columns: Vec<(usize, Column)>,
    /// Whether the table can store an expiry for each element or field.
    has_parts: bool,
    slots_len: usize,
    key_len: usize,
}

/// The values of one execution of an [`ExpiryUpdate`].
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ExpiryGroup {
    expiry: Expiry,
    slots: Vec<Option<Bytes>>,
}

impl Expiry {
    /// Decodes a result of `expiry()`.
    pub(super) fn of(cell: Option<&Bytes>) -> Self {
        let bytes = cell.and_then(|bytes| bytes.first_chunk().copied());
        bytes.map_or(Self::Never, |bytes| Self::At(i64::from_be_bytes(bytes)))
    }

    /// Encodes the operand of `USING EXPIRY`.
    pub(super) fn encode(self) -> Option<Bytes> {
        let Self::At(instant_ms) = self else { return None };
        Some(Bytes::copy_from_slice(&instant_ms.to_be_bytes()))
    }
}

impl ValueExpiry {
    /// The expiry of a value whose parts expire together.
    pub(super) fn whole(last: Expiry) -> Self {
        Self { last, parts: Vec::new() }
    }

    /// Makes the value end no later than `limit`.
    pub(super) fn limit(&mut self, limit: Expiry) {
        self.last = self.last.min(limit);
        for part in &mut self.parts {
            *part = self.last.min(*part);
        }
        if self.parts.iter().all(|part| *part == self.last) {
            self.parts.clear();
        }
    }

    /// Whether a column of a table can store this expiry.
    pub(super) fn fits(&self, table: &Table, column: &Column) -> bool {
        self.parts.is_empty() || has_cells(table, column)
    }
}

impl ExpiryUpdate {
    /// Builds the statement for these columns, or returns `None` if there are none. `attribute`
    /// follows the expiry in the USING clause.
    pub(super) fn new(
        table: &Table,
        columns: Vec<(usize, Column)>,
        attribute: Option<&str>,
    ) -> Option<Self> {
        let has_parts = !table.keeps_siblings();
        let mut slots = Vec::new();
        for (_, column) in &columns {
            let name = quoted(&column.name);
            match &column.kind {
                _ if !has_cells(table, column) => slots.push(format!("{name} = ?")),
                CqlType::User(user) => {
                    let fields = user.names.iter();
                    slots.extend(fields.map(|field| format!("{name}.{} = ?", quoted(field))));
                }
                _ => slots.push(format!("{name} = {name} + ?")),
            }
        }
        let is_static = columns.iter().all(|(_, column)| column.role == Role::Static);
        let scope = if is_static { Scope::Statics } else { Scope::Rows };
        let attribute = attribute.map(|name| format!(" AND {name} ?")).unwrap_or_default();
        let text = format!(
            "UPDATE {} USING EXPIRY ?{attribute} SET {} WHERE {}",
            table.path(),
            slots.join(", "),
            table.key_relations(scope)
        );
        let key_len = table.key(scope.key()).len();
        let slots_len = slots.len();
        (slots_len > 0).then_some(Self { text, columns, has_parts, slots_len, key_len })
    }

    /// Takes the values that do not expire at `first`, and groups them by expiry. The groups must
    /// be written in their order, which keeps that of lists.
    pub(super) fn split(
        &self,
        values: &mut [Option<Bytes>],
        expiries: &[ValueExpiry],
        first: Expiry,
    ) -> Vec<ExpiryGroup> {
        let mut groups: Vec<ExpiryGroup> = Vec::new();
        let mut first_slot = 0;
        for (place, Column { kind, .. }) in &self.columns {
            let expiry = &expiries[*place];
            let is_apart = expiry.last != first || !expiry.parts.is_empty();
            let value = values[*place].take_if(|_| is_apart);
            let each = expiry.parts.iter().copied().chain(iter::repeat(expiry.last));
            let mut put = |from: usize, slot: usize, expiry: Expiry, value: Bytes| {
                let found = groups[from..].iter().position(|group| group.expiry == expiry);
                let at = found.map_or(groups.len(), |found| from + found);
                if at == groups.len() {
                    groups.push(ExpiryGroup { expiry, slots: vec![None; self.slots_len] });
                }
                groups[at].slots[first_slot + slot] = Some(value);
                at + 1
            };
            match (value, kind) {
                (None, _) => {}
                (Some(value), CqlType::User(_)) if self.has_parts => {
                    let fields = tuple::fields(kind, &value).flatten().zip(each).enumerate();
                    for (slot, ((_, field), expiry)) in fields {
                        if let Some(field) = field {
                            put(0, slot, expiry, value.slice_ref(field));
                        }
                    }
                }
                (Some(value), _) if !expiry.parts.is_empty() => {
                    let mut from = 0;
                    for (expiry, run) in runs(kind, &value, each) {
                        let next = put(from, 0, expiry, run);
                        from = if matches!(kind, CqlType::List(_)) { next } else { 0 };
                    }
                }
                (Some(value), _) => _ = put(0, 0, expiry.last, value),
            }
            first_slot += match kind {
                CqlType::User(user) if self.has_parts => user.names.len(),
                _ => 1,
            };
        }
        groups
    }

    /// Binds the markers of one execution. `attribute` has the attribute's value, if there is one.
    pub(super) fn bind(
        &self,
        group: ExpiryGroup,
        attribute: &[Option<Bytes>],
        key: &[Option<Bytes>],
        binding: &mut Binding,
    ) {
        binding.push([group.expiry.encode()]);
        binding.push(attribute.iter().cloned());
        binding.push_present(group.slots);
        binding.push(key[..self.key_len].iter().cloned());
    }
}

/// Whether each element or field of a column has its own expiry.
pub(super) fn has_cells(table: &Table, column: &Column) -> bool {
    let has_parts = column.kind.is_unfrozen_collection() || matches!(column.kind, CqlType::User(_));
    has_parts && !table.keeps_siblings()
}

/// Divides a collection into collections whose elements expire together. Those of a list are
/// adjacent.
fn runs(
    kind: &CqlType,
    value: &[u8],
    expiries: impl Iterator<Item = Expiry>,
) -> Vec<(Expiry, Bytes)> {
    // A node has encoded the value, so it is valid.
    let items: Vec<&[u8]> =
        collection::elements(kind, value).into_iter().flatten().flatten().collect();
    let width = if matches!(kind, CqlType::Map(..)) { 2 } else { 1 };
    let mut elements: Vec<_> = expiries.zip(items.chunks(width)).collect();
    if !matches!(kind, CqlType::List(_)) {
        elements.sort_by_key(|(expiry, _)| *expiry);
    }
    let length = |len: usize| i32::try_from(len).expect("it is part of a value").to_be_bytes();
    let encode = |run: &[(Expiry, &[&[u8]])]| {
        let mut bytes = length(run.len()).to_vec();
        for item in run.iter().flat_map(|(_, items)| *items) {
            bytes.extend_from_slice(&length(item.len()));
            bytes.extend_from_slice(item);
        }
        (run[0].0, bytes.into())
    };
    elements.chunk_by(|one, next| one.0 == next.0).map(encode).collect()
}
