//! Evaluates the predicates of ALLOW FILTERING on one result row.
//!
//! Values are compared by their order-preserving encoding, so 1.5 equals 1.50. Types without an
//! ordering support only equality. Null fails every predicate but IS NULL, as in SQL. Filters run
//! on the coordinator after rows are merged, because a single replica may hold stale values. If the
//! replicas agree, one of them may have run the filter before (`answer/pushdown`).
//!
//! If a predicate has an index, text is folded as in that index. If the index splits text into
//! tokens, a value passes if one of its tokens does.

use std::borrow::Cow;
use std::collections::BTreeSet;

use schema::{Analyzer, IndexId};
use serde::{Deserialize, Serialize};
use types::collection::elements;
use types::key::encode_comparable;
use types::{CqlType, ValueError};

use super::error::PlanError;
use super::like::LikePattern;
use super::project::{ResolvedSelector, ValueSource};

/// The bound predicates of one execution.
#[derive(Debug, Clone)]
pub(super) struct Filter {
    tests: Vec<RowTest>,
    needs_key: bool,
}

/// A predicate on one value of a row, or on several values compared as a tuple.
#[derive(Debug, Clone)]
pub(super) struct RowTest {
    pub(super) of: Vec<ResolvedSelector>,
    pub(super) passes: Predicate,
    /// Whether a value that is not null passes if it fails the predicate.
    pub(super) is_negated: bool,
    /// The index that can find the rows that pass.
    pub(super) index: Option<IndexId>,
    /// The text options of that index. The operands are already folded.
    pub(super) analyzer: Analyzer,
}

/// The condition of a predicate. All values are in their [comparable] form. Nodes send it to each
/// other, so variants may only be appended, and an older node then sends the whole page.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Predicate {
    /// Equal to one of these values.
    Among(BTreeSet<Vec<u8>>),
    /// Greater than the value, or equal to it if the flag is set.
    Above(Vec<u8>, bool),
    /// Less than the value, or equal to it if the flag is set.
    Below(Vec<u8>, bool),
    /// Text whose encoding starts with these bytes.
    Prefix(Vec<u8>),
    /// A collection with this element, or a map with this value.
    Element(Vec<u8>),
    /// A map with this key.
    Key(Vec<u8>),
    /// A map with this key and value.
    Entry(Vec<u8>, Vec<u8>),
    /// Text that matches a pattern, which is folded but not encoded.
    Like(LikePattern),
    /// Null.
    Null,
}

impl Filter {
    pub(super) fn new(tests: Vec<RowTest>) -> Self {
        let is_regular = |shown: &ResolvedSelector| matches!(shown.of, ValueSource::Regular(_));
        let needs_key = !tests.iter().flat_map(|test| &test.of).all(is_regular);
        Self { tests, needs_key }
    }

    /// The predicates, in statement order.
    pub(super) fn tests(&self) -> &[RowTest] {
        &self.tests
    }

    /// Whether any predicate reads primary key columns.
    pub(super) fn needs_key(&self) -> bool {
        self.needs_key
    }

