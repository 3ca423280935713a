//! The interactive shell on a pseudo-terminal.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::wait_for_request;
use harness::prompt::{DRAWN, GIVEN, PROMPT, QUIET, SHOP, TAKEN, ask, leave, person, press};
use harness::terminal::{CTRL_C, CTRL_R, RIGHT, UP, plain};
use harness::{Cluster, Terminal, place, wait};

/// One node and a home directory for its shells.
struct Place {
    cluster: Cluster,
    host: String,
    home: tempfile::TempDir,
}

impl Place {
    fn start(name: &str) -> Result<Self> {
        let cluster = Cluster::builder(name).nodes(1).seeds(0).start()?;
        cluster.define(&SHOP)?;
        let host = cluster.addresses()[0].to_string();
        Ok(Self { cluster, host, home: place::scratch(name)? })
    }

    fn person(&self) -> Result<Terminal> {
        person(&self.host, self.home.path())
    }
}

#[test]
fn tab_completes_keywords_names_and_levels_from_the_live_schema() -> Result<()> {
    let place = Place::start("tab")?;
    let mut shell = place.person()?;
    shell.type_in("SEL\t")?;
    shell.type_in("* FR\t")?;
    shell.type_in("sh\tca\t; ")?;
    shell.settle(|seen| plain(seen).contains("SELECT * FROM shop.carts"))?;
    let seen = press(&mut shell, "\r")?;
    ensure!(seen.contains("(0 rows, "), "{seen}");
    // A table created in this shell, and its columns, can be completed at once.
    ask(&mut shell, "CREATE TABLE shop.visits (page text PRIMARY KEY, seen_last timestamp);")?;
    // Type in pieces: keys that arrive together count as a paste, in which Tab is literal.
    for keys in ["SELECT page FROM ", "shop.vi\t", "WHERE pa\t", "= 'x' AND seen_\t"] {
        shell.type_in(keys)?;
        shell.settle(|seen| !seen.is_empty())?;
    }
    shell.type_in(" ")?;
    shell.settle(|seen| plain(seen).contains("shop.visits WHERE page = 'x' AND seen_last"))?;
    press(&mut shell, CTRL_C)?;
    // A table created by another client can be completed a moment later.
    place.cluster.define(&["CREATE TABLE shop.orders (id int PRIMARY KEY)"])?;
    wait::until_true("the table of the other client", Duration::from_secs(30), || {
        press(&mut shell, "\r")?;
        shell.type_in("TRUNCATE shop.ord\t")?;
        let seen = plain(&shell.settle(|_| true)?);
        press(&mut shell, CTRL_C)?;
        Ok(seen.contains("shop.orders"))
    })?;
    shell.type_in("CONSISTENCY EACH\t")?;
    shell.settle(|seen| plain(seen).contains("CONSISTENCY EACH_QUORUM"))?;
    let seen = press(&mut shell, "\r")?;
    ensure!(seen.contains("consistency is EACH_QUORUM"), "{seen}");
    ensure!(seen.ends_with("starling (EACH_QUORUM)> "), "{seen}");
    // If there are several candidates, all are listed.
    shell.type_in("SHOW R\t\t")?;
    shell.settle(|seen| ["REPLICAS", "RING", "REPAIR"].iter().all(|it| seen.contains(it)))?;
    press(&mut shell, CTRL_C)?;
    leave(shell)?;
    place.cluster.finish()
}

#[test]
fn statements_span_lines_until_their_semicolon_and_are_coloured_and_hinted() -> Result<()> {
    let place = Place::start("lines")?;
    let mut shell = place.person()?;
    shell.type_in("SELECT key\r")?;
    shell.type_in("FROM system.local\r")?;
    let seen = shell.settle(|seen| plain(seen).contains("FROM system.local"))?;
    ensure!(!seen.contains("row"), "nothing is sent before the semicolon: {seen:?}");
    ensure!(seen.contains("\x1b[34mSELECT\x1b[0m"), "keywords have their colour: {seen:?}");
    let seen = ask(&mut shell, ";")?;
    ensure!(seen.contains(" local\n") && seen.contains("(1 row, "), "{seen}");
    shell.type_in("SELECT 'it''s' -- wh")?;
    let seen = shell.settle(|seen| plain(seen).contains("-- wh"))?;
    ensure!(seen.contains("\x1b[33m'it''s'\x1b[0m"), "strings are coloured: {seen:?}");
    press(&mut shell, CTRL_C)?;
    shell.type_in("CONSIS")?;
    shell.expect("CONSIS\x1b[90mTENCY\x1b[0m")?;
    let seen = ask(&mut shell, RIGHT)?;
    ensure!(seen.contains("consistency is QUORUM"), "the hint was taken: {seen}");
    let seen = ask(&mut shell, "SELECT * FORM shop.carts;")?;
    let lines: Vec<&str> = seen.lines().collect();
    let caret = lines.iter().position(|line| line.trim() == "^").context("a caret")?;
    let at = lines[caret].find('^').context("a caret")?;
    ensure!(lines[caret - 1][at..].starts_with("FORM"), "the caret is misplaced: {seen}");
    for (line, is_hinted) in [("SELECT '", false), ("quit", false), ("'", false), ("EXIT", true)] {
        assert_eq!(ask(&mut shell, line)?.contains("use \\q to quit"), is_hinted, "{line}");
    }
    shell.type_in("\\q\r")?;
    shell.finish()?;
    place.cluster.finish()
}

