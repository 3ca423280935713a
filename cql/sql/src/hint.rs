//! The table of hints: what to write instead of SQL that CQL lacks.
//!
//! A hint is looked up only after a statement was refused, so it never changes what is accepted.
//! Patterns match an *outline* of the statement, such as `<start> DELETE FROM T ^ <end> WHERE`:
//!
//! | in an outline | stands for |
//! | --- | --- |
//! | `^` | the position of the syntax error |
//! | `'`, `"`, `0` | any text, any quoted name, any number |
//! | after `<end>` | `<name>` if the error is at a name, and then what the parser expected |
//!
//! In a pattern, ` … ` skips any words. The planner's outlines name a cause: `<type> SERIAL`.

use sqlparser::tokenizer::{Token, TokenWithSpan};
use types::words::is_reserved;

use crate::SyntaxError;
use crate::lex::{lex, position};
use crate::scan::{PieceKind, pieces};

/// How many tokens an outline has on each side of the error.
const AROUND_MAX: usize = 200;
/// No pattern has a longer word.
const WORD_BYTES_MAX: usize = 20;

/// The quotes that word processors put in place of `'` and `"`.
const CURLY_QUOTES: [char; 6] = ['‘', '’', '‚', '“', '”', '„'];
const CURLY_QUOTE_HINT: &str = "replace the curly quotes with straight ones: 'text', \"Name\"";

