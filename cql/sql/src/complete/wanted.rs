//! Completion rules: what the grammar allows after the tokens typed so far.

mod index;
mod role;
mod view;

use super::Token;

/// A category of completion candidates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Wanted {
    /// A keyword, or several that belong together.
    Word(&'static str),
    /// Punctuation or other text that is inserted verbatim.
    Sign(&'static str),
    Keyspaces,
    /// The tables of a keyspace. For `None`, the current keyspace's tables and all keyspaces.
    Tables(Option<String>),
    /// The columns of the statement's table.
    Columns,
    Functions,
    Types,
    Levels,
}

use Wanted::{Columns, Functions, Keyspaces, Levels, Sign, Tables, Types, Word};

/// The first words of statements.
const STATEMENTS: [&str; 16] = [
    "SELECT",
    "INSERT INTO",
    "UPDATE",
    "DELETE",
    "BEGIN",
    "CREATE",
    "ALTER",
    "DROP",
    "TRUNCATE",
    "USE",
    "CHECK",
    "DESCRIBE",
    "GRANT",
    "REVOKE",
    "LIST",
    "ADD IDENTITY",
];

/// The clauses that can follow the table of a SELECT.
const TAIL: [&str; 7] =
    ["WHERE", "GROUP BY", "ORDER BY", "PER PARTITION LIMIT", "LIMIT", "ALLOW FILTERING", "USING"];

/// The subjects of DESCRIBE.
const DESCRIBED: [&str; 12] = [
    "AGGREGATES",
    "CLUSTER",
    "FULL SCHEMA",
    "FUNCTIONS",
    "INDEX",
    "KEYSPACE",
    "KEYSPACES",
    "MATERIALIZED VIEW",
    "SCHEMA",
    "TABLE",
    "TABLES",
    "TYPES",
];

/// Returns what can follow `line`. `in_batch` is set if the statement is inside a batch.
pub(super) fn wanted(line: &[Token<'_>], in_batch: bool) -> Vec<Wanted> {
    let Some((first, rest)) = line.split_first() else {
        return if in_batch { in_a_batch() } else { words(&STATEMENTS) };
    };
    let is = |keyword: &str| first.is(keyword);
    if (is("CREATE") || is("ALTER") || is("DROP"))
        && let Some(wanted) = role::definition(*first, rest)
    {
        wanted
    } else if matches!(rest, [only] if only.is("MATERIALIZED")) {
        words(&["VIEW"])
    } else if is("SELECT") {
        select(line)
    } else if is("INSERT") {
        insert(line, in_batch)
    } else if is("UPDATE") {
        update(line)
    } else if is("DELETE") {
        delete(line)
    } else if is("CHECK") {
        check(rest)
    } else if is("BEGIN") {
        begin(rest)
    } else if is("APPLY") {
        one_of(rest, &["BATCH"])
    } else if is("CREATE") {
        create(rest)
    } else if is("ALTER") {
        alter(rest)
    } else if is("DROP") {
        drop(rest)
    } else if is("TRUNCATE") {
        match rest {
            [first, name @ ..] if first.is("TABLE") => table(name, Vec::new()),
            _ => table(rest, Vec::new()),
        }
    } else if is("USE") {
        if rest.is_empty() { vec![Keyspaces] } else { Vec::new() }
    } else if is("DESCRIBE") || is("DESC") {
        describe(rest)
    } else if is("LIST") {
        role::list(rest)
    } else if is("GRANT") {
        role::grant(rest, "TO")
    } else if is("REVOKE") {
        role::grant(rest, "FROM")
    } else if is("ADD") {
        role::add_identity(rest)
    } else {
        Vec::new()
    }
}

fn words(keywords: &[&'static str]) -> Vec<Wanted> {
    keywords.iter().copied().map(Word).collect()
}

fn one_of(rest: &[Token<'_>], keywords: &[&'static str]) -> Vec<Wanted> {
    if rest.is_empty() { words(keywords) } else { Vec::new() }
}

fn in_a_batch() -> Vec<Wanted> {
    words(&["INSERT INTO", "UPDATE", "DELETE", "CHECK", "APPLY BATCH"])
}

/// Returns the number of unclosed parentheses in `line`.
fn depth(line: &[Token<'_>]) -> usize {
    line.iter().fold(0, depth_behind)
}

/// Returns the parenthesis depth after `token`, given the depth before it.
fn depth_behind(depth: usize, token: &Token<'_>) -> usize {
    match token {
        Token::Sign('(') => depth + 1,
        Token::Sign(')') => depth.saturating_sub(1),
        _ => depth,
    }
}

/// Returns the last of `keywords` that occurs outside parentheses, and the tokens after it.
fn clause<'a>(line: &'a [Token<'a>], keywords: &[&'static str]) -> (&'static str, &'a [Token<'a>]) {
    let (mut found, mut depth) = (("", line), 0);
    for (place, token) in line.iter().enumerate() {
        depth = depth_behind(depth, token);
        if let Some(keyword) = keywords.iter().find(|keyword| depth == 0 && token.is(keyword)) {
            found = (keyword, &line[place + 1..]);
        }
    }
    found
}

/// Whether an item of a list begins here.
fn begins_item(rest: &[Token<'_>]) -> bool {
    matches!(rest.last(), None | Some(Token::Sign(',' | '(')))
        || rest.last().is_some_and(|last| last.is("DISTINCT"))
}

/// Completes a table name, and then offers `then`.
fn table(rest: &[Token<'_>], then: Vec<Wanted>) -> Vec<Wanted> {
    match rest {
        [] => vec![Tables(None)],
        [keyspace, Token::Sign('.')] => vec![Tables(keyspace.name())],
        [one] if one.is_name() => then,
        [_, Token::Sign('.'), one] if one.is_name() => then,
        _ => Vec::new(),
    }
}

/// Completes the relations after WHERE, and then offers `then`.
fn relations(rest: &[Token<'_>], then: &[&'static str]) -> Vec<Wanted> {
    if depth(rest) > 0 {
        let open = rest.iter().rposition(|token| *token == Token::Sign('('));
        let before = open.and_then(|open| rest.get(open.checked_sub(1)?));
        let is_of_columns =
            before.is_none_or(|it| it.is("TOKEN") || it.is("AND")) && begins_item(rest);
        return if is_of_columns { vec![Columns] } else { Vec::new() };
    }
    match rest {
        [] => vec![Columns, Sign("token(")],
        [.., last] if last.is("AND") => vec![Columns, Sign("token(")],
        [.., last] if last.is("CONTAINS") => words(&["KEY"]),
        [.., Token::Sign('=' | '<' | '>')] => Vec::new(),
        [.., last] if last.is("IN") || last.is("LIKE") => Vec::new(),
        [one] if one.is_name() => words(&["IN", "CONTAINS"]),
        [.., before, one] if before.is("AND") && one.is_name() => words(&["IN", "CONTAINS"]),
        _ => [&["AND"], then].concat().into_iter().map(Word).collect(),
    }
}

/// Completes the WHERE clause of a SELECT, which has more operators than that of a write.
fn filters(rest: &[Token<'_>], then: &[&'static str]) -> Vec<Wanted> {
    let operators = || words(&["IN", "NOT IN", "CONTAINS", "LIKE", "IS NULL", "IS NOT NULL"]);
    match rest {
        _ if depth(rest) > 0 => relations(rest, &[]),
        [.., before, last] if before.is("IS") && last.is("NOT") => words(&["NULL"]),
        [.., last] if last.is("IS") => words(&["NULL", "NOT NULL"]),
        [.., last] if last.is("NOT") => words(&["IN"]),
        [one] if one.is_name() => operators(),
        [.., before, one] if before.is("AND") && one.is_name() => operators(),
        _ => relations(rest, then),
    }
}

/// Completes the IF clause of an UPDATE or DELETE.
fn conditions(rest: &[Token<'_>]) -> Vec<Wanted> {
    match rest {
        [] => vec![Word("EXISTS"), Columns],
        [only] if only.is("EXISTS") => Vec::new(),
        [.., last] if last.is("AND") => vec![Columns],
        _ => relations(rest, &[]),
    }
}

/// Completes the attributes after USING, and then offers `then`.
fn using(rest: &[Token<'_>], attributes: &[&'static str], then: &[&'static str]) -> Vec<Wanted> {
    match rest.last() {
        None => words(attributes),
        Some(last) if last.is("AND") => words(attributes),
        Some(last) if last.is("CONSISTENCY") => vec![Levels],
        Some(last) if last.is("IDEMPOTENCY") => words(&["KEY"]),
        Some(last) if last.is("CHANGES") => words(&["AFTER"]),
        Some(last) if last.is("KEY") || last.is("AFTER") => Vec::new(),
        Some(last) if attributes.iter().any(|attribute| last.is(attribute)) => Vec::new(),
        Some(_) => [&["AND"], then].concat().into_iter().map(Word).collect(),
    }
}

/// The USING attributes of an UPDATE. Other statements take the first ones.
const ATTRIBUTES: [&str; 6] =
    ["CONTEXT", "CONSISTENCY", "TTL", "EXPIRY", "TIMESTAMP", "IDEMPOTENCY"];

fn select(line: &[Token<'_>]) -> Vec<Wanted> {
    let (keyword, rest) = clause(
        line,
        &["SELECT", "FROM", "WHERE", "GROUP", "ORDER", "PER", "LIMIT", "ALLOW", "USING"],
    );
    match keyword {
        "SELECT" if begins_item(rest) => {
            let mut wanted = vec![Columns, Sign("*"), Functions];
            if rest.is_empty() {
                wanted.push(Word("DISTINCT"));
            }
            wanted
        }
        "SELECT" if depth(rest) > 0 => Vec::new(),
        "SELECT" => words(&["FROM", "AS"]),
        "FROM" => table(rest, words(&TAIL)),
        "WHERE" => filters(rest, &TAIL[1..]),
        "GROUP" | "ORDER" => match rest {
            [] => words(&["BY"]),
            [.., last] if last.is("BY") || *last == Token::Sign(',') => vec![Columns],
            [.., last] if last.is("ANN") && rest.len() > 2 => words(&["OF"]),
            [.., before, last] if before.is("ANN") && last.is("OF") => Vec::new(),
            _ if rest.iter().any(|token| token.is("OF")) => words(&["LIMIT"]),
            [_, _] if keyword == "ORDER" => {
                words(&["ASC", "DESC", "ANN OF", "LIMIT", "ALLOW FILTERING", "USING"])
            }
            _ if keyword == "ORDER" => words(&["ASC", "DESC", "LIMIT", "ALLOW FILTERING", "USING"]),
            _ => words(&TAIL[2..]),
        },
        "PER" => one_of(rest, &["PARTITION LIMIT"]),
        "LIMIT" if rest.is_empty() => Vec::new(),
        "LIMIT" => words(&["LIMIT", "ALLOW FILTERING", "USING"]),
        "ALLOW" if rest.is_empty() => words(&["FILTERING"]),
        "ALLOW" => words(&["USING"]),
        _ if rest.last().is_some_and(|last| last.is("CONSISTENCY")) => vec![Levels, Word("SERIAL")],
        _ => using(rest, &["CONTEXT", "CONSISTENCY", "CHANGES"], &["WHERE", "LIMIT"]),
    }
}

/// Completes the list after RETURNING.
fn returning(rest: &[Token<'_>]) -> Vec<Wanted> {
    if begins_item(rest) { vec![Columns, Sign("*"), Functions] } else { Vec::new() }
}

/// A batch cannot have `INSERT … SELECT`, and only that statement has `OR REPLACE`.
fn insert(line: &[Token<'_>], in_batch: bool) -> Vec<Wanted> {
    if let Some(query) = line.iter().position(|token| token.is("SELECT")) {
        return select(&line[query..]);
    }
    let replaces = line.get(1).is_some_and(|token| token.is("OR"));
    let values = (!replaces).then_some(Word("VALUES"));
    let query = (!in_batch).then_some(Word("SELECT"));
    let (keyword, rest) = clause(line, &["INSERT", "INTO", "VALUES", "IF", "USING", "RETURNING"]);
    match keyword {
        "INSERT" => match rest {
            [] if !in_batch => words(&["INTO", "OR REPLACE INTO"]),
            [_] if replaces => words(&["REPLACE INTO"]),
            _ => words(&["INTO"]),
        },
        "INTO" => match rest.iter().position(|token| *token == Token::Sign('(')) {
            None => table(rest, [Sign("(")].into_iter().chain(query).collect()),
            Some(_) if depth(rest) == 0 => values.into_iter().chain(query).collect(),
            Some(_) if begins_item(rest) => vec![Columns],
            Some(_) => Vec::new(),
        },
        "VALUES" if rest.is_empty() => vec![Sign("(")],
        "VALUES" if depth(rest) > 0 => Vec::new(),
        "VALUES" => words(&["IF NOT EXISTS", "USING", "RETURNING"]),
        "IF" if rest.is_empty() => words(&["NOT EXISTS"]),
        "IF" if rest.len() == 1 => words(&["EXISTS"]),
        "IF" => words(&["USING"]),
        "USING" => using(rest, &ATTRIBUTES[..5], &["RETURNING"]),
        _ => returning(rest),
    }
}

fn update(line: &[Token<'_>]) -> Vec<Wanted> {
    let (keyword, rest) = clause(line, &["UPDATE", "USING", "SET", "WHERE", "IF", "RETURNING"]);
    match keyword {
        "UPDATE" => table(rest, words(&["SET", "USING"])),
        "USING" => using(rest, &ATTRIBUTES, &["SET"]),
        "SET" => match rest {
            [] | [.., Token::Sign(',' | '=')] => vec![Columns],
            [one] | [.., Token::Sign(','), one] if one.is_name() => vec![Sign("=")],
            _ => words(&["WHERE"]),
        },
        "WHERE" => relations(rest, &["IF", "RETURNING"]),
        "IF" => conditions(rest),
        _ => returning(rest),
    }
}

fn delete(line: &[Token<'_>]) -> Vec<Wanted> {
    let (keyword, rest) = clause(line, &["DELETE", "FROM", "USING", "WHERE", "IF", "RETURNING"]);
    match keyword {
        "DELETE" if rest.is_empty() => vec![Word("FROM"), Columns],
        "DELETE" if begins_item(rest) => vec![Columns],
        "DELETE" => words(&["FROM"]),
        "FROM" => table(rest, words(&["WHERE", "USING"])),
        "USING" => using(rest, &["CONTEXT", "CONSISTENCY", "TIMESTAMP"], &["WHERE"]),
        "WHERE" => relations(rest, &["IF", "RETURNING"]),
        "IF" => conditions(rest),
        _ => returning(rest),
    }
}

fn check(rest: &[Token<'_>]) -> Vec<Wanted> {
    match clause(rest, &["WHERE", "IF"]) {
        ("WHERE", rest) => relations(rest, &["IF"]),
        ("IF", []) => vec![Word("EXISTS"), Word("NOT EXISTS"), Columns],
        ("IF", [not, rest @ ..]) if not.is("NOT") => one_of(rest, &["EXISTS"]),
        ("IF", rest) => conditions(rest),
        _ => table(rest, words(&["WHERE"])),
    }
}

fn begin(rest: &[Token<'_>]) -> Vec<Wanted> {
    match rest.iter().position(|token| token.is("BATCH")) {
        None if rest.is_empty() => words(&["BATCH", "UNLOGGED BATCH"]),
        None => words(&["BATCH"]),
        Some(place) => {
            let verbs = ["INSERT", "UPDATE", "DELETE", "CHECK"];
            let is_verb = |token: &Token<'_>| verbs.iter().any(|verb| token.is(verb));
            match rest[place + 1..].iter().position(is_verb) {
                Some(verb) => wanted(&rest[place + 1 + verb..], true),
                None => in_a_batch(),
            }
        }
    }
}

fn create(rest: &[Token<'_>]) -> Vec<Wanted> {
    match rest {
        [] => words(&[
            "KEYSPACE",
            "TABLE",
            "INDEX",
            "CUSTOM INDEX",
            "MATERIALIZED VIEW",
            "ROLE",
            "USER",
        ]),
        [first, _, rest @ ..] if first.is("MATERIALIZED") => view::create(rest),
        [first] if first.is("CUSTOM") => words(&["INDEX"]),
        [first, _, rest @ ..] if first.is("CUSTOM") => index::create(rest),
        [first, rest @ ..] if first.is("INDEX") => index::create(rest),
        [first, ..] if first.is("KEYSPACE") => properties(&rest[1..], KEYSPACE_PROPERTIES),
        [first, ..] if first.is("TABLE") => create_table(&rest[1..]),
        _ => Vec::new(),
    }
}

/// The options of keyspaces, and how their values begin.
const KEYSPACE_PROPERTIES: &[&str] =
    &["replication = {'class': '", "durable_writes = ", "conflict = '", "sloppy_quorum = "];

/// The options of tables.
const TABLE_PROPERTIES: &[&str] = &[
    "CLUSTERING ORDER BY (",
    "comment = '",
    "conflict = '",
    "conditional_only = ",
    "default_time_to_live = ",
    "sloppy_quorum = ",
    "sloppy_reads = ",
];

/// Completes IF NOT EXISTS before the name of a created or altered object, and options after it.
fn properties(rest: &[Token<'_>], options: &[&'static str]) -> Vec<Wanted> {
    let (keyword, behind) = clause(rest, &["WITH", "AND"]);
    let named = rest.iter().any(|token| !["IF", "NOT", "EXISTS"].iter().any(|it| token.is(it)));
    match (keyword, behind) {
        ("", []) => words(&["IF NOT EXISTS"]),
        ("", [.., last]) if last.is("IF") => words(&["NOT EXISTS"]),
        ("", _) if !named => Vec::new(),
        ("", _) => words(&["WITH"]),
        (_, []) => options.iter().copied().map(Sign).collect(),
        (_, [_] | [.., Token::Sign('=')]) => Vec::new(),
        _ => words(&["AND"]),
    }
}

fn create_table(rest: &[Token<'_>]) -> Vec<Wanted> {
    let Some(open) = rest.iter().position(|token| *token == Token::Sign('(')) else {
        return if rest.is_empty() { words(&["IF NOT EXISTS"]) } else { vec![Sign("(")] };
    };
    let inside = &rest[open + 1..];
    match (depth(&rest[open..]), inside) {
        (0, _) => properties(&rest[open..], TABLE_PROPERTIES),
        (1, [] | [.., Token::Sign(',')]) if !is_in_type(inside) => words(&["PRIMARY KEY"]),
        (1, [.., Token::Sign('<' | ',')]) => vec![Types],
        (1, [one] | [.., Token::Sign(','), one]) if one.is_name() && !is_in_type(inside) => {
            vec![Types]
        }
        (1, [.., last]) if last.is("PRIMARY") => words(&["KEY"]),
        (1, [.., last]) if last.is("KEY") || last.is("STATIC") => Vec::new(),
        (1, _) if !is_in_type(inside) => words(&["PRIMARY KEY", "STATIC"]),
        _ => Vec::new(),
    }
}

/// Whether the line ends within `<…>`.
fn is_in_type(line: &[Token<'_>]) -> bool {
    let count = |sign| line.iter().filter(|token| **token == Token::Sign(sign)).count();
    count('<') > count('>')
}

fn alter(rest: &[Token<'_>]) -> Vec<Wanted> {
    match rest {
        [] => words(&["KEYSPACE", "TABLE", "MATERIALIZED VIEW", "ROLE", "USER"]),
        [first, _, rest @ ..] if first.is("MATERIALIZED") => view::existing(rest, &["WITH"]),
        [first] if first.is("KEYSPACE") => vec![Keyspaces],
        [first, ..] if first.is("KEYSPACE") => properties(&rest[1..], KEYSPACE_PROPERTIES),
        [first, ..] if first.is("TABLE") => alter_table(&rest[1..]),
        _ => Vec::new(),
    }
}

fn alter_table(rest: &[Token<'_>]) -> Vec<Wanted> {
    let (keyword, behind) = clause(rest, &["ADD", "DROP", "RENAME", "WITH", "AND"]);
    match (keyword, behind) {
        ("", _) => table(rest, words(&["ADD", "DROP", "RENAME", "WITH"])),
        ("ADD", [.., Token::Sign('<')]) => vec![Types],
        ("ADD", [one] | [.., Token::Sign(',' | '('), one]) if one.is_name() => vec![Types],
        ("DROP" | "RENAME", []) => vec![Columns],
        ("RENAME", [_]) => words(&["TO"]),
        ("WITH" | "AND", []) => TABLE_PROPERTIES[1..].iter().copied().map(Sign).collect(),
        ("WITH" | "AND", [_, Token::Sign('='), _]) => words(&["AND"]),
        _ => Vec::new(),
    }
}

fn drop(rest: &[Token<'_>]) -> Vec<Wanted> {
    let if_exists = |rest: &[Token<'_>], names: Wanted| match rest {
        [] => vec![Word("IF EXISTS"), names],
        [last] if last.is("IF") => words(&["EXISTS"]),
        [first, second] if first.is("IF") && second.is("EXISTS") => vec![names],
        [.., keyspace, Token::Sign('.')] => vec![Tables(keyspace.name())],
        _ => Vec::new(),
    };
    match rest {
        [] => {
            words(&["KEYSPACE", "TABLE", "INDEX", "MATERIALIZED VIEW", "ROLE", "USER", "IDENTITY"])
        }
        [first, _, rest @ ..] if first.is("MATERIALIZED") => view::existing(rest, &[]),
        [first] if first.is("INDEX") => words(&["IF EXISTS"]),
        [first, last] if first.is("INDEX") && last.is("IF") => words(&["EXISTS"]),
        [first, rest @ ..] if first.is("KEYSPACE") => if_exists(rest, Keyspaces),
        [first, rest @ ..] if first.is("TABLE") => if_exists(rest, Tables(None)),
        _ => Vec::new(),
    }
}

fn describe(rest: &[Token<'_>]) -> Vec<Wanted> {
    match rest {
        [] => {
            let mut wanted = words(&DESCRIBED);
            wanted.push(Tables(None));
            wanted
        }
        [first] if first.is("KEYSPACE") => vec![Keyspaces],
        [first, behind @ ..] if first.is("TABLE") => table(behind, words(&["WITH INTERNALS"])),
        [first] if first.is("FULL") => words(&["SCHEMA"]),
        [first, _, behind @ ..] if first.is("MATERIALIZED") => table(behind, Vec::new()),
        [keyspace, Token::Sign('.')] => vec![Tables(keyspace.name())],
        _ => Vec::new(),
    }
}
