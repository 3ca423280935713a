//! Well-framed but invalid requests: batches, bound values, paging states and event types.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::cql::BatchStatement::{Prepared, Text};
use harness::cql::code::{INVALID, PROTOCOL_ERROR, UNPREPARED};
use harness::cql::{Ask, Batch, BatchStatement, batch_body, opcode, put_long_string, put_string};
use harness::{Client, Cluster, Consistency, Refusal, Reply};

use super::{assert_alive, one_node, one_node_of};

/// A request and its expected error.
struct Case {
    what: &'static str,
    opcode: u8,
    body: Vec<u8>,
    code: i32,
    phrase: &'static str,
}

/// A BATCH of this kind at ONE, with statements that have no values.
fn batch(kind: u8, statements: &[BatchStatement<'_>]) -> Vec<u8> {
    batch_with(kind, statements, &[])
}

/// Like [`batch`], but each statement has these values.
fn batch_with(kind: u8, statements: &[BatchStatement<'_>], values: &[Option<Vec<u8>>]) -> Vec<u8> {
    let statements = statements.iter().map(|statement| (*statement, values.to_vec())).collect();
    batch_body(&Batch { kind, statements, level: Consistency::One, timestamp: None })
}

/// A QUERY at ONE with these values, each with its length.
fn query_with(statement: &str, values: &[&[u8]]) -> Vec<u8> {
    let mut body = Vec::new();
    put_long_string(&mut body, statement);
    body.extend(Consistency::One.code().to_be_bytes());
    body.push(0x01);
    body.extend(u16::try_from(values.len()).expect("few values").to_be_bytes());
    for value in values {
        body.extend(i32::try_from(value.len()).expect("short values").to_be_bytes());
        body.extend(*value);
    }
    body
}

fn register(kinds: &[&str]) -> Vec<u8> {
    let mut body = u16::try_from(kinds.len()).expect("few kinds").to_be_bytes().to_vec();
    for kind in kinds {
        put_string(&mut body, kind);
    }
    body
}

const LOGGED: u8 = 0;
const UNLOGGED: u8 = 1;
const COUNTER: u8 = 2;

fn batches() -> Vec<Case> {
    let of = |what, body, code, phrase| Case { what, opcode: opcode::BATCH, body, code, phrase };
    let insert = Text("INSERT INTO app.notes (note_id) VALUES (1)");
    let select = Text("SELECT body FROM app.notes WHERE note_id = 1");
    let unknown_table = Text("DELETE FROM app.x WHERE k = 1");
    let one_value_more = batch_with(UNLOGGED, &[insert], &[Some(vec![0, 0, 0, 1])]);
    let mut unknown_entry = batch(LOGGED, &[insert]);
    unknown_entry[3] = 2;
    let mut lying = batch(UNLOGGED, &[insert]);
    lying[1..3].copy_from_slice(&[0, 2]);
    let mut named = batch(UNLOGGED, &[insert]);
    *named.last_mut().expect("a batch has flags") = 0x40;
    vec![
        of("a batch of an unknown kind", batch(3, &[insert]), PROTOCOL_ERROR, "batch"),
        of("an entry of an unknown kind", unknown_entry, PROTOCOL_ERROR, "batch"),
        of("a batch that counts one too many", lying, PROTOCOL_ERROR, ""),
        of("a batch with named values", named, PROTOCOL_ERROR, "names"),
        of("an unprepared id", batch(UNLOGGED, &[insert, Prepared(&[7; 16])]), UNPREPARED, ""),
        of("a SELECT", batch(UNLOGGED, &[insert, select]), INVALID, "SELECT"),
        of("USE", batch(UNLOGGED, &[Text("USE app")]), INVALID, "BATCH"),
        of("a value without a marker", one_value_more, INVALID, "bind"),
        of("no such table", batch(UNLOGGED, &[unknown_table]), INVALID, "x"),
        of("counters", batch(COUNTER, &[insert]), INVALID, "non-counter statement"),
        of("too many statements", batch(UNLOGGED, &vec![insert; 20_000]), INVALID, "batch"),
    ]
}

fn values() -> Vec<Case> {
    let of = |what, statement, values: &[&[u8]], phrase| Case {
        what,
        opcode: opcode::QUERY,
        body: query_with(statement, values),
        code: INVALID,
        phrase,
    };
    let insert = "INSERT INTO app.notes (note_id, body) VALUES (?, ?)";
    let select = "SELECT body FROM app.notes WHERE note_id = ?";
    let limited = "SELECT body FROM app.notes WHERE note_id = 1 LIMIT ?";
    let tagged = "INSERT INTO app.notes (note_id, tags) VALUES (1, ?)";
    vec![
        of("a short int", select, &[&[0, 0, 1]], "note_id"),
        of("a long int", select, &[&[0, 0, 0, 0, 1]], "note_id"),
        of("too few values", insert, &[&[0, 0, 0, 1]], "bind"),
        of("too many values", select, &[&[0, 0, 0, 1], &[1]], "bind"),
        of("a text that is none", insert, &[&[0, 0, 0, 1], &[0xff]], "body"),
        of("a LIMIT of nothing", limited, &[&[0, 0, 0, 0]], "LIMIT"),
        of("a negative LIMIT", limited, &[&[0xff; 4]], "LIMIT"),
        of("a set that counts too many", tagged, &[b"\0\0\0\x02\0\0\0\x01x"], "tags"),
        of("a set that counts below zero", tagged, &[&[0xff; 4]], "tags"),
        of("a set with bytes behind it", tagged, &[b"\0\0\0\0x"], "tags"),
    ]
}

fn events() -> Vec<Case> {
    let of = |what, kinds: &[&str]| Case {
        what,
        opcode: opcode::REGISTER,
        body: register(kinds),
        code: PROTOCOL_ERROR,
        phrase: "event",
    };
    vec![
        of("an unknown event", &["WEATHER_CHANGE"]),
        of("an unknown event behind a known one", &["SCHEMA_CHANGE", "WEATHER_CHANGE"]),
        of("an event without a name", &[""]),
        of("an event in small letters", &["schema_change"]),
    ]
}

#[test]
fn each_bad_request_gets_its_error_code_and_the_connection_stays_open() -> Result<()> {
    let (cluster, mut client) = one_node("requests")?;
    let mut wrong = Vec::new();
    for Case { what, opcode, body, code, phrase } in
        batches().into_iter().chain(values()).chain(events())
    {
        match client.exchange(opcode, &body)? {
            Reply::Refused(refusal) if refusal.code == code && refusal.message.contains(phrase) => {
            }
            reply => wrong.push(format!("{what}\n  wanted {code:#06x} {phrase:?}\n  {reply:?}")),
        }
    }
    ensure!(wrong.is_empty(), "{} wrong answers:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(client.rows("SELECT body FROM app.notes WHERE note_id = 1")?.count(), 0);
    cluster.finish()
}

const SCAN: &str = "SELECT line_no FROM app.lines WHERE day_name = 'monday'";

/// Fills a CQL partition with nine rows. Returns a client and the paging state after two rows.
fn page_state(cluster: Cluster) -> Result<(Cluster, Client, Vec<u8>)> {
    let mut client = cluster.nodes()[0].client()?;
    for line in 0..9 {
        let insert = "INSERT INTO app.lines (day_name, line_no) VALUES";
        client.run(&format!("{insert} ('monday', {line})"))?;
        client.run(&format!("{insert} ('tuesday', {line})"))?;
    }
    let ask = Ask::paged(Consistency::One, 2);
    let rows = client.rows_asked(SCAN, &ask)?;
    let Some(state) = rows.paging_state else { bail!("one page: {rows:?}") };
    Ok((cluster, client, state))
}

fn refused(client: &mut Client, statement: &str, state: &[u8]) -> Result<Refusal> {
    let ask = Ask { paging_state: Some(state), ..Ask::paged(Consistency::One, 2) };
    let reply = client.ask(statement, &ask)?;
    reply.refusal().with_context(|| format!("{statement} with {} bytes of state", state.len()))
}

#[test]
fn a_paging_state_with_any_bit_flipped_is_refused() -> Result<()> {
    let (cluster, mut client, state) = page_state(one_node("states-forged")?.0)?;
    for bit in 0..state.len() * 8 {
        let mut forged = state.clone();
        forged[bit / 8] ^= 1 << (bit % 8);
        let refusal = refused(&mut client, SCAN, &forged)?;
        ensure!(refusal.code == INVALID, "bit {bit}: {refusal:?}");
        ensure!(refusal.message.contains("paging state"), "bit {bit}: {refusal:?}");
    }
    for len in 0..state.len() {
        let refusal = refused(&mut client, SCAN, &state[..len])?;
        ensure!(refusal.message.contains("paging state"), "{len} bytes: {refusal:?}");
    }
    assert_alive(&cluster)?;
    cluster.finish()
}

#[test]
fn a_paging_state_of_another_statement_or_cluster_is_refused() -> Result<()> {
    let (cluster, mut client, state) = page_state(one_node("states-foreign")?.0)?;
    for foreign in [
        "SELECT line_no FROM app.lines WHERE day_name = 'tuesday'",
        "SELECT line_no FROM app.lines WHERE day_name = 'monday' ORDER BY line_no DESC",
        "SELECT line_no FROM app.lines WHERE day_name = 'monday' AND line_no > 3",
        "SELECT line_no FROM app.lines WHERE day_name = 'monday' ALLOW FILTERING",
        "SELECT line_no FROM app.lines WHERE day_name = 'monday' AND line_no = 1",
        "SELECT body FROM app.lines WHERE day_name = 'monday'",
        "SELECT note_id FROM app.notes",
    ] {
        let refusal = refused(&mut client, foreign, &state)?;
        ensure!(refusal.code == INVALID, "{foreign}: {refusal:?}");
        ensure!(refusal.message.contains("paging state"), "{foreign}: {refusal:?}");
    }
    let (other, mut stranger, _) = page_state(one_node("states-other")?.0)?;
    let refusal = refused(&mut stranger, SCAN, &state)?;
    ensure!(refusal.message.contains("paging state"), "another cluster: {refusal:?}");
    other.finish()?;
    cluster.finish()
}

#[test]
fn a_paging_state_that_has_expired_is_refused() -> Result<()> {
    let builder = Cluster::builder("states-expired").with_test_clock();
    let (cluster, mut client, state) = page_state(one_node_of(builder)?.0)?;
    let ask = Ask { paging_state: Some(&state), ..Ask::paged(Consistency::One, 2) };
    ensure!(client.rows_asked(SCAN, &ask)?.count() == 2, "a fresh state must be accepted");
    cluster.advance_clocks(Duration::from_hours(5 * 24 + 1))?; // More than half of `gc.age`.
    let refusal = refused(&mut client, SCAN, &state)?;
    ensure!(refusal.code == INVALID, "{refusal:?}");
    ensure!(refusal.message.contains("expired"), "{refusal:?}");
    cluster.finish()
}