/// Patterns, separated by ` | `, and their hint. The first match is used.
const HINTS: &[(&str, &str)] = &[
    // Statements.
    (
        "<start> ^ START | <start> BEGIN ^ <end> | BEGIN ^ TRANSACTION | BEGIN ^ WORK | \
         <start> ^ COMMIT | <start> ^ ROLLBACK | <start> ^ SAVEPOINT | <start> ^ END | \
         ^ FOR UPDATE",
        "a transaction is one request, and nothing stays open after it: put its writes into BEGIN \
         BATCH … APPLY BATCH, and test its rows there with IF or CHECK",
    ),
    ("<start> ^ EXPLAIN", "in the shell, TRACING ON shows how the next statements are executed"),
    (
        "<start> ^ SHOW | <start> ^ PRAGMA | <start> ^ .",
        "DESCRIBE TABLES lists the tables, and DESCRIBE TABLE t shows columns and indexes",
    ),
    (
        "CREATE ^ VIEW | DROP ^ VIEW | ^ OR REPLACE VIEW",
        "the only view is a MATERIALIZED VIEW, which shows a table under another primary key",
    ),
    (
        "^ SELECT … <end> VALUES | ^ ( SELECT … <end> VALUES | INTO … ^ SELECT … <end> `(` | \
         ^ AS SELECT | INSERT ^ OR REPLACE … SELECT",
        "only `starling shell` copies rows, into a table that exists: INSERT INTO t (a, b) SELECT \
         a, b FROM u",
    ),
    (
        "^ ON CONFLICT | ^ ON DUPLICATE | INSERT ^ OR | INSERT ^ IGNORE | <start> ^ REPLACE | \
         <start> ^ MERGE",
        "a plain INSERT overwrites the row (in a siblings table, only with the context of a read): \
         to keep the row, add IF NOT EXISTS",
    ),
    (
        "UPDATE … ^ ALLOW FILTERING | DELETE … ^ ALLOW FILTERING",
        "only `starling shell` runs UPDATE and DELETE with WHERE … ALLOW FILTERING, and not in a \
         BATCH; in a program, SELECT the keys first",
    ),
    // Queries.
    (
        "( SELECT | ( ^ SELECT | ^ SELECT … <end> `(` | <start> ^ WITH",
        "there are no subqueries: run the inner SELECT first and use its values, as in IN (1, 2), \
         or query an export (docs/how-to/duckdb.md)",
    ),
    ("LIMIT 0 ^ , | ^ OFFSET", "there is no OFFSET: use paging, or continue with WHERE c > last"),
    (
        "^ … JOIN | SELECT … FROM … ^ , … <end> the end",
        "there are no joins: query each table, store what is read together in one table, or join \
         exports (docs/how-to/duckdb.md)",
    ),
    ("^ UNION | ^ INTERSECT | ^ EXCEPT", "run each SELECT, and combine them in the application"),
    ("^ OR | NOT ^ BETWEEN", "there is no OR: write c IN (1, 2), or run one statement per case"),
    ("WHERE … ^ AND … <end> `)`", "omit the parentheses around AND"),
    (
        "^ HAVING",
        "there is no HAVING: filter the groups in the application, or query an export \
         (docs/how-to/duckdb.md)",
    ),
    ("WHERE ^ NOT | AND ^ NOT", "write the opposite test, with !=, NOT IN or IS NOT NULL"),
    ("^ ILIKE | NOT ^ LIKE | ^ REGEXP", "use LIKE, or filter in the application"),
    ("TOP ^ 0 | ^ FETCH", "write LIMIT n at the end"),
    ("^ CONSISTENCY", "write USING CONSISTENCY level"),
    ("^ ||", "join texts with +"),
    ("^ : :", "write CAST(value AS type)"),
    (
        "<distinct> | ( DISTINCT ^",
        "DISTINCT only lists partition keys: remove other duplicates in the application",
    ),
    (
        "<order> | ORDER BY ^ 0 | ORDER BY … ^ (",
        "only the rows of one partition key are sorted, by their clustering columns: choose such a \
         PRIMARY KEY, sort in the application, or sort an export (docs/how-to/duckdb.md)",
    ),
    (
        "<group>",
        "begin the PRIMARY KEY with the grouped columns, group in the application, or group an \
         export (docs/how-to/duckdb.md)",
    ),
    ("<gap>", "add ALLOW FILTERING, which UPDATE and DELETE take only in `starling shell`"),
    // Writes.
    (
        "INSERT INTO … ^ VALUES | INSERT INTO … ^ SET",
        "name the columns: INSERT INTO t (a, b) VALUES (1, 2)",
    ),
    ("BATCH … VALUES … ) ^ , (", "in a BATCH, write one INSERT for each row"),
    ("DELETE FROM … ^ <end> WHERE", "to remove all rows, write TRUNCATE and the table's name"),
    (
        "<write> | ^ <end> WHERE",
        "`starling shell` changes the rows that match WHERE … ALLOW FILTERING; in a program, \
         SELECT the keys, then use WHERE k IN (1, 2)",
    ),
    (
        "<missing>",
        "give the primary key, such as uuid() for a new row; to UPDATE or DELETE by a part of it, \
         add ALLOW FILTERING in `starling shell`",
    ),
    // Definitions.
    (
        "<type> SERIAL | <type> BIGSERIAL | <type> SMALLSERIAL | ^ AUTO_INCREMENT | \
         ^ AUTOINCREMENT | ^ GENERATED | ^ IDENTITY | CREATE ^ SEQUENCE",
        "there are no sequences: declare the column as uuid, and insert uuid()",
    ),
    ("^ DEFAULT", "there are no defaults: omit DEFAULT, and give the value in each INSERT"),
    (
        "^ UNIQUE | UNIQUE ^ ( | UNIQUE KEY ^",
        "there is no UNIQUE constraint: make the column a table's primary key, and INSERT … IF NOT \
         EXISTS",
    ),
    (
        "TABLE … ^ NOT NULL | TABLE … ^ NULL | ^ CHECK | CHECK ^ ( | ^ REFERENCES | ^ FOREIGN | \
         FOREIGN KEY ^ | TABLE … CONSTRAINT",
        "there are no constraints except PRIMARY KEY (…): omit this one, and check in the \
         application",
    ),
    ("<key>", "write PRIMARY KEY after the column that identifies a row"),
    (
        "^ ENGINE | ^ CHARACTER SET | ^ COLLATE | ^ UNSIGNED | ^ CASCADE | ^ WITHOUT | \
         ^ WITH TIME ZONE | DROP INDEX … ^ ON | INT ^ ( | TINYINT ^ ( | BIGINT ^ (",
        "omit this clause",
    ),
    (
        "<type> CHAR | <type> STRING | <type> JSON | <type> JSONB | <type> LONGTEXT | CHAR ^ ( | \
         NVARCHAR ^ ( | ENUM ^ ( | CHARACTER ^",
        "use the type text",
    ),
    ("<type> TIMESTAMPTZ", "use the type timestamp"),
    ("<type> MONEY | <type> NUMBER", "use the type decimal"),
    ("TABLE … ^ [ ]", "use a type such as list<text>"),
    (", ^ ADD | , ^ DROP", "write ADD a int, b text or DROP a, b"),
    (
        "TABLE … ^ MODIFY | TABLE … ^ CHANGE | ALTER COLUMN ^",
        "a column cannot be redefined: ADD another, fill it in `starling shell` with UPDATE t SET \
         b = CAST(a AS type) ALLOW FILTERING, then DROP this one",
    ),
    (
        "RENAME ^ TO | <start> ^ RENAME",
        "a table cannot be renamed: create another, and move the rows with the shell's COPY",
    ),
    // Values.
    (
        "^ \" … <end> a value | SELECT \" ^ <end>",
        "write text in single quotes: double quotes enclose a name",
    ),
    (
        "^ CURRENT_TIMESTAMP | ^ CURRENT_DATE | CURRENT_TIMESTAMP ^ | CURRENT_DATE ^ | \
         <function> CURDATE",
        "write current_timestamp() or current_date()",
    ),
    (
        "^ INTERVAL ' | ^ INTERVAL 0 | INTERVAL ^ ' | INTERVAL ^ 0 | <type> INTERVAL",
        "use a duration, such as 1d or 2h30m, without quotes: current_timestamp() - 1d",
    ),
    ("<function> GEN_RANDOM_UUID | <function> UUID_GENERATE_V4 | <function> NEWID", "write uuid()"),
    (
        "<function> DATE_TRUNC | <function> DATE_BIN | <function> TIME_BUCKET",
        "write floor(c, 1h); a clustering column c can be grouped with GROUP BY floor(c, 1h)",
    ),
    ("<function> VERSION", "in the shell, write SHOW VERSION"),
    (
        "<function> | CASE ^ | ^ CASE | ^ OVER | WHERE … ^ ( … <end> an operator",
        "compute this in the application (docs/reference/cql.md lists the functions)",
    ),
    (
        "<end> <name> a value",
        "write text in single quotes; to use a column's value, read it first and compute in the \
         application",
    ),
    (
        "<table> | FROM … ^ AS | SELECT … . … FROM … <end> <name> the end | \
         FROM … ^ … WHERE … . … <end> <name> the end",
        "a table has no alias: name the columns without their table",
    ),
    ("^ … FROM … <end> <name> FROM", "write AS before an alias, and a comma between columns"),
];

