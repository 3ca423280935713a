//! The options of `COPY`: those of cqlsh, under the same names, plus Starling's own.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::num::{NonZeroU16, NonZeroU32, NonZeroUsize};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use encoding_rs::{Encoding, UTF_8};

use super::dialect::{Dialect, Literals, SQL_NULL, Style};
use super::encoding;
use super::form::Direction;
use super::spelling::Spelling;
use super::value::TimeFormat;

/// The file format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileFormat {
    Csv,
    /// JSON objects, which may also be indented or in an array.
    Jsonl,
}

/// Which versions of a row are copied. In a file, they are adjacent lines with one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Versions {
    All,
    /// The first line, as an export lists them newest first.
    Newest,
    /// The last line.
    Last,
}

/// How an import treats expiries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExpiryRule {
    /// The TTL applies to the rows that are written. A row that is already present stays as it is.
    Written,
    /// The TTL also applies to the rows that are already present.
    Renewed,
    /// Each row has its own expiries, which also apply if it is already present.
    OfRows,
}

/// The options after WITH.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub(super) struct Options {
    pub(super) format: FileFormat,
    pub(super) dialect: Dialect,
    /// How numbers and times are written.
    pub(super) spelling: Spelling,
    /// The file's encoding, unless a byte order mark overrides it. `None` means UTF-8.
    pub(super) encoding: Option<&'static Encoding>,
    /// Whether the first line names the columns.
    pub(super) has_header: bool,
    /// Whether the file has the contexts of its rows.
    pub(super) siblings: bool,
    /// Whether imported rows replace the versions that a siblings table has.
    pub(super) replaces: bool,
    /// Whether counters are added to a table that has rows.
    pub(super) adds: bool,
    pub(super) versions: Versions,
    /// Whether to resume an interrupted COPY. `None` if the option was not given.
    pub(super) resume: Option<bool>,
    /// The maximum number of attempts per request.
    pub(super) attempts_max: NonZeroU32,
    /// The maximum number of concurrent requests.
    pub(super) requests_max: NonZeroUsize,
    /// The page size in rows.
    pub(super) page_rows: NonZeroU16,
    /// The token after which rows are copied.
    pub(super) begin_token: i64,
    /// The last token whose rows are copied.
    pub(super) end_token: i64,
    /// The maximum number of rows to read from the file.
    pub(super) rows_max: u64,
    /// How many rows to skip at the start of the file.
    pub(super) skip_rows: u64,
    /// The file columns to skip.
    pub(super) skip_columns: Vec<String>,
    /// How many rows may be malformed before the COPY gives up.
    pub(super) parse_errors_max: u64,
    /// How many rows may fail to be written before the COPY gives up.
    pub(super) insert_errors_max: u64,
    /// Where rows that failed are kept.
    pub(super) error_file: Option<PathBuf>,
    /// The maximum number of rows to read per second.
    pub(super) rate_max: NonZeroU32,
    /// The number of rows between checkpoints.
    pub(super) chunk_rows: NonZeroU32,
    /// The maximum number of rows per batch, for last-write-wins tables.
    pub(super) batch_rows: NonZeroUsize,
    /// The TTL of written rows, in seconds.
    pub(super) ttl: Option<u32>,
    /// Only `INSERT … SELECT` sets this.
    pub(super) expiry_rule: ExpiryRule,
    /// Whether the rows come from `INSERT … SELECT` instead of a file.
    pub(super) is_of_query: bool,
    /// Whether the user typed the command at a prompt, and so can answer a question.
    pub(super) asks: bool,
    /// The names and values of the options that the command has.
    pub(super) given: Vec<(String, String)>,
}

