//! Turns the difference of two serialized values into the assignments of an UPDATE. This module is
//! pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use types::{CqlType, ValueError, collection, tuple};

use crate::ConflictMode;
use crate::resolve::is_in;
use crate::table::cells::Cells;
use crate::table::statements::quote;

/// The elements of a set, or the keys and values of a map.
pub(super) type Entries = BTreeMap<Bytes, Option<Bytes>>;

/// A column that a Rust type maps.
#[derive(Debug, Clone)]
pub(super) struct MappedColumn {
    pub(super) name: String,
    /// The index among the mapped columns.
    pub(super) index: usize,
    pub(super) kind: CqlType,
    pub(super) place_in_key: Option<usize>,
    pub(super) is_static: bool,
    pub(super) is_counter: bool,
    /// If the field is a `CausalSet`, the type of the map as which it is serialized.
    pub(super) counts: Option<CqlType>,
}

/// One assignment to a column.
#[derive(Debug, Clone)]
pub(super) enum Term {
    Assign(Option<Bytes>),
    Add(Entries),
    Remove(Vec<Bytes>),
    Append(Vec<Bytes>),
    Field { name: String, value: Option<Bytes> },
}

/// What an application's function has done to a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Nothing. The column is written because siblings differ in it.
    None,
    /// It has only added to a set or appended to a list, which is right whatever the row held.
    Adds,
    /// It has only removed elements or fields.
    Removes,
    /// Some elements or fields of the old value remain.
    Modifies,
    Replaces,
}

/// What a change writes to one column.
#[derive(Debug, Clone)]
pub(super) struct ColumnEdit {
    pub(super) column: MappedColumn,
    pub(super) terms: Vec<Term>,
    /// The whole value after the terms.
    pub(super) value: Option<Bytes>,
    pub(super) effect: Effect,
    /// Whether siblings differ in the column.
    pub(super) is_disputed: bool,
}

/// The assignments of one change.
#[derive(Debug, Default)]
pub(super) struct Edit(Vec<ColumnEdit>);

impl MappedColumn {
    /// Whether the column is a set or a map that is not frozen.
    pub(super) fn has_keys(&self) -> bool {
        matches!(self.kind, CqlType::Set(_) | CqlType::Map(..))
    }

    /// Returns the assignments that lead from one value to a different one.
    pub(super) fn terms(
        &self,
        mode: ConflictMode,
        before: Option<&Bytes>,
        after: Option<&Bytes>,
    ) -> Result<Vec<Term>, ValueError> {
        let whole = vec![Term::Assign(after.cloned())];
        Ok(match &self.kind {
            CqlType::Set(_) | CqlType::Map(..) => {
                let terms = self.entry_terms(mode, before, after)?;
                // A siblings table takes one operation on a set per statement.
                let takes_one =
                    mode == ConflictMode::Siblings && matches!(self.kind, CqlType::Set(_));
                if takes_one && terms.len() > 1 { whole } else { terms }
            }
            CqlType::List(_) => {
                let before = elements(&self.kind, before)?;
                match elements(&self.kind, after)?.strip_prefix(before.as_slice()) {
                    Some([]) => Vec::new(),
                    Some(appended) => vec![Term::Append(appended.to_vec())],
                    None => whole,
                }
            }
            CqlType::User(user) if after.is_some() => {
                let before = fields(&self.kind, before)?;
                let after = fields(&self.kind, after)?;
                let mut terms = Vec::new();
                for (index, name) in user.names.iter().enumerate() {
                    let value = after.get(&index);
                    if value != before.get(&index) {
                        terms.push(Term::Field { name: name.clone(), value: value.cloned() });
                    }
                }
                terms
            }
            _ => whole,
        })
    }

    /// Returns the result of the terms. `stored` may have fields that `after` lacks.
    pub(super) fn value_after(
        &self,
        stored: Option<&Bytes>,
        terms: &[Term],
        after: Option<&Bytes>,
    ) -> Result<Option<Bytes>, ValueError> {
        if let [Term::Assign(value)] = terms {
            return Ok(value.clone());
        }
        let CqlType::User(user) = &self.kind else { return Ok(after.cloned()) };
        let mut changes = BTreeMap::new();
        for term in terms {
            if let Term::Field { name, value } = term {
                let place = (0..).zip(&user.names).find(|(_, known)| *known == name);
                changes.extend(place.map(|(place, _)| (place, value.clone())));
            }
        }
        let stored = stored.map(|stored| &stored[..]);
        Ok(tuple::with_fields(&self.kind, stored, &changes)?.map(Bytes::from))
    }

