//! Parses a `COPY` command: table, columns, direction, file and options.
//!
//! ```text
//! COPY [keyspace.]table [(column, …)] TO|FROM 'file'|STDOUT|STDIN [WITH option = value [AND …]]
//! ```

use std::iter::Peekable;
use std::path::PathBuf;

use sql::{Name, PieceKind, Qualified};

use super::options::{OptionError, Options};

/// A parsed `COPY` command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CopyCommand {
    pub(super) table: Qualified,
    /// The listed columns. Empty means all columns.
    pub(super) columns: Vec<String>,
    pub(super) way: Direction,
    /// The file, or `None` for standard output or input.
    pub(super) file: Option<PathBuf>,
    pub(super) options: Options,
}

/// The direction of a COPY: export or import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    To,
    From,
}

impl Direction {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::To => "TO",
            Self::From => "FROM",
        }
    }
}

/// Why a COPY command is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FormError {
    #[error("expected {wanted} instead of {found}; {FORM}")]
    Expected { wanted: &'static str, found: String },
    #[error("{0}")]
    CurlyQuote(&'static str),
    #[error("{0} is not closed")]
    Open(&'static str),
    #[error(transparent)]
    Option(#[from] OptionError),
}

const FORM: &str =
    "usage: COPY table [(columns)] TO|FROM 'file'|STDOUT|STDIN [WITH option = value AND …]";

/// Whether a text starts with COPY. It need not be complete.
pub(crate) fn is_copy(text: &str) -> bool {
    text.split_whitespace().next().is_some_and(|word| word.eq_ignore_ascii_case("COPY"))
}

impl CopyCommand {
    /// Returns the table of a COPY FROM.
    pub(crate) fn imported(&self) -> Option<&Qualified> {
        (self.way == Direction::From).then_some(&self.table)
    }

    /// Parses a COPY command. Returns `None` if the text does not start with COPY.
    pub(crate) fn parse(text: &str) -> Option<Result<Self, FormError>> {
        let parsed = is_copy(text).then(|| Reader::new(tokens(text)?).copy())?;
        Some(parsed.map_err(|it| sql::curly_quote_hint(text).map_or(it, FormError::CurlyQuote)))
    }
}

/// A lexical token.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    /// A name without quotes, a keyword or a number.
    Word(String),
    /// `"…"`.
    Name(String),
    /// `'…'`.
    Text(String),
    /// Anything else.
    Sign(char),
}

impl Token {
    fn shown(&self) -> String {
        match self {
            Self::Word(word) => word.clone(),
            Self::Name(name) => format!("\"{name}\""),
            Self::Text(text) => format!("'{text}'"),
            Self::Sign(sign) => sign.to_string(),
        }
    }
}

/// Strings and comments are those of CQL. Words are not, because `utf-8` is one value here.
fn tokens(text: &str) -> Result<Vec<Token>, FormError> {
    let mut tokens = Vec::new();
    for piece in sql::pieces(text) {
        match piece.kind {
            PieceKind::Text if !piece.is_closed => return Err(FormError::Open("'")),
            PieceKind::Name if !piece.is_closed => return Err(FormError::Open("\"")),
            PieceKind::Space | PieceKind::Comment if piece.is_closed => {}
            PieceKind::Text => tokens.push(Token::Text(piece.unquoted())),
            PieceKind::Name => tokens.push(Token::Name(piece.unquoted())),
            _ => {
                for part in piece.text.split_inclusive(|char| !is_of_word(char)) {
                    let word = part.trim_end_matches(|char| !is_of_word(char));
                    tokens.extend((!word.is_empty()).then(|| Token::Word(word.to_owned())));
                    tokens.extend(part[word.len()..].chars().map(Token::Sign));
                }
            }
        }
    }
    while tokens.pop_if(|last| *last == Token::Sign(';')).is_some() {}
    Ok(tokens)
}

/// Whether a character can be part of a word. Signs count, so that `-1` is one word.
fn is_of_word(char: char) -> bool {
    char.is_alphanumeric() || matches!(char, '_' | '-' | '+')
}

/// A parser over the remaining tokens.
struct Reader(Peekable<std::vec::IntoIter<Token>>);

impl Reader {
    fn new(tokens: Vec<Token>) -> Self {
        Self(tokens.into_iter().peekable())
    }

    fn copy(mut self) -> Result<CopyCommand, FormError> {
        self.word(&["COPY"], "COPY")?;
        let table = self.table()?;
        let columns = if self.takes('(') { self.columns()? } else { Vec::new() };
        let way = if self.word(&["TO", "FROM"], "TO or FROM")? == "TO" {
            Direction::To
        } else {
            Direction::From
        };
        let file = self.file(way)?;
        let options = Options::new(way, file.as_deref(), self.options()?)?;
        Ok(CopyCommand { table, columns, way, file, options })
    }

    fn table(&mut self) -> Result<Qualified, FormError> {
        let first = Name::new(self.name("a table")?);
        if !self.takes('.') {
            return Ok(Qualified { keyspace: None, name: first });
        }
        Ok(Qualified { keyspace: Some(first), name: Name::new(self.name("a table")?) })
    }

    fn columns(&mut self) -> Result<Vec<String>, FormError> {
        let mut columns = vec![self.name("a column")?];
        while self.takes(',') {
            columns.push(self.name("a column")?);
        }
        if self.takes(')') { Ok(columns) } else { Err(self.expected("a comma or )")) }
    }

    fn file(&mut self, way: Direction) -> Result<Option<PathBuf>, FormError> {
        let standard = if way == Direction::To { "STDOUT" } else { "STDIN" };
        let file = self.0.next_if(|next| match next {
            Token::Text(_) => true,
            Token::Word(word) => word.eq_ignore_ascii_case(standard),
            _ => false,
        });
        match file {
            Some(Token::Text(path)) => Ok(Some(PathBuf::from(path))),
            Some(_) => Ok(None),
            None if way == Direction::To => Err(self.expected("'file' or STDOUT")),
            None => Err(self.expected("'file' or STDIN")),
        }
    }

    /// Parses the options into upper-case names and their values.
    fn options(&mut self) -> Result<Vec<(String, String)>, FormError> {
        let mut options = Vec::new();
        if self.0.peek().is_none() {
            return Ok(options);
        }
        self.word(&["WITH"], "WITH or the end")?;
        loop {
            let name = self.name("an option")?.to_ascii_uppercase();
            if !self.takes('=') {
                return Err(self.expected("="));
            }
            options.push((name, self.value()?));
            if self.0.peek().is_none() {
                return Ok(options);
            }
            self.word(&["AND"], "AND or the end")?;
        }
    }

    fn value(&mut self) -> Result<String, FormError> {
        match self.0.next_if(|next| matches!(next, Token::Word(_) | Token::Text(_))) {
            Some(Token::Word(value) | Token::Text(value)) => Ok(value),
            _ => Err(self.expected("a value")),
        }
    }

    /// Parses a name, lowercasing it unless it is quoted.
    fn name(&mut self, wanted: &'static str) -> Result<String, FormError> {
        match self.0.next_if(|next| matches!(next, Token::Word(_) | Token::Name(_))) {
            Some(Token::Word(word)) => Ok(word.to_lowercase()),
            Some(Token::Name(name)) => Ok(name),
            _ => Err(self.expected(wanted)),
        }
    }

    /// Parses one of these keywords and returns it in upper case.
    fn word(&mut self, words: &[&str], wanted: &'static str) -> Result<String, FormError> {
        let is_one = |next: &Token| match next {
            Token::Word(word) => words.iter().any(|it| it.eq_ignore_ascii_case(word)),
            _ => false,
        };
        match self.0.next_if(is_one) {
            Some(Token::Word(word)) => Ok(word.to_ascii_uppercase()),
            _ => Err(self.expected(wanted)),
        }
    }

    fn takes(&mut self, sign: char) -> bool {
        self.0.next_if_eq(&Token::Sign(sign)).is_some()
    }

    fn expected(&mut self, wanted: &'static str) -> FormError {
        let found = self.0.peek().map_or_else(|| "the end".to_owned(), Token::shown);
        FormError::Expected { wanted, found }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> CopyCommand {
        CopyCommand::parse(text).unwrap().unwrap()
    }

    fn error(text: &str) -> String {
        CopyCommand::parse(text).unwrap().unwrap_err().to_string()
    }

    #[test]
    fn every_form_is_read() {
        let copy =
            parsed("copy K.\"T\" (a, \"B c\") to 'x''y.csv' with header = TRUE and NULL='-';");
        assert_eq!(copy.table.keyspace, Some(Name::new("k")));
        assert_eq!(copy.table.name, Name::new("T"));
        assert_eq!(copy.columns, ["a", "B c"]);
        assert_eq!((copy.way, copy.file), (Direction::To, Some(PathBuf::from("x'y.csv"))));
        assert!(copy.options.has_header && copy.options.dialect.null == "-");
        let copy =
            parsed("COPY t\n FROM stdin\n WITH BEGINTOKEN=1".replace("BEGINTOKEN", "TTL").as_str());
        assert_eq!((copy.way, copy.file, copy.options.ttl), (Direction::From, None, Some(1)));
    }

    #[test]
    fn comments_are_those_of_cql() {
        let plain = parsed("COPY t (a,b) TO '--f' WITH NULL = n-a");
        let commented = "COPY t /* it's */ (a,b) -- all\n TO '--f' WITH NULL=n-a; // done";
        assert_eq!(parsed(commented), plain);
        assert_eq!(plain.file, Some(PathBuf::from("--f")));
        assert_eq!(plain.options.dialect.null, "n-a");
    }

    #[test]
    fn other_statements_are_not_copy_commands() {
        for text in ["", "COPYING", "SELECT copy FROM t"] {
            assert_eq!(CopyCommand::parse(text), None, "{text}");
        }
    }

    #[test]
    fn errors_say_what_was_expected_where() {
        for (text, wanted) in [
            ("COPY", "expected a table instead of the end"),
            ("COPY t (a TO 'f'", "expected a comma or ) instead of TO"),
            ("COPY t INTO 'f'", "expected TO or FROM instead of INTO"),
            ("COPY t TO f", "expected 'file' or STDOUT instead of f"),
            ("COPY t FROM STDOUT", "expected 'file' or STDIN instead of STDOUT"),
            ("COPY t TO 'f' HEADER = true", "expected WITH or the end instead of HEADER"),
            ("COPY t TO 'f' WITH HEADER true", "expected = instead of true"),
            ("COPY t TO 'f' WITH HEADER =", "expected a value instead of the end"),
            ("COPY t TO 'f", "' is not closed"),
            ("COPY \"t TO 'f'", "\" is not closed"),
            ("COPY t TO 'f' /* WITH HEADER = true", "expected WITH or the end instead of /"),
            ("COPY t TO 'f'; COPY", "expected WITH or the end instead of ;"),
        ] {
            assert!(error(text).starts_with(wanted), "{text}: {}", error(text));
        }
    }
}
