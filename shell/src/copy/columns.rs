//! Finds the columns that a COPY or a header names.

use super::CopyError;
use crate::common::table::{Column, Table};

impl Table {
    /// Returns the columns with these names, or all columns if `names` is empty.
    pub(super) fn named(&self, names: &[String]) -> Result<Vec<Column>, CopyError> {
        if names.is_empty() {
            return Ok(self.columns.clone());
        }
        let mut columns: Vec<Column> = Vec::new();
        for name in names {
            if columns.iter().any(|it| it.name == *name) {
                return Err(CopyError::Twice { column: name.clone() });
            }
            let column = self.columns.iter().find(|it| it.name == *name);
            columns.push(column.cloned().ok_or_else(|| self.no_column(name))?);
        }
        Ok(columns)
    }

    /// Maps a header field to a column name, tolerating differences in case and whitespace.
    pub(super) fn meant(&self, name: &str) -> String {
        let name = name.trim();
        let mut like = self.columns.iter().filter(|it| is_same_name(&it.name, name));
        match (like.next(), like.next()) {
            (Some(only), None) => only.name.clone(),
            _ => name.to_owned(),
        }
    }

    fn no_column(&self, name: &str) -> CopyError {
        CopyError::NoColumn { column: name.to_owned(), table: self.shown() }
    }
}

/// Whether two names differ at most in case, and in spaces instead of underscores.
pub(super) fn is_same_name(one: &str, other: &str) -> bool {
    fn plain(name: &str) -> impl Iterator<Item = char> {
        let words = name.split_whitespace().flat_map(|word| "_".chars().chain(word.chars()));
        words.flat_map(char::to_lowercase)
    }
    // An export compares each of its fields, and most differ in the first byte.
    let first = |name: &str| name.bytes().next().filter(u8::is_ascii_graphic);
    let differ = first(one).zip(first(other)).is_some_and(|(a, b)| !a.eq_ignore_ascii_case(&b));
    !differ && plain(one).eq(plain(other))
}

#[cfg(test)]
mod tests {
    use crate::common::table::example;

    #[test]
    fn columns_are_named_once_and_exist() {
        let named = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|it| (*it).to_owned()).collect();
            example::table().named(&names).map_err(|error| error.to_string())
        };
        assert_eq!(named(&["b", "a"]).unwrap()[0].name, "b");
        assert_eq!(named(&["c"]), Err("k.t has no column c".to_owned()));
        assert_eq!(named(&["a", "a"]), Err("column a is named twice".to_owned()));
    }
}