    /// Whether a row passes all predicates. `value_of` supplies the row's values.
    pub(super) fn passes<'v>(
        &self,
        value_of: impl Fn(&ValueSource) -> Result<Option<Cow<'v, [u8]>>, PlanError>,
    ) -> Result<bool, PlanError> {
        for test in &self.tests {
            if !test.passes(&value_of)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl RowTest {
    /// Creates a test that compares text exactly.
    pub(super) fn without_index(of: ResolvedSelector, passes: Predicate) -> Self {
        Self { of: vec![of], passes, is_negated: false, index: None, analyzer: Analyzer::default() }
    }

    /// Whether the values that `value_of` supplies pass the predicate.
    pub(super) fn passes<'v>(
        &self,
        value_of: &impl Fn(&ValueSource) -> Result<Option<Cow<'v, [u8]>>, PlanError>,
    ) -> Result<bool, PlanError> {
        if let [shown] = &self.of[..] {
            let Some(value) = value_of(&shown.of)? else {
                return Ok(matches!(self.passes, Predicate::Null) && !self.is_negated);
            };
            let passes = match &self.passes {
                Predicate::Null => false,
                Predicate::Like(pattern) => {
                    let mut tokens = self.analyzer.tokens(&value);
                    tokens.any(|token| pattern.matches(&String::from_utf8_lossy(&token)))
                }
                Predicate::Element(_) | Predicate::Key(_) | Predicate::Entry(..) => {
                    self.has(&shown.kind, &value)?
                }
                _ => self.accepts_token(&shown.kind, &value)?,
            };
            return Ok(passes != self.is_negated);
        }
        let mut joined = Vec::new();
        for shown in &self.of {
            let Some(value) = value_of(&shown.of)? else { return Ok(false) };
            comparable(&shown.kind, &value, &mut joined)?;
        }
        Ok(self.passes.accepts(&joined) != self.is_negated)
    }

    /// Whether a value, or one of its tokens, passes.
    fn accepts_token(&self, kind: &CqlType, value: &[u8]) -> Result<bool, PlanError> {
        let mut encoded = Vec::new();
        for token in self.analyzer.for_type(kind).tokens(value) {
            encoded.clear();
            comparable(kind, &token, &mut encoded)?;
            if self.passes.accepts(&encoded) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the collection contains the element, key or entry.
    fn has(&self, kind: &CqlType, collection: &[u8]) -> Result<bool, PlanError> {
        let is = |kind: &CqlType, value: &[u8], wanted: &[u8]| {
            let mut found = Vec::new();
            comparable(kind, &self.analyzer.for_type(kind).fold(value), &mut found)?;
            Ok::<_, PlanError>(found == wanted)
        };
        let mut each = elements(kind, collection).map_err(refused)?;
        while let Some(first) = each.next().transpose().map_err(refused)? {
            let found = match (kind.thawed(), &self.passes) {
                (CqlType::Map(of_key, of_value), predicate) => {
                    let value = each.next().transpose().map_err(refused)?.unwrap_or_default();
                    match predicate {
                        Predicate::Key(_) => self.accepts_token(of_key, first)?,
                        Predicate::Entry(key, wanted) => {
                            is(of_key, first, key)? && is(of_value, value, wanted)?
                        }
                        _ => self.accepts_token(of_value, value)?,
                    }
                }
                (CqlType::List(of) | CqlType::Set(of), Predicate::Element(_)) => {
                    self.accepts_token(of, first)?
                }
                _ => false,
            };
            if found {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Predicate {
    /// Whether an encoded value, element or map key passes.
    fn accepts(&self, encoded: &Vec<u8>) -> bool {
        match self {
            Self::Among(values) => values.contains(encoded),
            Self::Above(than, is_inclusive) => encoded > than || (*is_inclusive && encoded == than),
            Self::Below(than, is_inclusive) => encoded < than || (*is_inclusive && encoded == than),
            Self::Prefix(prefix) => encoded.starts_with(prefix),
            Self::Element(wanted) | Self::Key(wanted) => encoded == wanted,
            Self::Entry(..) | Self::Like(_) | Self::Null => false,
        }
    }
}

/// Appends the order-preserving encoding of a value.
pub(super) fn comparable(kind: &CqlType, value: &[u8], out: &mut Vec<u8>) -> Result<(), PlanError> {
    match encode_comparable(kind, value, out) {
        // Values of a type without an ordering are compared by their raw bytes.
        Err(ValueError::NoOrder { .. }) => out.extend_from_slice(value),
        Err(source) => return Err(refused(source)),
        Ok(()) => {}
    }
    Ok(())
}

fn refused(source: ValueError) -> PlanError {
    PlanError::Value { name: "a stored value".to_owned(), source }
}
