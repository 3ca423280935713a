//! Generates the functions and the reserved words of `cql.md`, and checks its list of types.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use sql::{FUNCTIONS, Function, ReturnType};
use types::native::{NATIVES, OTHER_NAMES};
use types::words::is_reserved;

use super::page::{Page, code_list, paragraph, source, table};

#[test]
fn the_cql_page_has_every_type_function_and_reserved_word() -> Result<()> {
    let mut page = Page::read("cql.md")?;
    let name = |text: &str| text.split('<').next().unwrap_or_default().to_owned();
    let listed = page.rows("type").iter().map(|row| name(row.cell(0))).collect();
    let types = NATIVES.iter().map(|native| native.name).chain(OTHER_NAMES).chain(["counter"]);
    page.compare("type", &listed, &types.map(name).collect());

    let titles = ["function", "result", "meaning", "other names"];
    page.generate("functions", &table(titles, FUNCTIONS.iter().map(function)))?;

    let code = source("cql/types/src/words.rs")?;
    let (_, words) = code.split_once("const RESERVED").context("no list of reserved words")?;
    let words: BTreeSet<_> = words.split('"').filter(|word| is_reserved(word)).collect();
    page.generate("reserved words", &paragraph(&code_list(words)))?;
    page.finish()
}

fn function(function: &Function) -> [String; 4] {
    let calls = function.forms.iter().map(|form| format!("`{}{form}`", function.name));
    let mut results: Vec<_> = function.forms.iter().map(|form| result(&form.gives)).collect();
    results.dedup();
    [
        calls.collect::<Vec<_>>().join("<br>"),
        results.join("<br>"),
        function.text.replace('*', "\\*"),
        code_list(function.others.iter().copied()),
    ]
}

fn result(kind: &ReturnType) -> String {
    match kind {
        ReturnType::Is(kind) => return format!("`{kind}`"),
        ReturnType::Same => "as the first argument",
        ReturnType::Element => "an element",
        ReturnType::Keys => "a set",
        ReturnType::Values | ReturnType::List => "a list",
        ReturnType::Wanted => "as required",
    }
    .to_owned()
}
