//! The grammar of terms and selectors. It follows the types, so that most of them are valid.

use super::generator::Generator;

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Int,
    Text,
    Blob,
    Varint,
    Decimal,
    List,
    Set,
    Map,
    Tuple,
    /// A list of a user-defined type with [`FIELDS`] fields.
    Records,
}

pub(super) const FIELDS: usize = 100;

/// The name, type and kind of each regular column.
pub(super) const COLUMNS: &[(&str, &str, Kind)] = &[
    ("n", "int", Kind::Int),
    ("t", "text", Kind::Text),
    ("s", "text static", Kind::Text),
    ("b", "blob", Kind::Blob),
    ("i", "varint", Kind::Varint),
    ("x", "decimal", Kind::Decimal),
    ("l", "list<text>", Kind::List),
    ("e", "set<int>", Kind::Set),
    ("m", "map<text, text>", Kind::Map),
    ("u", "tuple<text, int>", Kind::Tuple),
    ("r", "list<frozen<record>>", Kind::Records),
];

/// Where an expression stands, and how many more levels it may have.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    /// Whether it may name columns.
    pub(super) is_selector: bool,
    pub(super) levels: usize,
}

impl Generator {
    /// Generates a value of a write or of a relation.
    pub(super) fn term(&mut self, kind: Kind) -> String {
        let levels = self.pick(&[0, 1, 1, 2]);
        self.expression(kind, Place { is_selector: false, levels })
    }

    /// Generates an item of a selection list.
    pub(super) fn selector(&mut self) -> String {
        let place = Place { is_selector: true, levels: self.pick(&[0, 0, 1, 2]) };
        let (column, ..) = self.pick(COLUMNS);
        match self.below(14) {
            12 | 13 => self.pick(&["t", "max(t)", column]).to_owned(),
            0 => "*".to_owned(),
            1 => self.pick(&["count(*)", "context()", "token(k, p)", "now()", "l[1..]"]).to_owned(),
            2 => format!("{}({column})", self.pick(&["writetime", "maxwritetime", "ttl"])),
            3 => format!("{}({})", self.pick(&["min", "max", "count"]), self.any(place)),
            4 => format!("to_json([{}])", self.many(", ", |_| format!("max({column})"))),
            5 => {
                format!("{}({})", self.pick(&["sum", "avg"]), self.expression(Kind::Decimal, place))
            }
            _ => self.any(place),
        }
    }

    /// Generates an expression of any type.
    fn any(&mut self, place: Place) -> String {
        let (_, name, kind) = self.pick(COLUMNS);
        let inner = self.expression(kind, place);
        let is_named = kind == Kind::Records || name.contains("static");
        let inner = if is_named { inner } else { format!("({name}) ({inner})") };
        match self.below(14) {
            0 => self.nested("[", &inner, "]"),
            1 => self.nested("{", &inner, ": 1}"),
            2 => format!("({}, 1)", self.many(", ", |_| inner.clone())),
            3 => format!("[{}]", self.many(", ", |_| inner.clone())),
            4 => {
                let dimensions = format!(", {}>", self.pick(&[2, 100, 8_192]));
                format!("mask_default(({}) null)", self.nested("vector<", "float", &dimensions))
            }
            _ => inner,
        }
    }

