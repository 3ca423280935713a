//! Parses an INSERT of several rows into a logged batch with one INSERT for each row.
//!
//! `USING CONTEXT` belongs to the row before it, because a context covers one row. The other
//! attributes follow the last row, and apply to all.

use sqlparser::tokenizer::Token;

use super::Parser;
use crate::{
    Attribute, Batch, BatchKind, BatchStatement, Insert, Statement, SyntaxError, Term, TermKind,
    Using,
};

/// The maximum size of the names and attributes that are copied, for all rows together.
const COPIED_BYTES_MAX: usize = 8 << 20;

impl Parser {
    /// Parses an INSERT outside a batch, after its first word.
    pub(super) fn insert_rows(&mut self) -> Result<Statement, SyntaxError> {
        let first = self.insert()?;
        let is_plain = first.json.is_none() && !first.if_not_exists && first.returning.is_empty();
        if !is_plain || *self.peek() != Token::Comma {
            return Ok(Statement::Insert(first));
        }
        let Insert { table, columns, mut values, mut using, .. } = first;
        let mut rows = Vec::new();
        loop {
            if values.len() != columns.len() {
                let expected = format!("one value for each column in row {}", rows.len() + 1);
                return Err(SyntaxError::new(self.position(), expected, values.len().to_string()));
            }
            let is_own = using.attributes.iter().all(|it| matches!(it, Attribute::Context(_)));
            if !is_own || !self.takes(&Token::Comma) {
                break;
            }
            rows.push((values, using));
            values = self.parenthesised(Self::term)?;
            using = self.using()?;
        }
        if rows.is_empty() {
            return self.refuse("this USING only after the last row");
        }
        if self.is_word(0, "IF") || self.is_word(0, "RETURNING") {
            return self.refuse("only one row in an INSERT with IF NOT EXISTS or RETURNING");
        }
        let of_batch = extract(&mut using, |it| matches!(it, Attribute::Consistency(..)));
        let shared = extract(&mut using, |attribute| {
            matches!(attribute, Attribute::Ttl(_) | Attribute::Expiry(_) | Attribute::Timestamp(_))
        });
        rows.push((values, using));
        let names: usize = columns.iter().map(|column| column.text.len()).sum();
        let row_bytes =
            names + format!("{table}{shared}").len() + shared.expiry().map_or(0, nested_bytes);
        let rows_max = COPIED_BYTES_MAX / row_bytes;
        if rows.len() > rows_max {
            return self.refuse(format!("at most {rows_max} rows with these columns"));
        }
        let statements = rows.into_iter().map(|(values, mut using)| {
            using.attributes.extend_from_slice(&shared.attributes);
            BatchStatement::Insert(Insert {
                table: table.clone(),
                columns: columns.clone(),
                values,
                json: None,
                if_not_exists: false,
                using,
                returning: Vec::new(),
            })
        });
        Ok(Statement::Batch(Batch {
            kind: BatchKind::Logged,
            using: of_batch,
            statements: statements.collect(),
            is_one_insert: true,
        }))
    }
}

/// Removes the wanted attributes from `using`, and returns them.
fn extract(using: &mut Using, is_wanted: fn(&Attribute) -> bool) -> Using {
    Using { attributes: using.attributes.extract_if(.., |it| is_wanted(it)).collect() }
}

/// Returns an upper bound on the size of the terms inside an expression.
fn nested_bytes(term: &Term) -> usize {
    match term.kind {
        TermKind::Literal(_) | TermKind::Marker(_) => 0,
        _ => term.to_string().len() * size_of::<Term>(),
    }
}

#[cfg(test)]
mod tests {
    use crate::parse;

    #[test]
    fn rows_keep_their_contexts_and_share_the_other_markers() {
        let text = "INSERT INTO t (a) VALUES (?) USING CONTEXT 0x01, (2), (?) USING CONTEXT ? AND \
                    TTL ? AND CONSISTENCY ALL";
        let statement = parse(text).unwrap();
        assert_eq!(statement.to_string(), text);
        let indices: Vec<_> = statement.markers().iter().map(|marker| marker.index).collect();
        assert_eq!(indices, [0, 1, 2, 3]);
    }

    #[test]
    fn long_names_are_not_copied_for_many_rows() {
        let name = "a".repeat(50_000);
        let text = format!("INSERT INTO t ({name}) VALUES (1){}", ", (1)".repeat(1_000));
        assert_eq!(parse(&text).unwrap_err().expected, "at most 167 rows with these columns");
    }

    #[test]
    fn a_long_expiry_is_not_copied_for_many_rows() {
        let rows = ", (1)".repeat(1_000);
        let insert =
            |expiry: &str| format!("INSERT INTO t (a) VALUES (1){rows} USING EXPIRY {expiry}");
        assert!(parse(&insert("'2030-01-01 00:00:00.000+0000'")).is_ok());
        let long = format!("f(1{})", ", 1".repeat(1_000));
        assert!(parse(&insert(&long)).unwrap_err().expected.starts_with("at most"));
    }
}