/// Why an option is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OptionError {
    #[error(
        "COPY {way} has no option {name}; valid options are {known}",
        known = known(way).join(", ")
    )]
    Unknown { name: String, way: &'static str },
    #[error("{name} is given twice")]
    Twice { name: String },
    #[error("{name} must be {wanted}, not '{value}'")]
    Value { name: String, wanted: &'static str, value: String },
    /// An option conflicts with another option, or with the direction or the file.
    #[error("{why}")]
    Together { why: &'static str },
}

/// Options for both directions.
const COMMON: [&str; 18] = [
    "FORMAT",
    "DIALECT",
    "SIBLINGS",
    "RESUME",
    "HEADER",
    "DELIMITER",
    "QUOTE",
    "ESCAPE",
    "NULL",
    "BOOLSTYLE",
    "DATETIMEFORMAT",
    "DECIMALSEP",
    "THOUSANDSSEP",
    "ENCODING",
    "MAXATTEMPTS",
    "MAXREQUESTS",
    "NUMPROCESSES",
    "REPORTFREQUENCY",
];
const OF_TO: [&str; 5] = ["VERSIONS", "PAGESIZE", "PAGETIMEOUT", "BEGINTOKEN", "ENDTOKEN"];
const OF_FROM: [&str; 18] = [
    "REPLACE",
    "ADD",
    "VERSIONS",
    "TRIM",
    "COLLECTIONS",
    "SPELLING",
    "CHUNKSIZE",
    "INGESTRATE",
    "MAXROWS",
    "SKIPROWS",
    "SKIPCOLS",
    "MAXPARSEERRORS",
    "MAXINSERTERRORS",
    "ERRFILE",
    "TTL",
    "MAXBATCHSIZE",
    "MINBATCHSIZE",
    "PREPAREDSTATEMENTS",
];
/// Options that affect how rows are interpreted, and so also apply to the error file. FORMAT and
/// ENCODING are handled separately.
const OF_ROWS: [&str; 17] = [
    "REPLACE",
    "ADD",
    "VERSIONS",
    "TRIM",
    "DIALECT",
    "COLLECTIONS",
    "SIBLINGS",
    "DELIMITER",
    "QUOTE",
    "ESCAPE",
    "NULL",
    "BOOLSTYLE",
    "DATETIMEFORMAT",
    "DECIMALSEP",
    "THOUSANDSSEP",
    "SKIPCOLS",
    "TTL",
];
const JSON_EXTENSIONS: [&str; 3] = ["jsonl", "ndjson", "json"];
/// cqlsh's tuning options, which are accepted and ignored.
const WITHOUT_EFFECT: [&str; 5] =
    ["NUMPROCESSES", "REPORTFREQUENCY", "PAGETIMEOUT", "MINBATCHSIZE", "PREPAREDSTATEMENTS"];

fn known(way: &str) -> Vec<&'static str> {
    let own = if way == Direction::To.word() { &OF_TO[..] } else { &OF_FROM[..] };
    COMMON.iter().chain(own).copied().collect()
}

const PAGES_UNDER_WAY: NonZeroUsize = NonZeroUsize::new(6).expect("it is not 0");
const WRITES_UNDER_WAY: NonZeroUsize = NonZeroUsize::new(512).expect("it is not 0");
/// The upper limit of MAXREQUESTS. More would not help, and each request holds a row or a page in
/// memory.
const REQUESTS_MAX: usize = 4_096;
pub(super) const ATTEMPTS: NonZeroU32 = NonZeroU32::new(5).expect("it is not 0");
const PAGE_ROWS: NonZeroU16 = NonZeroU16::new(1_000).expect("it is not 0");
const INGEST_RATE: NonZeroU32 = NonZeroU32::new(100_000).expect("it is not 0");
const CHUNK_ROWS: NonZeroU32 = NonZeroU32::new(5_000).expect("it is not 0");
/// The upper limit of CHUNKSIZE. A resumed COPY looks up twice this many rows.
const CHUNK_ROWS_MAX: u32 = 100_000;
const INSERT_ERRORS: u64 = 1_000;
const BATCH_ROWS: NonZeroUsize = NonZeroUsize::new(20).expect("it is not 0");
/// The upper limit of MAXBATCHSIZE. Larger batches are slower, for the nodes as well.
const BATCH_ROWS_MAX: usize = 1_000;

impl Options {
    /// Builds the options from upper-case names and their values. All others keep their defaults.
    pub(super) fn new(
        way: Direction,
        file: Option<&Path>,
        given: Vec<(String, String)>,
    ) -> Result<Self, OptionError> {
        let mut options = Self::defaults(way, file);
        for (name, value) in given {
            if !known(way.word()).contains(&&*name) {
                return Err(OptionError::Unknown { name, way: way.word() });
            }
            if options.is_given(&name) {
                return Err(OptionError::Twice { name });
            }
            options.set(&RawOption { name: &name, value: &value })?;
            options.given.push((name, value));
        }
        options.dialect = options.dialect.styled(options.dialect.style);
        if options.dialect.style.is_sql() && !options.is_given("DELIMITER") {
            options.dialect.delimiter = b'\t';
        }
        if options.dialect.style.is_sql() && !options.is_given("NULL") {
            SQL_NULL.clone_into(&mut options.dialect.null);
        }
        options.spelling.has_points =
            options.is_given("DIALECT") && options.dialect.style == Style::Starling;
        options.check(way, file)?;
        Ok(options)
    }

    /// Sets the format of an input file from its name and its first bytes, unless FORMAT is given.
    ///
    /// Only `.jsonl` decides alone, because other JSON names may hold an export in CSV.
    pub(super) fn detect_format(&mut self, file: &Path, start: &[u8]) {
        let signs = start.iter().filter(|byte| !byte.is_ascii_whitespace()).take(4);
        let signs: Vec<u8> = signs.copied().collect();
        let brackets = signs.iter().take_while(|sign| b"[{".contains(sign)).count();
        let is_json = (brackets > 0 && signs.get(brackets) == Some(&b'"')) || signs == b"[]";
        let is_jsonl = content_extension(file).is_some_and(|it| it == "jsonl")
            || (is_json && has_extension(file, &JSON_EXTENSIONS));
        if !self.is_given("FORMAT") {
            self.format = if is_jsonl { FileFormat::Jsonl } else { FileFormat::Csv };
        }
    }

    /// Whether an export writes one JSON array instead of JSON Lines.
    pub(super) fn writes_array(&self, file: Option<&Path>) -> bool {
        match self.given.iter().find(|(name, _)| name == "FORMAT") {
            Some((_, format)) => format.eq_ignore_ascii_case("json"),
            None => file.is_some_and(|file| has_extension(file, &["json"])),
        }
    }

    /// Returns ` AND option = 'value'` for each option that is needed to import the error file.
    pub(super) fn again(&self, detected: Option<Style>) -> String {
        let given = self.given.iter().map(|(name, value)| (&**name, &**value));
        let given = given.filter(|(name, _)| OF_ROWS.contains(name));
        // The name of the error file does not imply the format.
        let format = (self.format == FileFormat::Jsonl).then_some(("FORMAT", "jsonl"));
        let mut text = String::new();
        for (name, value) in given.chain(format).chain(detected.map(|it| ("DIALECT", it.name()))) {
            write!(text, " AND {name} = '{}'", value.replace('\'', "''"))
                .expect("writing to a String cannot fail");
        }
        text
    }

    pub(super) fn is_given(&self, name: &str) -> bool {
        self.given.iter().any(|(given, _)| given == name)
    }

    fn defaults(way: Direction, file: Option<&Path>) -> Self {
        let extensions: &[&str] = if way == Direction::To { &JSON_EXTENSIONS } else { &["jsonl"] };
        let is_jsonl = file.is_some_and(|file| has_extension(file, extensions));
        Self {
            format: if is_jsonl { FileFormat::Jsonl } else { FileFormat::Csv },
            dialect: Dialect::default(),
            spelling: Spelling::default(),
            encoding: None,
            has_header: false,
            siblings: false,
            replaces: false,
            adds: false,
            versions: Versions::All,
            resume: None,
            attempts_max: ATTEMPTS,
            requests_max: if way == Direction::To { PAGES_UNDER_WAY } else { WRITES_UNDER_WAY },
            page_rows: PAGE_ROWS,
            begin_token: i64::MIN,
            end_token: i64::MAX,
            rows_max: u64::MAX,
            skip_rows: 0,
            skip_columns: Vec::new(),
            parse_errors_max: u64::MAX,
            insert_errors_max: INSERT_ERRORS,
            error_file: None,
            rate_max: INGEST_RATE,
            chunk_rows: CHUNK_ROWS,
            batch_rows: BATCH_ROWS,
            ttl: None,
            expiry_rule: ExpiryRule::Written,
            is_of_query: false,
            asks: false,
            given: Vec::new(),
        }
    }

    fn set(&mut self, given: &RawOption<'_>) -> Result<(), OptionError> {
        match given.name {
            "FORMAT" => self.format = given.format()?,
            "DIALECT" => self.dialect.style = given.style()?,
            "COLLECTIONS" => self.dialect.literals = Some(given.literals()?),
            "TRIM" => self.dialect.trims = given.boolean()?,
            "SIBLINGS" => self.siblings = given.boolean()?,
            "REPLACE" => self.replaces = given.boolean()?,
            "ADD" => self.adds = given.boolean()?,
            "VERSIONS" => self.versions = given.versions()?,
            "RESUME" => self.resume = Some(given.boolean()?),
            "HEADER" => self.has_header = given.boolean()?,
            "DELIMITER" => self.dialect.delimiter = given.sign()?,
            "QUOTE" if given.value.is_empty() => self.dialect.has_quotes = Some(false),
            "QUOTE" => (self.dialect.quote, self.dialect.has_quotes) = (given.sign()?, Some(true)),
            "ESCAPE" => self.dialect.escape = given.sign()?,
            "NULL" => given.value.clone_into(&mut self.dialect.null),
            "BOOLSTYLE" => self.dialect.booleans = given.booleans()?,
            "DATETIMEFORMAT" => {
                let wanted = || given.wanted("a format such as '%d.%m.%Y %H:%M%z'");
                self.spelling.times = Some(TimeFormat::new(given.value).ok_or_else(wanted)?);
            }
            "SPELLING" => {
                let wanted = || given.wanted("a list such as 'born: dmy, price: comma'");
                self.spelling.set_conventions(given.value).ok_or_else(wanted)?;
            }
            "DECIMALSEP" => self.spelling.decimal = given.separator()?,
            "THOUSANDSSEP" => self.spelling.thousands = given.separator()?,
            "ENCODING" => self.encoding = given.encoding()?,
            "MAXATTEMPTS" => self.attempts_max = given.number("a positive number")?,
            "MAXREQUESTS" => {
                self.requests_max = given.up_to(REQUESTS_MAX, "a number from 1 to 4096")?;
            }
            "MAXBATCHSIZE" => {
                self.batch_rows = given.up_to(BATCH_ROWS_MAX, "a number from 1 to 1000")?;
            }
            "PAGESIZE" => self.page_rows = given.number("a number from 1 to 65535")?,
            "BEGINTOKEN" => self.begin_token = given.number("a token")?,
            "ENDTOKEN" => self.end_token = given.number("a token")?,
            "MAXROWS" => self.rows_max = given.bound()?,
            "SKIPROWS" => self.skip_rows = given.number("a number of rows")?,
            "SKIPCOLS" => {
                self.skip_columns = given.value.split(',').map(|it| it.trim().to_owned()).collect();
            }
            "MAXPARSEERRORS" => self.parse_errors_max = given.bound()?,
            "MAXINSERTERRORS" => self.insert_errors_max = given.bound()?,
            "ERRFILE" => self.error_file = Some(PathBuf::from(given.value)),
            "INGESTRATE" => self.rate_max = given.number("a positive number of rows")?,
            "CHUNKSIZE" => self.chunk_rows = given.chunk()?,
            "TTL" => self.ttl = Some(given.number("a number of seconds")?),
            other => debug_assert!(WITHOUT_EFFECT.contains(&other), "{other} has an effect"),
        }
        Ok(())
    }

    fn check(&self, way: Direction, file: Option<&Path>) -> Result<(), OptionError> {
        let Dialect { style, delimiter, quote, escape, null, .. } = &self.dialect;
        let is_special = |char: char| {
            [delimiter, quote, escape].iter().any(|sign| char::from(**sign) == char)
                || matches!(char, '\n' | '\r')
        };
        // An escape before an ordinary character is literal, so this marker is unambiguous.
        let is_sql_null =
            null == SQL_NULL && ![*delimiter, *quote].contains(&b'\\') && !is_special('N');
        let why = if delimiter == quote || delimiter == escape {
            "DELIMITER must differ from QUOTE and ESCAPE"
        } else if null.contains(is_special) && !is_sql_null {
            "NULL must not contain DELIMITER, QUOTE, ESCAPE or a line break"
        } else if self.spelling.thousands == Some(self.spelling.decimal.unwrap_or('.')) {
            "THOUSANDSSEP must differ from DECIMALSEP"
        } else if self.begin_token >= self.end_token {
            "BEGINTOKEN must be less than ENDTOKEN"
        } else if style.doubles_quotes() && self.is_given("ESCAPE") {
            "this DIALECT doubles quotes and has no ESCAPE"
        } else if self.dialect.has_quotes == Some(false) && !style.is_sql() {
            "QUOTE must be one ASCII character, except in DIALECT = 'mysql'"
        } else if way == Direction::To && *style != Style::Starling && !style.doubles_quotes() {
            "COPY TO writes DIALECT = 'starling', 'rfc4180' or 'spreadsheet'"
        } else if *style == Style::Spreadsheet && self.format == FileFormat::Jsonl {
            "DIALECT = 'spreadsheet' needs FORMAT = 'csv'"
        } else if self.dialect.trims && self.format == FileFormat::Jsonl {
            "TRIM needs FORMAT = 'csv'"
        } else if way == Direction::To && self.encoding.is_some() {
            "COPY TO writes UTF-8 only"
        } else if way == Direction::To && self.versions == Versions::Last {
            "COPY TO writes VERSIONS = 'all' or 'newest'"
        } else if self.siblings && self.versions != Versions::All {
            "SIBLINGS = true copies all versions, so it excludes VERSIONS = 'newest' and 'last'"
        } else if self.siblings && self.replaces {
            "SIBLINGS = true replaces only the exported versions, so it excludes REPLACE = true"
        } else if file.is_some_and(|it| has_extension(it, &["parquet"])) && !self.is_given("FORMAT")
        {
            "COPY neither reads nor writes Parquet: DuckDB converts it to and from JSON, see \
             docs/how-to/duckdb.md#parquet"
        } else if file.is_none() && self.resume == Some(true) {
            "RESUME needs a file"
        } else {
            return Ok(());
        };
        Err(OptionError::Together { why })
    }
}

/// Whether an export to this file is compressed.
pub(super) fn is_gzip(file: &Path) -> bool {
    file.extension().is_some_and(|it| it.eq_ignore_ascii_case("gz"))
}

/// Returns the extension that names a file's format, which may precede `.gz`.
fn content_extension(file: &Path) -> Option<&OsStr> {
    if is_gzip(file) { Path::new(file.file_stem()?).extension() } else { file.extension() }
}

fn has_extension(file: &Path, extensions: &[&str]) -> bool {
    let found = content_extension(file);
    found.is_some_and(|found| extensions.iter().any(|it| found.eq_ignore_ascii_case(it)))
}

/// An option's name and unparsed value.
struct RawOption<'a> {
    name: &'a str,
    value: &'a str,
}