/// Returns the hint for an outline, if the table has one.
pub fn hint(outline: &str) -> Option<&'static str> {
    let outline = format!(" {outline} ");
    let is_match = |pattern: &str| {
        let end = pattern.split(" … ").try_fold(0, |from: usize, words| {
            // The next part may begin with the space that ends this one.
            Some(from + outline[from..].find(&format!(" {words} "))? + 1 + words.len())
        });
        end.is_some()
    };
    HINTS.iter().find(|(patterns, _)| patterns.split(" | ").any(is_match)).map(|(_, hint)| *hint)
}

/// Returns a hint if `text` has a curly quote outside its comments and closed quotations.
pub fn curly_quote_hint(text: &str) -> Option<&'static str> {
    let mut bare = pieces(text).filter(|piece| piece.kind == PieceKind::Code || !piece.is_closed);
    bare.any(|piece| piece.text.contains(CURLY_QUOTES)).then_some(CURLY_QUOTE_HINT)
}

impl SyntaxError {
    /// Adds the hint for this error in the statement `text`, if there is one.
    pub(crate) fn with_hint(self, text: &str) -> Self {
        let hint = curly_quote_hint(text).or_else(|| hint(&self.outline(&lex(text).ok()?)));
        Self { hint, ..self }
    }

    fn outline(&self, tokens: &[TokenWithSpan]) -> String {
        let at = tokens.partition_point(|it| position(it.span.start) < self.position());
        let is_name = matches!(tokens.get(at).map(|it| &it.token), Some(Token::Word(word))
            if word.quote_style.is_none() && !is_reserved(&word.value));
        let mut words = vec!["<start>".to_owned()];
        words.extend(tokens[at.saturating_sub(AROUND_MAX)..at].iter().filter_map(outlined));
        words.push("^".to_owned());
        words.extend(tokens[at..].iter().take(AROUND_MAX).filter_map(outlined));
        let name = if is_name { " <name>" } else { "" };
        format!("{} <end>{name} {}", words.join(" "), self.expected)
    }
}

fn outlined(token: &TokenWithSpan) -> Option<String> {
    Some(match &token.token {
        Token::EOF | Token::SemiColon | Token::Caret => return None,
        Token::Word(word) if word.quote_style.is_some() => "\"".to_owned(),
        Token::Word(word) if word.value.len() > WORD_BYTES_MAX => "_".to_owned(),
        Token::Number(..) | Token::HexStringLiteral(_) => "0".to_owned(),
        Token::SingleQuotedString(_) => "'".to_owned(),
        other => other.to_string().to_ascii_uppercase(),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn curly_quotes_get_a_hint() {
        for value in ["‘tea’", "“tea”", "'tea’", "‘it's’", "„green tea“"] {
            let error = crate::parse(&format!("UPDATE t SET a = {value} WHERE k = 1")).unwrap_err();
            assert_eq!(error.hint, Some(super::CURLY_QUOTE_HINT), "{value}");
        }
    }

    #[test]
    fn typing_errors_and_words_in_quotes_get_no_hint() {
        for text in [
            "SELEC * FROM t",
            "SELECT * FORM t",
            "SELECT * FROM t WHERE a == 'x JOIN y' AND \"JOIN\" = 1",
            "DELETE FROM t WHERE",
            "SELECT * FROM t WHERE a == 'it’s' -- “a”",
            "INSERT INTO t (a) VALUES (1) SELECT a FROM t",
            "DELETE FROM t WERE k = 1",
            "CREATE ROLE r WITH PASSWORD = unique",
        ] {
            assert_eq!(crate::parse(text).unwrap_err().hint, None, "{text}");
        }
    }
}
