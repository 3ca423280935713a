//! Seeded fuzzing of whole statements against a node under a memory cap.
//!
//! Invariant: every request ends with a result or with an error that has a cause. The node neither
//! aborts, nor closes the connection, nor reports an internal error.
//!
//! By default the test sends a fixed sequence. `STATEMENT_FUZZ_S` makes it run for that many
//! seconds with a fresh seed, and `SEED` replays such a run.

mod generator;
mod statements;
mod terms;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cql::code::{PROTOCOL_ERROR, SERVER_ERROR};
use harness::cql::{Ask, Batch, BatchStatement, opcode, put_string, query_body};
use harness::{Client, Cluster, Consistency, Reply, TestRng, wait};

use self::generator::Generator;
/// The number of requests after which the data and the schema are reset.
const ROUND: usize = 100;
/// The minimum number of rounds.
const ROUNDS: usize = 3;
/// A larger request is not sent, because it may exceed `cql.frame_bytes_max`.
const REQUEST_BYTES_MAX: usize = 15 << 20;

/// The outcomes that every run must reach, and a phrase of each error.
const DONE: &str = "done";
const BUDGETS: [&str; 3] = ["intermediate results", "changes to all rows", "a row of the result"];

#[test]
fn every_statement_ends_with_a_result_or_a_clear_error() -> Result<()> {
    let duration = wait::duration_of("STATEMENT_FUZZ_S", Duration::ZERO)?;
    let builder = Cluster::builder("fuzz").shipped_timeouts().nodes(1).seeds(0).memory_capped();
    // A lower limit makes the fixed sequence quick. It does not hide a missing check.
    let (builder, rng) = if duration.is_zero() {
        (builder.set("guardrails.statement_bytes_max=4MiB"), TestRng::of(1))
    } else {
        (builder, TestRng::asked_for("SEED", "the statements")?)
    };
    let cluster = builder.start()?;
    let (mut client, mut generator) = (cluster.nodes()[0].client()?, Generator::new(rng));
    let (end, mut sent, mut outcomes) = (wait::now() + duration, 0, BTreeMap::new());
    // Few generated statements reach the limit of a result row. This one has 5 MiB.
    reset(&mut client)?;
    let wide = "SELECT t, t, t, t, t FROM app.lww WHERE k = 0 AND p = 'a' AND c = 0 AND d = 'a'";
    outcomes.insert(classify(Some(client.query(wide)?))?, 1);
    while sent < ROUNDS * ROUND || wait::now() < end {
        if sent > 0 && sent % ROUND == 0 {
            reset(&mut client)?;
        }
        let text = generator.statement();
        let outcome = send(&mut client, &mut generator, &text).and_then(classify);
        let outcome = outcome.with_context(|| format!("request {sent}: {}", abridged(&text)))?;
        *outcomes.entry(outcome).or_insert(0) += 1;
        sent += 1;
    }
    eprintln!("{sent} requests: {outcomes:#?}");
    ensure!(outcomes.get(DONE).is_some_and(|done| 4 * done > sent), "too few valid statements");
    ensure!(BUDGETS.iter().all(|it| outcomes.contains_key(*it)), "a limit was never reached");
    reset(&mut client)?;
    cluster.finish()
}

/// Recreates the tables and their rows, which shows that the node still works.
fn reset(client: &mut Client) -> Result<()> {
    for text in statements::setup() {
        // The node may still be busy with a write that has timed out.
        wait::until_ok(&abridged(&text), Duration::from_mins(1), || {
            match client.query(&text)? {
                Reply::Refused(refusal) => anyhow::bail!("{refusal:?}"),
                _ => Ok(()),
            }
        })?;
    }
    Ok(())
}

/// Sends a statement as a QUERY, as a PREPARE, or many times in a BATCH. Returns `None` if the
/// request is too large.
fn send(client: &mut Client, generator: &mut Generator, text: &str) -> Result<Option<Reply>> {
    if text.len() > REQUEST_BYTES_MAX {
        return Ok(None);
    }
    let is_write =
        ["INSERT", "UPDATE", "DELETE", "CHECK"].iter().any(|verb| text.starts_with(verb));
    let values = generator.values(text);
    if generator.one_in(20) {
        return client.prepare(text).map(Some);
    }
    if is_write && values.is_empty() && generator.one_in(4) {
        let id = match client.prepare(text)? {
            Reply::Prepared(id) => id,
            refused => return Ok(Some(refused)),
        };
        let count = generator.count().min(usize::from(u16::MAX));
        let statement = if count * text.len() < REQUEST_BYTES_MAX && generator.one_in(2) {
            BatchStatement::Text(text)
        } else {
            BatchStatement::Prepared(&id)
        };
        let (kind, level) = (u8::from(generator.one_in(2)), Consistency::One);
        let statements = vec![(statement, Vec::new()); count];
        return client.batch(&Batch { kind, statements, level, timestamp: None }).map(Some);
    }
    let mut body = query_body(text, &Ask::at(Consistency::One));
    let page_rows = generator.pick(&[None, Some(2), Some(5_000_i32)]);
    // The flags: named values, and a page size.
    *body.last_mut().context("no flags")? = 0x41 | if page_rows.is_some() { 0x04 } else { 0 };
    body.extend(u16::try_from(values.len())?.to_be_bytes());
    for (name, value) in values {
        put_string(&mut body, name);
        body.extend(u32::try_from(value.len())?.to_be_bytes());
        body.extend(value);
    }
    body.extend(page_rows.into_iter().flat_map(i32::to_be_bytes));
    if body.len() > REQUEST_BYTES_MAX {
        return Ok(None);
    }
    client.exchange(opcode::QUERY, &body).map(Some)
}

/// Names the outcome of a request, by its first words if it is an error. Fails if it is not an
/// acceptable one.
fn classify(reply: Option<Reply>) -> Result<String> {
    let refusal = match reply {
        None => return Ok("not sent".to_owned()),
        Some(Reply::Refused(refusal)) => refusal,
        Some(_) => return Ok(DONE.to_owned()),
    };
    let is_clear =
        ![SERVER_ERROR, PROTOCOL_ERROR].contains(&refusal.code) && !refusal.message.is_empty();
    ensure!(is_clear, "{refusal:?}");
    let budget = BUDGETS.into_iter().find(|phrase| refusal.message.contains(phrase));
    let words =
        refusal.message.split(' ').filter(|it| it.bytes().all(|it| it.is_ascii_alphabetic()));
    Ok(budget.map_or_else(|| words.take(5).collect::<Vec<_>>().join(" "), str::to_owned))
}

/// Returns the beginning and the end of a long statement.
fn abridged(text: &str) -> String {
    const SHOWN: usize = 300;
    if text.len() <= 2 * SHOWN {
        return text.to_owned();
    }
    let (head, tail) =
        (text.floor_char_boundary(SHOWN), text.floor_char_boundary(text.len() - SHOWN));
    format!("{} … ({} bytes) … {}", &text[..head], text.len(), &text[tail..])
}
