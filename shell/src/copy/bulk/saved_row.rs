//! What an undo file has about one row, and its JSON.
//!
//! Values have the form of `COPY TO`, so that a person can read those of a row that `UNDO` skips.
//! Instants are milliseconds since 1970, and null means never.

use std::collections::BTreeMap;
use std::iter;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use serde_json::value::RawValue;
use types::{Value, ValueError};

use super::query::Version;
use crate::common::table::{Column, Role, Table};
use crate::copy::dialect::Dialect;
use crate::copy::expiry::{Expiries, Expiry, ValueExpiry};
use crate::copy::jsonl;
use crate::copy::spelling::Spelling;
use crate::copy::value::Reader;

/// A row as it was before a statement, and what the statement has made of it.
#[derive(Debug, PartialEq)]
pub(super) struct SavedRow {
    pub(super) key: Vec<Option<Bytes>>,
    pub(super) change: RowChange,
    /// The saved columns, as indexes among the regular ones.
    pub(super) places: Vec<usize>,
    /// Their old values, with the newest version first. Only a deleted row has several.
    pub(super) old: Vec<Version>,
    /// Their new values.
    pub(super) new: Vec<NewValue>,
    /// From when the statement itself may have made the row disappear.
    pub(super) row_end: Expiry,
    /// From when a new value may have expired before its row.
    pub(super) new_end: Expiry,
}

/// What a statement has done to a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum RowChange {
    Deleted,
    /// It has changed some columns, and only they are saved.
    Updated,
    /// It has also given the row and all its values another expiry.
    Rewritten,
}

/// The value of a column after the statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NewValue {
    Unchanged,
    Known(Option<Bytes>),
    /// A node has computed it, as with `m[1] = now()`.
    Unknown,
}

/// Converts the rows of one table to lines and back.
pub(super) struct RowCodec {
    key: Vec<Column>,
    pub(super) regular: Vec<Column>,
    dialect: Dialect,
    spelling: Spelling,
}

#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "V: Deserialize<'de>"))]
struct Line<V> {
    /// It comes first, so that the file can clear it in place.
    pending: u8,
    key: Vec<V>,
    change: RowChange,
    old: Vec<OldVersion<V>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    new: BTreeMap<String, V>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    computed: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    row_end: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    new_end: Option<i64>,
}

#[derive(Serialize, Deserialize)]
struct OldVersion<V> {
    values: BTreeMap<String, V>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiry: Option<i64>,
    /// For values that do not expire with the row: their expiry, and then those of their parts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    expiries: BTreeMap<String, Vec<Option<i64>>>,
}

impl RowCodec {
    pub(super) fn new(table: &Table) -> Self {
        let regular = table.columns.iter().filter(|column| column.role == Role::Regular);
        Self {
            key: table.key(Role::Clustering).to_vec(),
            regular: regular.cloned().collect(),
            dialect: Dialect::default(),
            spelling: Spelling::default(),
        }
    }

    /// Returns the line of a row, without a line feed.
    pub(super) fn encode(&self, row: &SavedRow) -> Result<String, ValueError> {
        let key = self.key.iter().zip(&row.key);
        let key = key.map(|(column, value)| self.json(column, value.as_ref()));
        let old = row.old.iter().map(|version| self.encode_version(&row.places, version));
        let mut line = Line {
            pending: 1,
            key: key.collect::<Result<_, _>>()?,
            change: row.change,
            old: old.collect::<Result<_, _>>()?,
            new: BTreeMap::new(),
            computed: Vec::new(),
            row_end: instant(row.row_end),
            new_end: instant(row.new_end),
        };
        for (place, new) in row.places.iter().zip(&row.new) {
            let column = &self.regular[*place];
            match new {
                NewValue::Unchanged => {}
                NewValue::Known(value) => {
                    line.new.insert(column.name.clone(), self.json(column, value.as_ref())?);
                }
                NewValue::Unknown => line.computed.push(column.name.clone()),
            }
        }
        Ok(serde_json::to_string(&line).expect("its maps have text keys"))
    }

    /// Parses a line. Columns that were dropped since are left out, and new ones were null.
    pub(super) fn decode(&self, text: &[u8]) -> Result<SavedRow, String> {
        let line: Line<&RawValue> =
            serde_json::from_slice(text).map_err(|error| error.to_string())?;
        let Some(newest) = line.old.first().filter(|_| line.key.len() == self.key.len()) else {
            return Err("it lacks the key or the old values".to_owned());
        };
        let is_saved = |place: &usize| {
            line.change != RowChange::Updated
                || newest.values.contains_key(&self.regular[*place].name)
        };
        let places: Vec<usize> = (0..self.regular.len()).filter(is_saved).collect();
        let new = |place: &usize| {
            let column = &self.regular[*place];
            match line.new.get(&column.name) {
                Some(json) => self.value(column, json).map(NewValue::Known),
                None if line.computed.contains(&column.name) => Ok(NewValue::Unknown),
                None => Ok(NewValue::Unchanged),
            }
        };
        let new = places.iter().map(new).collect::<Result<_, _>>()?;
        let old = line.old.iter().map(|version| self.decode_version(&places, version));
        let old = old.collect::<Result<_, _>>()?;
        let key = self.key.iter().zip(&line.key).map(|(column, json)| self.value(column, json));
        Ok(SavedRow {
            key: key.collect::<Result<_, _>>()?,
            change: line.change,
            places,
            old,
            new,
            row_end: expiry(line.row_end),
            new_end: expiry(line.new_end),
        })
    }