    pub(super) fn effect(
        &self,
        before: Option<&Bytes>,
        after: Option<&Bytes>,
    ) -> Result<Effect, ValueError> {
        if before == after {
            return Ok(Effect::None);
        }
        let (only_adds, only_removes, keeps_parts) = match &self.kind {
            CqlType::Set(_) | CqlType::Map(..) => {
                let kind = self.counts.as_ref().unwrap_or(&self.kind);
                let mut before = entries(kind, before)?;
                let mut after = entries(kind, after)?;
                let keeps_parts = before.iter().any(|(key, value)| after.get(key) == Some(value));
                if self.counts.is_some() {
                    before.retain(|_, count| is_in(count_of(count.as_ref())));
                    after.retain(|_, count| is_in(count_of(count.as_ref())));
                }
                let is_set = self.counts.is_some() || matches!(self.kind, CqlType::Set(_));
                let keeps_all = before.keys().all(|key| after.contains_key(key));
                (is_set && keeps_all && !after.is_empty(), is_subset(&after, &before), keeps_parts)
            }
            CqlType::List(_) => {
                let before = elements(&self.kind, before)?;
                let after = elements(&self.kind, after)?;
                let old: BTreeSet<_> = before.iter().collect();
                let keeps_parts = after.iter().any(|element| old.contains(element));
                let mut rest = before.iter();
                let only_removes = after.iter().all(|element| rest.any(|next| next == element));
                (after.starts_with(&before), only_removes, keeps_parts)
            }
            CqlType::User(_) => {
                let before = fields(&self.kind, before)?;
                let after = fields(&self.kind, after)?;
                let keeps_parts =
                    before.iter().any(|(place, value)| after.get(place) == Some(value));
                (false, is_subset(&after, &before), keeps_parts)
            }
            _ => (false, false, false),
        };
        Ok(match (only_adds, only_removes, keeps_parts) {
            (true, ..) => Effect::Adds,
            (false, true, _) => Effect::Removes,
            (false, false, true) => Effect::Modifies,
            (false, false, false) => Effect::Replaces,
        })
    }

    /// Makes the counts of a newly assigned `CausalSet` continue the earlier ones. Lower or missing
    /// counts would lose to those of any sibling.
    pub(super) fn continue_counts(
        &self,
        before: Option<&Bytes>,
        after: &mut Option<Bytes>,
    ) -> Result<(), ValueError> {
        let Some(kind) = self.counts.as_ref().filter(|_| before != after.as_ref()) else {
            return Ok(());
        };
        let mut counts = entries(kind, after.as_ref())?;
        for (element, old) in entries(kind, before)? {
            let old = count_of(old.as_ref());
            let count = counts.entry(element).or_default();
            let new = count_of(count.as_ref());
            let least = old.saturating_add(i32::from(is_in(old) != is_in(new)));
            *count = Some(Bytes::copy_from_slice(&new.max(least).to_be_bytes()));
        }
        let counts = serialize_entries(&counts);
        *after = Some(collection::normalise(kind, &counts)?.into_owned().into());
        Ok(())
    }

    fn entry_terms(
        &self,
        mode: ConflictMode,
        before: Option<&Bytes>,
        after: Option<&Bytes>,
    ) -> Result<Vec<Term>, ValueError> {
        let kind = self.counts.as_ref().unwrap_or(&self.kind);
        let is_set = matches!(self.kind, CqlType::Set(_));
        let mut before = entries(kind, before)?;
        let mut after = entries(kind, after)?;
        // An even count could hide a concurrent addition, so a removal deletes the key.
        if self.counts.is_some() && (is_set || mode == ConflictMode::Merge) {
            for counts in [&mut before, &mut after] {
                counts.retain(|_, count| is_in(count_of(count.as_ref())));
            }
        }
        let gone: Vec<_> = before.keys().filter(|key| !after.contains_key(*key)).cloned().collect();
        let added = after.into_iter().filter(|(key, value)| before.get(key) != Some(value));
        let added: Entries = added.map(|(key, value)| (key, value.filter(|_| !is_set))).collect();
        let remove = (!gone.is_empty()).then_some(Term::Remove(gone));
        Ok(remove.into_iter().chain((!added.is_empty()).then_some(Term::Add(added))).collect())
    }

