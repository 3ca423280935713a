//! Generates tables of any shape and type, and the statements that fill them.

use harness::random::TestRng;

/// Each native type that has an order, with extreme and ordinary constants.
const NATIVES: &[(&str, &[&str])] = &[
    ("ascii", &["'a'", "'null'", "'a\\b, \"c\"'", "'-1'"]),
    ("bigint", &["0", "-9223372036854775808", "9007199254740993"]),
    ("blob", &["0x00", "0xff5c22", "0x0a"]),
    ("boolean", &["true", "false"]),
    ("date", &["'2020-02-29'", "'0001-01-01'", "0", "4294967295"]),
    ("decimal", &["0", "-1.5", "1e-40", "123456789012345678901234567890.1"]),
    ("double", &["0.1", "-0.0", "1e300", "5e-324", "NaN", "-Infinity"]),
    ("float", &["0.1", "-3.4e38", "NaN", "Infinity"]),
    ("inet", &["'127.0.0.1'", "'::1'", "'2001:db8::'", "'::ffff:1.2.3.4'"]),
    ("int", &["0", "-2147483648", "20170101"]),
    ("smallint", &["1", "-32768"]),
    ("time", &["'00:00:00'", "'23:59:59.999999999'"]),
    ("timestamp", &["0", "44196", "'2020-02-29 13:14:15.678'", "-9223372036854775808"]),
    ("timeuuid", &["50554d6e-29bb-11e5-b345-feff819cdc9f", "00000000-0000-1000-8000-000000000000"]),
    ("tinyint", &["0", "-128", "127"]),
    ("uuid", &["550e8400-e29b-41d4-a716-446655440000", "00000000-0000-0000-0000-000000000000"]),
    ("varint", &["0", "-123456789012345678901234567890"]),
];
const DURATIONS: &[&str] = &["0s", "-1h", "1y2mo3d4h5ns"];
/// Parts of text that have a meaning in CSV, CQL, JSON, Python or a spreadsheet.
const TEXT_PARTS: &[&str] = &[
    "a", "n", " ", ",", ";", ":", "\"", "''", "\\", "\\", "\n", "\r", "\t", "\0", "=", "-", "{",
    "]", ")", "null", "None", "N/A", "é😀", "\u{feff}", "\\N", "@f(", "|",
];
/// Whole texts that an import could take for a null, a formula, a header or the end of the data.
const TEXTS: &[&str] =
    &["\\N", "\\\\a", "=1", "\\=1", "+f(a, b)", " a", "a", "B", "c d", "j", "\\."];
/// Names of columns and fields.
const NAMES: &[&str] =
    &["a", "\"B\"", "\"c d\"", "\"e,\"\"f\"", "\"g: h\"", "\"=i\\\"", "j", "\"null\""];