    /// Whether two values of a regular column are equal. Their bytes can still differ, as they do
    /// after `ALTER TYPE … ADD`.
    pub(super) fn is_same(&self, place: usize, one: Option<&Bytes>, other: Option<&Bytes>) -> bool {
        let json = |value| self.json(&self.regular[place], value).ok();
        one == other || json(one).is_some_and(|one| Some(one) == json(other))
    }

    fn encode_version(
        &self,
        places: &[usize],
        version: &Version,
    ) -> Result<OldVersion<Json>, ValueError> {
        let Expiries { row, values: ends } = &version.expiries;
        let mut values = BTreeMap::new();
        let mut expiries = BTreeMap::new();
        for ((place, value), end) in places.iter().zip(&version.values).zip(ends) {
            let column = &self.regular[*place];
            values.insert(column.name.clone(), self.json(column, value.as_ref())?);
            if value.is_some() && *end != ValueExpiry::whole(*row) {
                let all = iter::once(end.last).chain(end.parts.iter().copied());
                expiries.insert(column.name.clone(), all.map(instant).collect());
            }
        }
        Ok(OldVersion { values, expiry: instant(*row), expiries })
    }

    fn decode_version(
        &self,
        places: &[usize],
        version: &OldVersion<&RawValue>,
    ) -> Result<Version, String> {
        let row = expiry(version.expiry);
        let mut values = Vec::new();
        let mut ends = Vec::new();
        for column in places.iter().map(|place| &self.regular[*place]) {
            let json = version.values.get(&column.name);
            values.push(json.map_or(Ok(None), |json| self.value(column, json))?);
            let mut all = version.expiries.get(&column.name).into_iter().flatten().copied();
            let last = all.next().map_or(row, expiry);
            ends.push(ValueExpiry { last, parts: all.map(expiry).collect() });
        }
        Ok(Version { values, expiries: Expiries { row, values: ends } })
    }

    fn json(&self, column: &Column, bytes: Option<&Bytes>) -> Result<Json, ValueError> {
        let Some(bytes) = bytes else { return Ok(Json::Null) };
        Ok(self.spelling.json(&Value::decode(&column.kind, bytes)?, &self.dialect))
    }

    fn value(&self, column: &Column, json: &RawValue) -> Result<Option<Bytes>, String> {
        let reader = Reader::new(&self.dialect, &self.spelling);
        let value = jsonl::read(&column.kind, json, reader);
        let value = value.map_err(|error| format!("{}: {error}", column.name))?;
        let bytes = value.map(|value| value.encode(&column.kind)).transpose();
        Ok(bytes.map_err(|error| format!("{}: {error}", column.name))?.map(Bytes::from))
    }
}

fn instant(expiry: Expiry) -> Option<i64> {
    if let Expiry::At(instant_ms) = expiry { Some(instant_ms) } else { None }
}

fn expiry(instant_ms: Option<i64>) -> Expiry {
    instant_ms.map_or(Expiry::Never, Expiry::At)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::common::table::example;
    use crate::copy::value::strategy;

    #[test]
    fn the_format_of_a_line_is_stable() {
        let columns = [("k", "int"), ("a", "text"), ("b", "int"), ("c", "set<int>"), ("d", "int")];
        let codec = RowCodec::new(&example::of(&columns.map(|(name, of)| (name.to_owned(), of))));
        let line = concat!(
            r#"{"pending":1,"key":[7],"change":"updated","old":[{"values":{"a":"x","b":null,"#,
            r#""c":[1,2]},"expiry":90,"expiries":{"c":[80,70,80]}}],"new":{"a":null,"c":[1]},"#,
            r#""computed":["b"],"row_end":0,"new_end":60}"#
        );
        let row = codec.decode(line.as_bytes()).unwrap();
        assert_eq!(row.places, [0, 1, 2]);
        assert_eq!(row.new[..2], [NewValue::Known(None), NewValue::Unknown]);
        assert_eq!(row.old[0].expiries.values[0], ValueExpiry::whole(Expiry::At(90)));
        assert_eq!(codec.encode(&row).unwrap(), line);
    }

    proptest! {
        #[test]
        fn every_value_is_saved_exactly((kind, value) in strategy::typed()) {
            let mut table = example::of(&[("k".to_owned(), "int"), ("v".to_owned(), "int")]);
            let bytes = Some(Bytes::from(value.encode(&kind).unwrap()));
            table.columns[0].kind = kind.clone();
            table.columns[1].kind = kind;
            let ends = vec![ValueExpiry::whole(Expiry::At(5))];
            let expiries = Expiries { row: Expiry::Never, values: ends };
            let row = SavedRow {
                key: vec![bytes.clone()],
                change: RowChange::Updated,
                places: vec![0],
                old: vec![Version { values: vec![bytes.clone()], expiries }],
                new: vec![NewValue::Known(bytes)],
                row_end: Expiry::Never,
                new_end: Expiry::Never,
            };
            let codec = RowCodec::new(&table);
            prop_assert_eq!(codec.decode(codec.encode(&row).unwrap().as_bytes()), Ok(row));
        }
    }
}