    /// Returns the values in the result of `conflicts()`. That has only the hidden entries of a map
    /// and the hidden fields of a user-defined type, so the others are taken from `shown`.
    pub(super) fn hidden_values(
        &self,
        shown: Option<&Bytes>,
        conflicts: Option<&Bytes>,
    ) -> Result<Cells, ValueError> {
        let shown = shown.map(|shown| &shown[..]);
        let mut values = Vec::new();
        for hidden in elements(&CqlType::List(Box::new(self.kind.clone())), conflicts)? {
            values.push(match &self.kind {
                CqlType::Map(key, of) => {
                    collection::merged((key, of), shown, Some(&hidden))?.map(Bytes::from)
                }
                CqlType::User(_) => {
                    let fields = fields(&self.kind, Some(&hidden))?.into_iter();
                    let fields =
                        fields.filter_map(|(at, field)| Some((at.try_into().ok()?, Some(field))));
                    tuple::with_fields(&self.kind, shown, &fields.collect())?.map(Bytes::from)
                }
                _ => Some(hidden),
            });
        }
        Ok(values)
    }
}

impl Term {
    /// Returns the assignment of a SET clause, and its bind value.
    pub(super) fn assignment(&self, column: &str) -> (String, Option<Bytes>) {
        let target = quote(column);
        match self {
            Self::Assign(value) => (format!("{target} = ?"), value.clone()),
            Self::Field { name, value } => (format!("{target}.{} = ?", quote(name)), value.clone()),
            Self::Add(added) => (format!("{target} += ?"), Some(serialize_entries(added))),
            Self::Append(new) => (format!("{target} += ?"), Some(serialize(new.len(), new))),
            Self::Remove(old) => (format!("{target} -= ?"), Some(serialize(old.len(), old))),
        }
    }
}

impl ColumnEdit {
    /// Whether the column is assigned as a whole.
    pub(super) fn assigns(&self) -> bool {
        matches!(self.terms[..], [Term::Assign(_)])
    }

    /// Whether elements or fields of the old value may remain.
    pub(super) fn keeps_parts(&self) -> bool {
        let omits_fields = match &self.column.kind {
            CqlType::User(user) => !self.assigns() && self.terms.len() < user.names.len(),
            _ => false,
        };
        self.value.is_some() && (self.effect != Effect::Replaces || omits_fields)
    }

    /// Returns the value as the column stores it. A set lacks the counts of a `CausalSet`.
    pub(super) fn stored_value(&self) -> Result<Option<Bytes>, ValueError> {
        let MappedColumn { kind: CqlType::Set(_), counts: Some(counts), .. } = &self.column else {
            return Ok(self.value.clone());
        };
        let mut elements = entries(counts, self.value.as_ref())?;
        elements.retain(|_, count| is_in(count_of(count.as_ref())));
        Ok((!elements.is_empty()).then(|| serialize(elements.len(), elements.keys())))
    }

    pub(super) fn named_terms(&self) -> impl Iterator<Item = (&str, &Term)> {
        self.terms.iter().map(|term| (self.column.name.as_str(), term))
    }

