//! Checks the error codes and the messages in `errors.md` against the code.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};

use super::page::{Page, code_in, source};

/// The directories in which the messages for clients are written.
const SOURCES: [&str; 4] = ["server/src", "cql/plan/src", "repair/src", "ring/src"];

/// Clients get these messages of the coordinator in other words, from `server/src/front/errors.rs`.
/// The coordinator handles the first itself.
const REWORDED: [&str; 4] = [
    "the read needs at least {bytes} bytes of memory",
    "the counter in column {column} would be out of the range of bigint",
    "the versions of the row differ in columns that the statement does not set",
    "{alive} of {required} replicas are alive for consistency {level}",
];

#[test]
fn the_errors_page_has_every_code_and_quotes_real_messages() -> Result<()> {
    let mut page = Page::read("errors.md")?;
    let rows = page.rows("code");
    let listed = rows.iter().map(|row| format!("{} = {}", row.cell(1), row.cell(0))).collect();
    page.compare("error code", &listed, &codes()?);

    // The page writes `…` for the variable parts of a message.
    let rows = page.rows("message");
    let is_quoted = |quote: &str, text: &str| quote.split('…').all(|it| text.contains(it.trim()));
    let code = joined(&SOURCES.into_iter().map(code_in).collect::<Result<String>>()?);
    for row in rows.iter().filter(|row| !is_quoted(row.cell(0), &code)) {
        page.report(format!("stale message: {}", row.cell(0)));
    }
    let coordinator = joined(&source("server/src/coord/error.rs")?);
    for attribute in coordinator.split("#[error(").skip(1) {
        let message = attribute.trim_start().strip_prefix('"').and_then(|it| it.split('"').next());
        let message = message.filter(|it| it.contains(' ') && !REWORDED.contains(it));
        let is_listed = |message: &&str| rows.iter().any(|row| is_quoted(row.cell(0), message));
        if let Some(message) = message.filter(|it| !is_listed(it)) {
            page.report(format!("missing message: {message}"));
        }
    }
    page.finish()
}

/// Returns the variants of `wire::ErrorCode`, such as `Server = 0x0000`.
fn codes() -> Result<BTreeSet<String>> {
    let code = source("cql/wire/src/error.rs")?;
    let (_, rest) = code.split_once("pub enum ErrorCode {").context("no enum ErrorCode")?;
    let lines = rest.lines().take_while(|line| *line != "}").filter(|line| line.contains(" = 0x"));
    Ok(lines.map(|line| line.trim_matches([' ', ',']).to_owned()).collect())
}

/// Joins the lines of string literals that are continued with a backslash.
fn joined(code: &str) -> String {
    code.split("\\\n").map(str::trim_start).collect()
}