impl RawOption<'_> {
    fn wanted(&self, wanted: &'static str) -> OptionError {
        let (name, value) = (self.name.to_owned(), self.value.to_owned());
        OptionError::Value { name, wanted, value }
    }

    fn boolean(&self) -> Result<bool, OptionError> {
        let is = |word: &str| self.value.eq_ignore_ascii_case(word);
        match (is("true"), is("false")) {
            (true, _) => Ok(true),
            (_, true) => Ok(false),
            _ => Err(self.wanted("true or false")),
        }
    }

    fn format(&self) -> Result<FileFormat, OptionError> {
        match &*self.value.to_ascii_lowercase() {
            "csv" => Ok(FileFormat::Csv),
            "jsonl" | "json" => Ok(FileFormat::Jsonl),
            _ => Err(self.wanted("'csv', 'json' or 'jsonl'")),
        }
    }

    fn versions(&self) -> Result<Versions, OptionError> {
        match &*self.value.to_ascii_lowercase() {
            "all" => Ok(Versions::All),
            "newest" => Ok(Versions::Newest),
            "last" => Ok(Versions::Last),
            _ => Err(self.wanted("'all', 'newest' or 'last'")),
        }
    }

    fn style(&self) -> Result<Style, OptionError> {
        let style = Style::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(self.value));
        style.ok_or_else(|| {
            self.wanted(
                "'starling', 'rfc4180', 'spreadsheet', 'cqlsh', 'dsbulk', 'postgresql' or 'mysql'",
            )
        })
    }

    fn literals(&self) -> Result<Literals, OptionError> {
        match &*self.value.to_ascii_lowercase() {
            "cql" => Ok(Literals::Cql),
            "python" => Ok(Literals::Python),
            _ => Err(self.wanted("'cql' or 'python'")),
        }
    }

    /// Parses one ASCII character other than a line break. A tab may be written `\t`.
    fn sign(&self) -> Result<u8, OptionError> {
        match self.value.as_bytes() {
            [sign] if sign.is_ascii() && !matches!(sign, b'\n' | b'\r') => Ok(*sign),
            b"\\t" => Ok(b'\t'),
            _ => Err(self.wanted("one ASCII character")),
        }
    }

    fn booleans(&self) -> Result<[String; 2], OptionError> {
        let wanted = || self.wanted("two words, such as 'True, False'");
        let (yes, no) = self.value.split_once(',').ok_or_else(wanted)?;
        let (yes, no) = (yes.trim(), no.trim());
        let is_plain = |word: &str| !word.is_empty() && word.chars().all(char::is_alphanumeric);
        let differ = !yes.eq_ignore_ascii_case(no);
        if is_plain(yes) && is_plain(no) && differ {
            Ok([yes.to_owned(), no.to_owned()])
        } else {
            Err(wanted())
        }
    }

    /// Parses a digit separator. An empty value gives `None`.
    fn separator(&self) -> Result<Option<char>, OptionError> {
        let mut chars = self.value.chars();
        match (chars.next(), chars.next()) {
            (None, _) => Ok(None),
            (Some(sign), None) if !sign.is_alphanumeric() && !matches!(sign, '-' | '+') => {
                Ok(Some(sign))
            }
            _ => Err(self.wanted("one separator character, such as ','")),
        }
    }

    fn encoding(&self) -> Result<Option<&'static Encoding>, OptionError> {
        let found = encoding::named(self.value);
        let found = found
            .ok_or_else(|| self.wanted("'utf8', 'cp1252', 'utf16' or another known encoding"))?;
        Ok(Some(found).filter(|found| *found != UTF_8))
    }

    fn number<N: FromStr>(&self, wanted: &'static str) -> Result<N, OptionError> {
        self.value.parse().map_err(|_| self.wanted(wanted))
    }

    /// Parses a limit, where -1 means unlimited.
    fn bound(&self) -> Result<u64, OptionError> {
        if self.value == "-1" { Ok(u64::MAX) } else { self.number("a number, or -1 for no limit") }
    }

    fn up_to(&self, max: usize, wanted: &'static str) -> Result<NonZeroUsize, OptionError> {
        let number: NonZeroUsize = self.number(wanted)?;
        if number.get() <= max { Ok(number) } else { Err(self.wanted(wanted)) }
    }

    fn chunk(&self) -> Result<NonZeroU32, OptionError> {
        let rows: NonZeroU32 = self.number("a number from 1 to 100000")?;
        if rows.get() <= CHUNK_ROWS_MAX {
            Ok(rows)
        } else {
            Err(self.wanted("a number from 1 to 100000"))
        }
    }
}

#[cfg(test)]
mod tests;