    /// Adapts the terms to a column that another client has changed from `before` to `current`.
    /// A value, entry or field that both have assigned is taken from `merged`.
    pub(super) fn rebase(
        &mut self,
        before: Option<&Bytes>,
        current: Option<&Bytes>,
        merged: Option<&Bytes>,
    ) -> Result<(), ValueError> {
        let MappedColumn { kind, counts, .. } = &self.column;
        for term in &mut self.terms {
            match (term, kind) {
                (Term::Assign(value), _) if current.is_some() => {
                    *value = merged.cloned();
                    // As after a plain write, the other client's appended elements stay.
                    if matches!(kind, CqlType::List(_)) && *value == self.value {
                        let before = elements(kind, before)?;
                        let current = elements(kind, current)?;
                        let mut list = elements(kind, value.as_ref())?;
                        list.extend_from_slice(current.strip_prefix(&before[..]).unwrap_or(&[]));
                        *value = Some(serialize(list.len(), &list));
                    }
                }
                (Term::Add(added), CqlType::Map(..)) if counts.is_none() => {
                    let before = entries(kind, before)?;
                    let current = entries(kind, current)?;
                    for (key, value) in entries(kind, merged)? {
                        if is_assigned(&before, &current, &key) && added.contains_key(&key) {
                            added.insert(key, value);
                        }
                    }
                }
                (Term::Field { name, value }, CqlType::User(user)) => {
                    let place = user.names.iter().position(|known| known == name);
                    let place = place.expect("the term was made for this type");
                    if is_assigned(&fields(kind, before)?, &fields(kind, current)?, &place) {
                        *value = fields(kind, merged)?.remove(&place);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether the terms write values, and remove none.
    fn only_adds(&self) -> bool {
        let has_parts = matches!(self.column.kind, CqlType::List(_) | CqlType::User(_));
        self.terms.iter().all(|term| match term {
            Term::Assign(_) if has_parts => false,
            Term::Assign(value) | Term::Field { value, .. } => value.is_some(),
            Term::Add(_) | Term::Append(_) => true,
            Term::Remove(_) => false,
        })
    }
}

impl Edit {
    pub(super) fn push(&mut self, edit: ColumnEdit) {
        if !edit.terms.is_empty() {
            self.0.push(edit);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the edits of the static columns, or of the regular ones.
    pub(super) fn of_part(&self, is_static: bool) -> impl Iterator<Item = &ColumnEdit> {
        self.0.iter().filter(move |edit| edit.column.is_static == is_static)
    }

    /// Whether the edit assigns static columns, and no others.
    pub(super) fn is_static(&self) -> bool {
        !self.is_empty() && self.0.iter().all(|edit| edit.column.is_static)
    }

    pub(super) fn appends(&self) -> bool {
        self.0.iter().flat_map(|edit| &edit.terms).any(|term| matches!(term, Term::Append(_)))
    }

    /// Whether the edit writes values, and removes none.
    pub(super) fn only_adds(&self) -> bool {
        !self.is_empty() && self.0.iter().all(ColumnEdit::only_adds)
    }

    /// Whether the function has added to sets or lists, and has done nothing else.
    pub(super) fn is_addition(&self) -> bool {
        let mut effects =
            self.0.iter().map(|edit| edit.effect).filter(|effect| *effect != Effect::None);
        effects.next() == Some(Effect::Adds) && effects.all(|effect| effect == Effect::Adds)
    }
}

/// Splits a collection. The keys and values of a map alternate.
fn elements(kind: &CqlType, value: Option<&Bytes>) -> Result<Vec<Bytes>, ValueError> {
    let Some(value) = value else { return Ok(Vec::new()) };
    collection::elements(kind, value)?.map(|element| Ok(value.slice_ref(element?))).collect()
}

fn entries(kind: &CqlType, value: Option<&Bytes>) -> Result<Entries, ValueError> {
    Ok(ordered_entries(kind, value)?.into_iter().collect())
}

/// Returns the entries of a set or a map in their stored order.
pub(super) fn ordered_entries(
    kind: &CqlType,
    value: Option<&Bytes>,
) -> Result<Vec<(Bytes, Option<Bytes>)>, ValueError> {
    let width = if matches!(kind, CqlType::Map(..)) { 2 } else { 1 };
    let parts = elements(kind, value)?;
    Ok(parts.chunks(width).map(|entry| (entry[0].clone(), entry.get(1).cloned())).collect())
}

/// Returns the fields that are not null, by their index.
pub(super) fn fields(
    kind: &CqlType,
    value: Option<&Bytes>,
) -> Result<BTreeMap<usize, Bytes>, ValueError> {
    let mut found = BTreeMap::new();
    let Some(value) = value else { return Ok(found) };
    for (index, field) in tuple::fields(kind, value).enumerate() {
        found.extend(field?.1.map(|field| (index, value.slice_ref(field))));
    }
    Ok(found)
}

/// Whether an entry or a field has got another value that is not null.
fn is_assigned<K: Ord, V: Eq>(before: &BTreeMap<K, V>, current: &BTreeMap<K, V>, key: &K) -> bool {
    current.get(key).is_some_and(|value| before.get(key) != Some(value))
}

fn is_subset<K: Ord, V: Eq>(some: &BTreeMap<K, V>, all: &BTreeMap<K, V>) -> bool {
    some.iter().all(|(key, value)| all.get(key) == Some(value))
}

fn count_of(value: Option<&Bytes>) -> i32 {
    value.and_then(|value| value.first_chunk::<4>().copied()).map_or(0, i32::from_be_bytes)
}

fn serialize_entries(entries: &Entries) -> Bytes {
    let parts = entries.iter().flat_map(|(key, value)| [Some(key), value.as_ref()]);
    serialize(entries.len(), parts.flatten())
}

fn serialize<'a>(count: usize, parts: impl IntoIterator<Item = &'a Bytes>) -> Bytes {
    let length = |len: usize| i32::try_from(len).expect("it was serialized before").to_be_bytes();
    let mut bytes = length(count).to_vec();
    for part in parts {
        bytes.extend(length(part.len()));
        bytes.extend_from_slice(part);
    }
    bytes.into()
}
