//! The text of an INSERT JSON, and what it has for each column.
//!
//! Names are as in a statement: without quotes of their own they mean lower case. Of a name that comes
//! twice the later value counts. The text is read once in a request, whatever asks for it.

use std::rc::Rc;

use sql::Missing;
use types::CqlType;

use super::{Bound, BoundValues, Expression};
use crate::error::{JsonError, PlanError};
use crate::functions::{Json, column};

/// The text of an INSERT JSON.
#[derive(Debug)]
pub(crate) struct JsonRow {
    /// Tells it from those of the other statements of a batch.
    pub(super) number: u16,
    pub(super) text: Expression,
    /// The columns that there are.
    pub(super) columns: Vec<String>,
    pub(super) missing: Missing,
}

/// What was read of a text: names of columns and their values.
pub(super) type ReadRow = Vec<(String, Json)>;

impl JsonRow {
    /// What the text has for a column.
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
