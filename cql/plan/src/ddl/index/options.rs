//! Validates the class and the options of CREATE INDEX.
//!
//! Invariant: an option that would change query results in Cassandra is either implemented or
//! refused by name. Only options that tune Cassandra's storage are ignored.

use std::collections::BTreeMap;

use schema::{Analyzer, IndexClass, IndexTarget, Similarity};
use sql::{CreateIndex, Literal};
use types::CqlType;

use crate::error::IndexDefinitionError;
use crate::kept::plain;
use crate::system::INDEX_CLASS_OPTION;

/// The names of each class. They are compared in any case.
const CLASSES: [(&str, IndexClass); 5] = [
    ("legacy_local_table", IndexClass::Plain),
    ("sai", IndexClass::Sai),
    ("StorageAttachedIndex", IndexClass::Sai),
    ("org.apache.cassandra.index.sai.StorageAttachedIndex", IndexClass::Sai),
    ("org.apache.cassandra.index.sasi.SASIIndex", IndexClass::Sasi),
];

const SIMILARITIES: [(&str, Similarity); 3] = [
    ("cosine", Similarity::Cosine),
    ("dot_product", Similarity::DotProduct),
    ("euclidean", Similarity::Euclidean),
];

/// The ignored options of storage-attached indexes.
const SAI_TUNING: [&str; 7] = [
    "alpha",
    "construction_beam_width",
    "enable_hierarchy",
    "maximum_node_connections",
    "neighborhood_overflow",
    "optimize_for",
    "source_model",
];

/// The ignored options of SASI.
const SASI_TUNING: [&str; 1] = ["max_compaction_flush_memory_in_mb"];

/// The Java package of SASI's analyzers.
const SASI_ANALYZERS: &str = "org.apache.cassandra.index.sasi.analyzer.";

const TEXT: &str = "text, and to the text elements, keys or values of a non-frozen collection";

/// The maximum length of a name or value in an error message, in characters.
const QUOTED_CHARS_MAX: usize = 128;

/// The validated options of an index.
#[derive(Default)]
pub(super) struct IndexOptions {
    pub(super) analyzer: Analyzer,
    pub(super) similarity: Option<Similarity>,
    /// The options as they were given, and the class name of a custom index.
    pub(super) stored: BTreeMap<String, String>,
}

/// The kind of values that an index covers, which decides the options that apply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexedValues {
    Text,
    Vectors,
    Other,
}

/// Resolves the class after USING.
pub(super) fn class(create: &CreateIndex) -> Result<IndexClass, IndexDefinitionError> {
    match &create.class {
        Some(name) => find(&CLASSES, name)
            .ok_or_else(|| IndexDefinitionError::UnknownClass { class: truncate(name) }),
        None if create.is_custom => Err(IndexDefinitionError::ClassMissing),
        None => Ok(IndexClass::Plain),
    }
}

impl IndexOptions {
    pub(super) fn read(
        create: &CreateIndex,
        class: IndexClass,
        values: IndexedValues,
    ) -> Result<Self, IndexDefinitionError> {
        let pair = |(name, value): &(Literal, Literal)| plain(name).zip(plain(value));
        let given: Option<BTreeMap<_, _>> = create.options.iter().map(pair).collect();
        let mut stored = given.ok_or(IndexDefinitionError::OptionForm)?;
        let reader = OptionReader { unread: stored.clone(), values };
        let (analyzer, similarity) = match class {
            IndexClass::Plain if stored.is_empty() => return Ok(Self::default()),
            IndexClass::Plain => return Err(IndexDefinitionError::OptionsWithoutClass),
            IndexClass::Sai => reader.read_sai()?,
            IndexClass::Sasi => (reader.read_sasi()?, None),
        };
        stored.extend(create.class.clone().map(|name| (INDEX_CLASS_OPTION.to_owned(), name)));
        Ok(Self { analyzer, similarity, stored })
    }
}

impl IndexedValues {
    pub(super) fn of(column: &CqlType, target: IndexTarget) -> Self {
        let indexed = match (target, column) {
            (IndexTarget::Keys, CqlType::Map(of, _))
            | (IndexTarget::Values, CqlType::List(of) | CqlType::Set(of) | CqlType::Map(_, of)) => {
                of
            }
            _ => column,
        };
        match (indexed, column.thawed()) {
            (CqlType::Text | CqlType::Ascii, _) => Self::Text,
            (_, CqlType::Vector(..)) => Self::Vectors,
            _ => Self::Other,
        }
    }
}

/// Consumes the options that a class knows. Any option that remains is refused.
struct OptionReader {
    unread: BTreeMap<String, String>,
    values: IndexedValues,
}

impl OptionReader {
    fn read_sai(mut self) -> Result<(Analyzer, Option<Similarity>), IndexDefinitionError> {
        let analyzer = Analyzer {
            ignores_case: self.text_flag("case_sensitive")? == Some(false),
            normalizes: self.text_flag("normalize")? == Some(true),
            folds_to_ascii: self.text_flag("ascii")? == Some(true),
            delimiter: None,
        };
        let similarity = self.similarity()?;
        self.finish(&SAI_TUNING, "StorageAttachedIndex")?;
        Ok((analyzer, similarity))
    }

