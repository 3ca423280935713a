//! In the code where readers begin, each value has its own `let`, and no value is named `it`.
//!
//! The check reads tokens instead of lines or a syntax tree. It therefore ignores line breaks,
//! comments and strings, and it sees the code inside macros.

use proc_macro2::{Group, Span, TokenStream, TokenTree};

use super::{assert_none, rust_files};

/// The directories in which the rules apply, and the files of the same name that declare them.
const PLACES: &[&str] =
    &["server/src/coord", "server/src/replica", "server/src/store", "ring", "repair", "driver"];

const JOINT_LET: &str = "give each value its own `let`";
const UNNAMED: &str = "rename `it` to say what the value is";

/// Returns the line and the advice of each violation in `code`.
fn violations(code: &str) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    search(code.parse().expect("the code consists of Rust tokens"), &mut found);
    found.into_iter().map(|(span, advice)| (span.start().line, advice)).collect()
}

fn search(stream: TokenStream, found: &mut Vec<(Span, &'static str)>) {
    let tokens: Vec<_> = stream.into_iter().collect();
    for (at, token) in tokens.iter().enumerate() {
        match token {
            TokenTree::Group(group) => search(group.stream(), found),
            TokenTree::Ident(name) if name == "it" => found.push((name.span(), UNNAMED)),
            TokenTree::Ident(name) if name == "let" && is_joint(&tokens[at + 1..]) => {
                found.push((name.span(), JOINT_LET));
            }
            _ => {}
        }
    }
}

/// Whether the tokens after a `let` build a tuple or an array only to take it apart again.
///
/// The value must end the statement. That excludes `if let` and `let ... else`, which are matches.
fn is_joint(tokens: &[TokenTree]) -> bool {
    let rest = match tokens {
        [TokenTree::Group(_), colon, TokenTree::Group(_), rest @ ..] if is_mark(colon, ':') => rest,
        [TokenTree::Group(_), rest @ ..] => rest,
        _ => return false,
    };
    let [equals, TokenTree::Group(values), end, ..] = rest else { return false };
    is_mark(equals, '=') && is_list(values) && is_mark(end, ';')
}

fn is_list(group: &Group) -> bool {
    group.stream().into_iter().any(|token| is_mark(&token, ','))
}

fn is_mark(token: &TokenTree, wanted: char) -> bool {
    matches!(token, TokenTree::Punct(mark) if mark.as_char() == wanted)
}

#[test]
fn each_value_has_its_own_let_and_a_name() {
    let mut sources = rust_files(&["server/src", "ring", "repair", "driver"]);
    sources.retain(|source| {
        PLACES.iter().any(|place| source.path.with_extension("").starts_with(place))
    });
    for place in PLACES {
        assert!(sources.iter().any(|source| source.path.starts_with(place)), "{place} has moved");
    }
    let mut findings = Vec::new();
    for source in sources {
        for (line, advice) in violations(&source.text) {
            findings.push(format!("{}:{line}: {advice}", source.path.display()));
        }
    }
    assert_none(&findings);
}

#[test]
fn a_let_of_several_values_is_refused() {
    for code in [
        "let (plan, me) = (self.plan(), self.cluster.me());",
        "let (mut rows, count) =\n    (Vec::new(), 0);",
        "let (\n    a,\n    b,\n) = (\n    x, // The first.\n    y,\n);",
        "let (a, b): (u8, Vec<u8>) = (0, Vec::new());",
        "let (Row { key, .. }, (a, _)) = (row, pair());",
        "let [a, b] = [x, y];",
        "let [a, b]: [u8; 2] = [x, y];",
        "fn f() { plant!(faults, Bug, { let (a, b) = (')', \";\"); }); }",
    ] {
        assert_eq!(violations(code), [(1, JOINT_LET)], "{code}");
    }
}

#[test]
fn a_value_named_it_is_refused() {
    for (code, line) in [
        ("rows.filter(|it| it.is_live(now))", 1),
        ("rows.map(move |it: &Row| {\n    it.len()\n})", 1),
        ("rows.fold(0, |sum, (_, it)| sum + it)", 1),
        ("let is_live =\n    |&it| it > now;", 2),
        ("assert!(rows.all(|\n    key,\n    it,\n| key == it));", 3),
        ("for it in rows {}", 1),
    ] {
        assert_eq!(violations(code).first(), Some(&(line, UNNAMED)), "{code}");
    }
}

#[test]
fn plain_lines_are_accepted() {
    for code in [
        "let plan = self.plan();\nlet me = self.cluster.me();",
        "let pair = (x, y);",
        "let (sender, receiver) = oneshot::channel();",
        "let (a, b) = (self.split)(x, y);",
        "let (a, b) = if is_reverse { (y, x) } else { (x, y) };",
        "let [a, b] = [x, y].map(decode);",
        "let [a, b] = [0; 2];",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "if let (Some(a), Some(b)) = (x, y) {}",
        "rows.filter(|row| row.is_live(now)).map(|item| item.split)",
        "// let (a, b) = (x, y);\n/// Calls `|it| it`.\nfn f() {}",
        "let text = \"let (a, b) = (x, y); |it| it\";",
    ] {
        assert_eq!(violations(code), [], "{code}");
    }
}