    fn expression(&mut self, kind: Kind, place: Place) -> String {
        let Some(levels) = place.levels.checked_sub(1) else { return self.leaf(kind, place) };
        let place = Place { levels, ..place };
        let of = |generator: &mut Self, kind| generator.expression(kind, place);
        match (kind, self.below(5)) {
            (Kind::Text, 0 | 1) => {
                let inner = self.any(place);
                self.nested("to_json(", &inner, ")")
            }
            (Kind::Text, 2) => self.many(" + ", |it| of(it, kind)),
            (Kind::Text, 3) => format!("mask_inner((text) {}, 1, 1, '🐦')", of(self, kind)),
            (Kind::Text, _) => format!("CAST({} AS text)", of(self, Kind::Varint)),
            (Kind::Blob, 0 | 1) => format!("mask_hash({})", self.any(place)),
            (Kind::Blob, _) => format!("text_as_blob({})", of(self, Kind::Text)),
            (Kind::Int, _) => format!("collection_count([{}])", self.any(place)),
            (Kind::Decimal, 0) => {
                format!("{}({})", self.pick(&["exp", "log", "round"]), of(self, kind))
            }
            (Kind::Varint | Kind::Decimal, _) => {
                let operator = self.pick(&[" + ", " * ", " / ", " % "]);
                self.many(operator, |it| of(it, kind))
            }
            (_, 0) if !place.is_selector => format!("from_json('{}')", self.json(kind)),
            (Kind::List, _) => format!("[{}]", self.many(", ", |it| of(it, Kind::Text))),
            (Kind::Set, _) => format!("{{{}}}", self.many(", ", |_| "#".to_owned())),
            (Kind::Map, _) => {
                format!("{{{}}}", self.many(", ", |it| format!("'#': {}", of(it, Kind::Text))))
            }
            (Kind::Tuple, _) => format!("({}, {})", of(self, Kind::Text), of(self, Kind::Int)),
            (Kind::Records, _) if place.is_selector => "r[0..]".to_owned(),
            (Kind::Records, _) => {
                format!("[{}]", self.many(", ", |it| format!("{{f1: {}}}", of(it, Kind::Text))))
            }
        }
    }

    /// Generates a column, a marker or a literal.
    fn leaf(&mut self, kind: Kind, place: Place) -> String {
        if place.is_selector && (kind == Kind::Records || !self.one_in(5)) {
            let columns: Vec<_> = COLUMNS.iter().filter(|column| column.2 == kind).collect();
            return self.pick(&columns).0.to_owned();
        }
        match kind {
            Kind::Text if self.has_markers => ":text".to_owned(),
            Kind::Blob if self.has_markers => ":blob".to_owned(),
            Kind::List if self.has_markers => ":list".to_owned(),
            Kind::Set if self.has_markers => ":ints".to_owned(),
            Kind::Int => self.pick(&["0", "1", "-2147483648", "2147483647"]).to_owned(),
            Kind::Text => format!("'{}'", self.pick(&["x", "\"", "\u{1}"]).repeat(self.length())),
            Kind::Blob => format!("0x{}", "00".repeat(self.length())),
            Kind::Varint => "9".repeat(self.pick(&[1, 20, 1_000, 60_000])),
            Kind::Decimal => self.pick(&["1.5", "1e300", "1e-9999", "1e2000000000"]).to_owned(),
            Kind::List => "['a', 'b']".to_owned(),
            Kind::Set => "{1, 2}".to_owned(),
            Kind::Map => "{'a': 'b'}".to_owned(),
            Kind::Tuple => "('a', 1)".to_owned(),
            Kind::Records => "[{f0: 'a'}]".to_owned(),
        }
    }

    /// Generates a JSON value.
    pub(super) fn json(&mut self, kind: Kind) -> String {
        let mut list = |item: &str| {
            let more = self.pick(&[1, 1, 30]);
            format!("[{}]", self.many(",", |_| vec![item; more].join(",")))
        };
        match kind {
            Kind::List => list("\"\""),
            Kind::Set => list("#"),
            Kind::Records => list("{}"),
            Kind::Map => format!("{{{}}}", self.many(",", |_| "\"#\":\"\"".to_owned())),
            Kind::Tuple => self.nested("[", "\"a\"", "]"),
            Kind::Text => format!("\"{}\"", "x".repeat(self.length())),
            Kind::Blob => "\"0x00\"".to_owned(),
            Kind::Int | Kind::Varint | Kind::Decimal => "9".repeat(1 + self.length()),
        }
    }
}
