//! Extracts column values from the document of an INSERT JSON.
//!
//! Names follow CQL's rule: they are lowercased unless they contain their own double quotes. If a
//! name occurs twice, the later value wins. The document is parsed once per request.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use sql::Missing;
use types::CqlType;

use super::{Bound, BoundValues, Expression};
use crate::budget::Budget;
use crate::error::{JsonError, PlanError};
use crate::functions::{Json, column};

/// The document of an INSERT JSON.
#[derive(Debug)]
pub(crate) struct JsonRow {
    /// Distinguishes this document from those of other statements in a batch.
    pub(super) number: u16,
    pub(super) text: Expression,
    /// The names of the table's columns.
    pub(super) columns: BTreeSet<String>,
    pub(super) missing: Missing,
}

/// A parsed document: column names and their values.
pub(super) type ReadRow = BTreeMap<String, Json>;

impl JsonRow {
    /// Returns the document's value for a column.
    pub(super) fn column<'a>(
        &self,
        name: &str,
        kind: &CqlType,
        values: &BoundValues<'a>,
    ) -> Result<Bound<'a>, PlanError> {
        let here = || PlanError::unsupported("JSON in this position");
        let budget = values.calls().ok_or_else(here)?.budget();
        let row = self.read(values, budget)?;
        let Some(json) = row.get(name) else {
            return Ok(if self.missing == Missing::Unset { Bound::Unset } else { Bound::Null });
        };
        let refused = |source| PlanError::Json { name: name.to_owned(), source };
        let Some(value) = json.value(kind, budget).map_err(refused)? else {
            return Ok(Bound::Null);
        };
        let refused = |source| PlanError::Value { name: name.to_owned(), source };
        value.encode(kind).map(|value| Bound::Value(value.into())).map_err(refused)
    }

    fn read(&self, values: &BoundValues<'_>, budget: &Budget) -> Result<Rc<ReadRow>, PlanError> {
        if let Some(row) = values.rows.borrow().get(&self.number) {
            return Ok(Rc::clone(row));
        }
        let text = self.text.bind_value(values)?;
        let text = String::from_utf8_lossy(&text);
        let row = self.columns_of(&text, budget);
        let row = row.map_err(|source| PlanError::Json { name: "a row".to_owned(), source })?;
        let row = Rc::new(row);
        values.rows.borrow_mut().insert(self.number, Rc::clone(&row));
        Ok(row)
    }

    fn columns_of(&self, text: &str, budget: &Budget) -> Result<ReadRow, JsonError> {
        let pairs = match Json::parse(text, budget)? {
            Json::Object(pairs) => pairs,
            other => return Err(JsonError::NoObject { found: other.form() }),
        };
        let named = pairs.into_iter().map(|(name, json)| {
            let column = column(&name);
            if self.columns.contains(&column) {
                Ok((column, json))
            } else {
                Err(JsonError::UnknownColumn { column: name })
            }
        });
        named.collect()
    }
}