    fn similarity(&mut self) -> Result<Option<Similarity>, IndexDefinitionError> {
        let option = "similarity_function";
        match (self.unread.remove(option), self.values == IndexedValues::Vectors) {
            (None, is_vector) => Ok(is_vector.then_some(Similarity::Cosine)),
            (Some(given), true) => find(&SIMILARITIES, &given)
                .map(Some)
                .ok_or_else(|| invalid(option, &given, "cosine, dot_product or euclidean")),
            (Some(_), false) => {
                Err(IndexDefinitionError::Inapplicable { option, applies_to: "vectors" })
            }
        }
    }

    fn read_sasi(mut self) -> Result<Analyzer, IndexDefinitionError> {
        let unsupported = |option, given: &str, supported| IndexDefinitionError::UnsupportedSasi {
            option,
            given: truncate(given),
            supported,
        };
        // SPARSE only changes how Cassandra stores values that are not text.
        let is_text = self.values == IndexedValues::Text;
        if let Some(mode) = self.unread.remove("mode")
            && !mode.eq_ignore_ascii_case("PREFIX")
            && (is_text || !mode.eq_ignore_ascii_case("SPARSE"))
        {
            return Err(unsupported("mode", &mode, "PREFIX"));
        }
        let is_analyzed = self.flag("analyzed")? != Some(false);
        self.require_text("analyzer_class")?;
        let (analyzer, name) = match self.unread.remove("analyzer_class") {
            None => (Analyzer::default(), "SASI without an analyzer_class"),
            Some(class) => match class.strip_prefix(SASI_ANALYZERS) {
                Some("NonTokenizingAnalyzer") => (self.non_tokenizing()?, "NonTokenizingAnalyzer"),
                Some("DelimiterAnalyzer") => (self.delimited()?, "DelimiterAnalyzer"),
                _ => {
                    let supported = "the full name of NonTokenizingAnalyzer or DelimiterAnalyzer";
                    return Err(unsupported("analyzer_class", &class, supported));
                }
            },
        };
        self.finish(&SASI_TUNING, name)?;
        Ok(if is_analyzed { analyzer } else { Analyzer::default() })
    }

    /// Conversion to either case applies to values and queries alike, so both ignore case.
    fn non_tokenizing(&mut self) -> Result<Analyzer, IndexDefinitionError> {
        let conversions = [self.flag("normalize_lowercase")?, self.flag("normalize_uppercase")?];
        let converts = conversions.contains(&Some(true));
        let is_sensitive = self.flag("case_sensitive")?;
        if converts && is_sensitive == Some(true) {
            let expected = "false, because the case is normalized";
            return Err(invalid("case_sensitive", "true", expected));
        }
        let ignores_case = converts || is_sensitive == Some(false);
        Ok(Analyzer { ignores_case, ..Analyzer::default() })
    }

    fn delimited(&mut self) -> Result<Analyzer, IndexDefinitionError> {
        let delimiter = match self.unread.remove("delimiter") {
            Some(given) => {
                given.parse().map_err(|_| invalid("delimiter", &given, "one character"))?
            }
            None => ',',
        };
        Ok(Analyzer { delimiter: Some(delimiter), ..Analyzer::default() })
    }

    fn text_flag(&mut self, option: &'static str) -> Result<Option<bool>, IndexDefinitionError> {
        self.require_text(option)?;
        self.flag(option)
    }

    fn flag(&mut self, option: &'static str) -> Result<Option<bool>, IndexDefinitionError> {
        let parse = |given: String| {
            find(&[("true", true), ("false", false)], &given)
                .ok_or_else(|| invalid(option, &given, "true or false"))
        };
        self.unread.remove(option).map(parse).transpose()
    }

    /// Fails if `option` is given for an index on values that are not text.
    fn require_text(&self, option: &'static str) -> Result<(), IndexDefinitionError> {
        if self.values != IndexedValues::Text && self.unread.contains_key(option) {
            return Err(IndexDefinitionError::Inapplicable { option, applies_to: TEXT });
        }
        Ok(())
    }

    fn finish(self, ignored: &[&str], by: &'static str) -> Result<(), IndexDefinitionError> {
        match self.unread.keys().find(|option| !ignored.contains(&option.as_str())) {
            Some(option) => {
                Err(IndexDefinitionError::UnknownOption { option: truncate(option), by })
            }
            None => Ok(()),
        }
    }
}

/// Looks up a name in any case.
fn find<T: Copy>(names: &[(&str, T)], given: &str) -> Option<T> {
    names.iter().find(|(name, _)| name.eq_ignore_ascii_case(given)).map(|(_, value)| *value)
}

fn invalid(option: &'static str, given: &str, expected: &'static str) -> IndexDefinitionError {
    IndexDefinitionError::OptionValue { option, given: truncate(given), expected }
}

fn truncate(text: &str) -> String {
    text.chars().take(QUOTED_CHARS_MAX).collect()
}
