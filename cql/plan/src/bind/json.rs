//! Extracts column values from the document of an INSERT JSON.
//!
//! Names follow CQL's rule: they are lowercased unless they contain their own double quotes. If a
//! name occurs twice, the later value wins. The document is parsed once per request.

use std::rc::Rc;

use sql::Missing;
use types::CqlType;

use super::{Bound, BoundValues, Expression};
use crate::error::{JsonError, PlanError};
use crate::functions::{Json, column};

/// The document of an INSERT JSON.
#[derive(Debug)]
pub(crate) struct JsonRow {
    /// Distinguishes this document from those of other statements in a batch.
    pub(super) number: u16,
    pub(super) text: Expression,
    /// The names of the table's columns.
    pub(super) columns: Vec<String>,
    pub(super) missing: Missing,
}

/// A parsed document: column names and their values.
pub(super) type ReadRow = Vec<(String, Json)>;

impl JsonRow {
    /// Returns the document's value for a column.
    pub(super) fn column<'a>(
        &self,
        name: &str,
        kind: &CqlType,
        values: &BoundValues<'a>,
    ) -> Result<Bound<'a>, PlanError> {
        let row = self.read(values)?;
        let Some((_, json)) = row.iter().rev().find(|(column, _)| column == name) else {
            return Ok(if self.missing == Missing::Unset { Bound::Unset } else { Bound::Null });
        };
        let refused = |source| PlanError::Json { name: name.to_owned(), source };
        let Some(value) = json.value(kind).map_err(refused)? else { return Ok(Bound::Null) };
        let refused = |source| PlanError::Value { name: name.to_owned(), source };
        value.encode(kind).map(|value| Bound::Value(value.into())).map_err(refused)
    }

    fn read(&self, values: &BoundValues<'_>) -> Result<Rc<ReadRow>, PlanError> {
        if let Some(row) = values.rows.borrow().get(&self.number) {
            return Ok(Rc::clone(row));
        }
        let text = self.text.bind_value(values)?;
        let text = String::from_utf8_lossy(&text);
        let row = self.columns_of(&text);
        let row = row.map_err(|source| PlanError::Json { name: "a row".to_owned(), source })?;
        let row = Rc::new(row);
        values.rows.borrow_mut().insert(self.number, Rc::clone(&row));
        Ok(row)
    }

    fn columns_of(&self, text: &str) -> Result<ReadRow, JsonError> {
        let pairs = match Json::parse(text)? {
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