#[test]
fn the_history_persists_across_sessions_and_is_private() -> Result<()> {
    let place = Place::start("history")?;
    let mut first = place.person()?;
    first.type_in("SELECT key\r")?;
    ask(&mut first, "FROM system.local;")?;
    ask(&mut first, "SELECT rpc_port FROM system.local;")?;
    let seen = ask(&mut first, "LOGIN me secret")?;
    ensure!(seen.contains("the cluster is not secured"), "{seen}");
    leave(first)?;
    let file = place.home.path().join(".local/share/starling/history");
    assert_eq!(fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    ensure!(!fs::read_to_string(&file)?.contains("secret"), "no passwords are kept");

    let mut second = place.person()?;
    second.type_in(UP)?;
    second.settle(|seen| plain(seen).contains("SELECT rpc_port"))?;
    let seen = press(&mut second, "\r")?;
    ensure!(seen.contains("9042"), "{seen}");
    second.type_in(CTRL_R)?;
    second.type_in("SELECT key")?;
    // The whole entry is found, both lines of it.
    second.settle(|seen| plain(seen).contains("FROM system.local"))?;
    let seen = press(&mut second, "\r")?;
    ensure!(seen.contains(" local\n"), "{seen}");
    let seen = ask(&mut second, "HISTORY 3")?;
    let listed = "SELECT rpc_port FROM system.local;\nSELECT key\nFROM system.local;\nHISTORY 3\n";
    ensure!(seen.contains(listed), "{seen}");
    leave(second)?;
    place.cluster.finish()
}

#[test]
fn ctrl_c_cancels_the_running_statement_and_not_the_shell() -> Result<()> {
    let place = Place::start("cancel")?;
    let mut shell = place.person()?;
    shell.type_in("SELECT half a stat")?;
    press(&mut shell, CTRL_C)?;
    // The first entry creates the history file, and Ctrl-C is lost meanwhile.
    ask(&mut shell, "SELECT key FROM system.local;")?;
    // Pause the node to keep the statement running.
    place.cluster.nodes()[0].pause()?;
    shell.type_in("SELECT * FROM shop.carts;\r")?;
    shell.expect(GIVEN)?;
    // The shell listens for Ctrl-C before it sends a request.
    wait_for_request(place.cluster.addresses()[0])?;
    shell.type_in(CTRL_C)?;
    shell.expect("interrupted")?;
    shell.expect(DRAWN)?;
    place.cluster.nodes()[0].resume()?;
    let seen = ask(&mut shell, "SELECT key FROM system.local;")?;
    ensure!(seen.contains("(1 row, "), "{seen}");
    // Ctrl-C also cancels `\watch`.
    shell.type_in("\\watch 0.1\r")?;
    for _ in 0..3 {
        shell.expect("(1 row, ")?;
    }
    shell.type_in(CTRL_C)?;
    shell.expect(TAKEN)?;
    shell.expect(DRAWN)?;
    leave(shell)?;
    place.cluster.finish()
}

#[test]
fn a_copy_shows_progress_and_resumes_after_ctrl_c() -> Result<()> {
    let place = Place::start("progress")?;
    let file = place.home.path().join("carts.csv");
    let rows: Vec<String> = (0..50_000).map(|who| who.to_string()).collect();
    fs::write(&file, rows.join("\n"))?;
    let copy = format!("COPY shop.carts (who) FROM '{}' WITH RESUME = true;", file.display());
    let mut shell = place.person()?;
    shell.type_in(&format!("{copy}\r"))?;
    // The first progress bars show no rows yet.
    let seen = shell.expect(" rows/s")?;
    ensure!(plain(&seen).contains('%'), "{seen}");
    shell.expect(" left")?;
    shell.type_in(CTRL_C)?;
    shell.expect("interrupted")?;
    shell.expect(DRAWN)?;
    ask(&mut shell, &copy)?;
    // Counts the rows that were not imported twice.
    let single = "SELECT sum(1 / sibling_count()) FROM shop.carts;";
    let seen = ask(&mut shell, single)?;
    ensure!(seen.contains("50000"), "{seen}");
    leave(shell)?;
    place.cluster.finish()
}

#[test]
fn the_user_pages_through_results() -> Result<()> {
    let place = Place::start("pages")?;
    let mut client = place.cluster.nodes()[0].client()?;
    for who in 0..10 {
        client.run(&format!("INSERT INTO shop.carts (who) VALUES ('{who}')"))?;
    }
    let mut shell = place.person()?;
    let seen = ask(&mut shell, "PAGING 4")?;
    ensure!(seen.contains("4 rows at a time"), "{seen}");
    let seen = ask(&mut shell, "SELECT who FROM shop.carts;")?;
    ensure!(seen.contains("--- more"), "{seen}");
    let seen = press(&mut shell, " ")?;
    ensure!(seen.contains("--- more"), "{seen}");
    let seen = press(&mut shell, "\r")?;
    ensure!(seen.contains("(10 rows, ") && seen.ends_with(PROMPT), "{seen}");
    ask(&mut shell, "SELECT who FROM shop.carts;")?;
    let seen = press(&mut shell, "q")?;
    ensure!(seen.contains("(4 rows, ") && seen.ends_with(PROMPT), "{seen}");
    // A search skips to the row that contains the text.
    let last = seen_rows(&mut shell)?.last().cloned().context("there are rows")?;
    ask(&mut shell, "SELECT who FROM shop.carts;")?;
    let seen = ask(&mut shell, &format!("/{last}"))?;
    let found: Vec<&str> =
        seen.lines().map(str::trim).filter(|it| it.parse::<u8>().is_ok()).collect();
    assert_eq!(found, [last], "{seen}");
    ask(&mut shell, "PAGING OFF")?;
    let seen = ask(&mut shell, "SELECT who FROM shop.carts;")?;
    ensure!(seen.contains("(10 rows, ") && !seen.contains("--- more"), "{seen}");
    leave(shell)?;
    place.cluster.finish()
}

/// The keys of the table, in the order in which they are read.
fn seen_rows(shell: &mut Terminal) -> Result<Vec<String>> {
    ask(shell, "PAGING OFF")?;
    let seen = ask(shell, "SELECT who FROM shop.carts;")?;
    ask(shell, "PAGING 4")?;
    let rows = seen.lines().map(str::trim).filter(|line| line.parse::<u8>().is_ok());
    Ok(rows.map(str::to_owned).collect())
}

#[test]
fn a_paste_is_whole_whether_or_not_the_terminal_marks_it() -> Result<()> {
    let place = Place::start("paste")?;
    let mut shell = place.person()?;
    let inserts = |from: u32| {
        let insert = |who| format!("INSERT INTO shop.carts (who)\r\tVALUES ('{who}');\r");
        (from..from + 200).map(insert).collect::<String>()
    };
    // Paste more than the terminal buffers while statements run.
    shell.type_in(&inserts(0))?;
    shell.type_in("SELECT count(*) AS pasted FROM shop.carts;\r")?;
    let seen = plain(&shell.settle(|seen| plain(seen).contains("(1 row, "))?);
    ensure!(seen.contains(" 200\n"), "{seen}");
    // A bracketed paste is one entry, so an error in it stops the rest.
    let broken = format!("{}SELECT nosuch FROM shop.carts;\r{}", inserts(200), inserts(400));
    shell.type_in(&format!("\x1b[200~{broken}\x1b[201~"))?;
    shell.read_for(QUIET);
    let seen = press(&mut shell, "\r")?;
    ensure!(seen.contains("the 200 statements after it were not run"), "{seen}");
    let seen = ask(&mut shell, "SELECT count(*) FROM shop.carts;")?;
    ensure!(seen.contains(" 400\n"), "{seen}");
    leave(shell)?;
    place.cluster.finish()
}

#[test]
fn the_last_statement_is_edited_elsewhere_and_run() -> Result<()> {
    let place = Place::start("editor")?;
    let mut command = Command::new(place::binary()?);
    command.args(["shell", &place.host]).env("HOME", place.home.path());
    command.env("EDITOR", "sed -i s/key/rpc_port/");
    let mut shell = Terminal::start(&command)?;
    shell.expect(PROMPT)?;
    shell.expect(DRAWN)?;
    ask(&mut shell, "SELECT key FROM system.local;")?;
    shell.type_in("\\e\r")?;
    let seen = plain(&shell.expect("(1 row, ")?);
    ensure!(seen.contains("SELECT rpc_port FROM system.local;") && seen.contains("9042"), "{seen}");
    shell.expect(TAKEN)?;
    shell.expect(DRAWN)?;
    leave(shell)?;
    place.cluster.finish()
}