#[derive(Debug, Clone)]
pub(crate) enum Kind {
    Native(&'static str, &'static [&'static str]),
    Text,
    List(Box<Kind>),
    Set(Box<Kind>),
    Map(Box<Kind>, Box<Kind>),
    Vector(Box<Kind>),
    Tuple(Vec<Kind>),
    User(String, Vec<Kind>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Partition,
    Clustering,
    Static,
    Regular,
}

/// A random table.
#[derive(Debug)]
pub(super) struct Schema {
    pub(super) table: String,
    pub(super) keeps_siblings: bool,
    /// The statements that create the table and its types.
    pub(super) definitions: Vec<String>,
    columns: Vec<(&'static str, Role, Kind)>,
}

impl Schema {
    /// Generates table number `turn`. The tables take the conflict modes in turn.
    pub(super) fn random(rng: &mut TestRng, turn: usize) -> Self {
        let conflict = ["siblings", "lww", "siblings", "merge"][turn % 4];
        let (table, keeps_siblings) = (format!("app.t{turn}"), conflict == "siblings");
        let mut schema =
            Self { table, keeps_siblings, definitions: Vec::new(), columns: Vec::new() };
        let clustering = rng.below(3);
        let statics = if clustering == 0 { 0 } else { rng.below(3) };
        let counts = [
            (Role::Partition, 1 + rng.below(2)),
            (Role::Clustering, clustering),
            (Role::Static, statics),
            (Role::Regular, rng.below(5)),
        ];
        let roles = counts.into_iter().flat_map(|(role, count)| vec![role; count]);
        let mut parts = Vec::new();
        for (name, role) in NAMES.iter().zip(roles) {
            let is_key = matches!(role, Role::Partition | Role::Clustering);
            let kind = schema.kind(rng, 3, is_key);
            let shown = kind.name(is_key || rng.below(3) == 0);
            parts.push(format!(
                "{name} {shown}{}",
                if role == Role::Static { " STATIC" } else { "" }
            ));
            schema.columns.push((name, role, kind));
        }
        let partition = format!("({})", schema.names(&[Role::Partition]).join(", "));
        let key = [vec![&*partition], schema.names(&[Role::Clustering])].concat().join(", ");
        let parts = parts.join(", ");
        let table = &schema.table;
        let create = format!(
            "CREATE TABLE {table} ({parts}, PRIMARY KEY ({key})) WITH conflict = '{conflict}'"
        );
        schema.definitions.push(create);
        schema
    }

    /// Generates a type, and defines the user-defined types in it.
    fn kind(&mut self, rng: &mut TestRng, depth: usize, is_ordered: bool) -> Kind {
        let choice = rng.below(if depth == 0 { 6 } else { 13 });
        let count = 1 + rng.below(3);
        let mut inner = |is_ordered| self.kind(rng, depth.saturating_sub(1), is_ordered);
        match choice {
            0 | 1 => Kind::Text,
            2 if !is_ordered && count == 1 => Kind::Native("duration", DURATIONS),
            2..=5 => {
                let (name, constants) = rng.of_these(NATIVES);
                Kind::Native(name, constants)
            }
            6 => Kind::List(inner(is_ordered).into()),
            7 => Kind::Set(inner(true).into()),
            8 => Kind::Map(inner(true).into(), inner(is_ordered).into()),
            9 => Kind::Vector(inner(is_ordered).into()),
            10 => Kind::Tuple((0..count).map(|_| inner(is_ordered)).collect()),
            _ => {
                let fields: Vec<Kind> = (0..count).map(|_| inner(is_ordered)).collect();
                let name =
                    format!("\"{}_U{}\"", &self.table["app.".len()..], self.definitions.len());
                let parts = field_names(&fields).zip(&fields);
                let parts = listed(parts.map(|(name, kind)| format!("{name} {}", kind.name(true))));
                self.definitions.push(format!("CREATE TYPE app.{name} ({parts})"));
                Kind::User(name, fields)
            }
        }
    }

    fn names(&self, roles: &[Role]) -> Vec<&'static str> {
        self.columns.iter().filter(|column| roles.contains(&column.1)).map(|it| it.0).collect()
    }

    /// The queries that together return everything that the table stores.
    pub(super) fn selects(&self) -> Vec<String> {
        let shared = self.names(&[Role::Partition, Role::Static]).join(", ");
        let table = &self.table;
        vec![format!("SELECT * FROM {table}"), format!("SELECT DISTINCT {shared} FROM {table}")]
    }

    /// Generates writes. Keys repeat, which creates siblings, and some partitions get no rows.
    pub(super) fn writes(&self, rng: &mut TestRng) -> Vec<String> {
        use Role::{Clustering, Partition, Regular, Static};
        let has_statics = !self.names(&[Static]).is_empty();
        let mut writes = Vec::new();
        for _ in 0..5 {
            let (partition, has_rows) =
                (self.values(rng, Partition), !has_statics || rng.below(3) > 0);
            let mut clustering = self.values(rng, Clustering);
            for _ in 0..=rng.below(4) {
                let mut cells = partition.clone();
                if !has_rows || rng.below(3) == 0 {
                    cells.extend(self.values(rng, Static));
                }
                if has_rows {
                    if rng.below(2) == 0 {
                        clustering = self.values(rng, Clustering);
                    }
                    cells.extend(clustering.clone());
                    cells.extend(self.values(rng, Regular));
                }
                let (names, values): (Vec<_>, Vec<_>) = cells.into_iter().unzip();
                let (table, names, values) = (&self.table, names.join(", "), values.join(", "));
                writes.push(format!("INSERT INTO {table} ({names}) VALUES ({values})"));
            }
        }
        writes
    }

    /// Generates values for the columns of one role.
    fn values(&self, rng: &mut TestRng, role: Role) -> Vec<(&'static str, String)> {
        let columns = self.columns.iter().filter(|column| column.1 == role).enumerate();
        let value = |(place, (name, _, kind)): (usize, &(&'static str, Role, Kind))| {
            let may_be_null = role == Role::Regular || (role == Role::Static && place > 0);
            let value = match kind.literal(rng, may_be_null) {
                empty if empty == "''" && role == Role::Partition => "'k'".to_owned(),
                value => value,
            };
            (*name, if may_be_null && rng.below(4) == 0 { "null".to_owned() } else { value })
        };
        columns.map(value).collect()
    }
}

/// Returns the definitions of user-defined types, and types that use them: each native type alone
/// and in each collection, and random nested types.
pub(crate) fn every_kind(rng: &mut TestRng) -> (Vec<String>, Vec<Kind>) {
    let mut kinds = vec![Kind::Native("duration", DURATIONS)];
    let natives = NATIVES.iter().map(|(name, constants)| Kind::Native(name, constants));
    for native in natives.chain([Kind::Text]) {
        let of = || Box::new(native.clone());
        kinds.extend([Kind::List(of()), Kind::Set(of()), Kind::Map(of(), of()), *of()]);
    }
    let mut schema = Schema::random(rng, 0);
    kinds.extend((0..50).map(|_| schema.kind(rng, 2, false)));
    (schema.definitions, kinds)
}

impl Kind {
    pub(crate) fn name(&self, is_frozen: bool) -> String {
        let name = match self {
            Self::Native(name, _) => return (*name).to_owned(),
            Self::Text => return "text".to_owned(),
            Self::Vector(of) => return format!("vector<{}, 2>", of.name(true)),
            Self::List(of) => format!("list<{}>", of.name(true)),
            Self::Set(of) => format!("set<{}>", of.name(true)),
            Self::Map(key, of) => format!("map<{}, {}>", key.name(true), of.name(true)),
            Self::Tuple(of) => format!("tuple<{}>", listed(of.iter().map(|of| of.name(true)))),
            Self::User(name, _) => name.clone(),
        };
        if is_frozen { format!("frozen<{name}>") } else { name }
    }

    /// Generates a literal. Unless `may_be_void` is set, it has an element or a field that is not
    /// null, so that it is stored even in a column that is not frozen.
    pub(crate) fn literal(&self, rng: &mut TestRng, may_be_void: bool) -> String {
        let count = usize::from(!may_be_void) + rng.below(3);
        let field = |rng: &mut TestRng, place, of: &Self| {
            let is_null = (may_be_void || place > 0) && rng.below(3) == 0;
            if is_null { "null".to_owned() } else { of.literal(rng, true) }
        };
        match self {
            Self::Native(_, constants) => (*rng.of_these(constants)).to_owned(),
            Self::Text if rng.below(3) == 0 => format!("'{}'", rng.of_these(TEXTS)),
            Self::Text => {
                format!(
                    "'{}'",
                    (0..2 * count).map(|_| *rng.of_these(TEXT_PARTS)).collect::<String>()
                )
            }
            Self::List(of) => format!("[{}]", listed((0..count).map(|_| of.literal(rng, true)))),
            Self::Set(of) => format!("{{{}}}", listed((0..count).map(|_| of.literal(rng, true)))),
            Self::Vector(of) => format!("[{}]", listed((0..2).map(|_| of.literal(rng, false)))),
            Self::Map(key, of) => {
                let pair = |_| format!("{}: {}", key.literal(rng, true), of.literal(rng, true));
                format!("{{{}}}", listed((0..count).map(pair)))
            }
            Self::Tuple(of) => {
                format!("({})", listed(of.iter().enumerate().map(|(at, of)| field(rng, at, of))))
            }
            Self::User(_, of) => {
                let fields = field_names(of).zip(of).enumerate();
                let pair = |(at, (name, of))| format!("{name}: {}", field(rng, at, of));
                format!("{{{}}}", listed(fields.map(pair)))
            }
        }
    }
}

/// Returns the field names of a user-defined type. They depend on the number of fields.
fn field_names(fields: &[Kind]) -> impl Iterator<Item = &'static str> {
    NAMES[[0, 7, 0, 2][fields.len()]..].iter().copied()
}

fn listed(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}
