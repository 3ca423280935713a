//! `starling changes` and WATCH, on one node.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::manual::{command_lines, examples};
use harness::terminal::{CTRL_C, plain};
use harness::wait::{self, Outcome};
use harness::{Client, Cluster, Process, Terminal, place, prompt};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_mins(1);

/// The lines of this many rows do not fit into a pipe, so a command blocks until they are read.
const ROWS: i64 = 3_000;

#[test]
fn the_command_and_watch_print_every_change() -> Result<()> {
    let cluster = Cluster::builder("change-command").nodes(1).start()?;
    cluster.define(&prompt::SHOP)?;
    cluster.define(&["CREATE TABLE shop.t (p int, c int, v text, PRIMARY KEY (p, c)) \
                      WITH conflict = 'lww' AND cdc = true"])?;
    let (host, client) = (cluster.addresses()[0].to_string(), cluster.nodes()[0].client()?);
    let mut user = User { host, client, home: place::scratch("change-user")? };
    user.follow_the_manual().context("the manual")?;
    user.change_outputs().context("other outputs")?;
    user.outlive_a_kill().context("a command that outlives a kill")?;
    user.skip_no_line_silently().context("skipped lines")?;
    user.kill_the_command().context("kills")?;
    user.read_debezium().context("Debezium")?;
    user.watch().context("WATCH")?;
    user.watch_siblings().context("WATCH of siblings")?;
    user.use_bad_positions().context("bad positions")?;
    cluster.finish()
}

struct User {
    host: String,
    client: Client,
    home: TempDir,
}

/// A running command whose output is a pipe.
struct Running {
    process: Process,
    /// The pipe is read only as fast as these lines are taken.
    lines: Receiver<io::Result<String>>,
}

impl User {
    fn follow_the_manual(&mut self) -> Result<()> {
        const PAGE: &str = "docs/how-to/pipe-changes.md";
        self.client.run("INSERT INTO shop.carts (who, items) VALUES ('alice', {'tea'})")?;
        self.client.run(examples::code(PAGE, "sql")?[0].trim())?;
        let commands = command_lines(&examples::code(PAGE, "sh")?.concat());
        commands.iter().try_for_each(|line| self.sh(line).map(drop))?;
        self.client.run("DELETE FROM shop.carts WHERE who = 'alice'")?;
        self.sh("printf '{\"cut' >> carts.jsonl")?;
        commands.iter().try_for_each(|line| self.sh(line).map(drop))?;

        let plain = parse(&self.sh("cat carts.jsonl")?)?;
        assert_eq!(field(&plain, "kind"), ["snapshot", "delete"]);
        assert_eq!(plain[0]["row"], json!({"who": "alice", "items": ["tea"]}));
        assert_eq!(plain[1]["key"], json!({"who": "alice"}));
        let debezium = parse(&self.sh("cat sink.jsonl")?)?;
        assert_eq!(parse(&self.sh("gzip -cd carts-*.jsonl.gz")?)?, plain);
        assert_eq!(field(&debezium, "op"), ["r", "d"]);
        assert_eq!(field(&debezium, "after"), [plain[0]["row"].clone(), Value::Null]);
        assert_eq!(field(&debezium, "before"), [Value::Null, json!({"who": "alice"})]);
        Ok(())
    }

    fn change_outputs(&mut self) -> Result<()> {
        self.client.run("INSERT INTO shop.carts (who, items) VALUES ('carol', {'tea'})")?;
        let other = Cluster::builder("change-command-other").nodes(1).start()?;
        other.define(&prompt::SHOP)?;
        other.define(&["ALTER TABLE shop.carts WITH cdc = true"])?;
        let check = |words: &str, status: u8, message: &str| -> Result<()> {
            let host = if words.contains("--host") { "" } else { "--host 127.0.0.1" };
            let said = self.sh(&format!(
                "(starling changes --position-file carts.position --snapshot --until-idle {host} \
                 {words}) 2>&1 | cat; echo \"status $?\""
            ))?;
            let has_status = said.ends_with(&format!("status {status}\n"));
            ensure!(has_status && said.contains(message), "{words}: {said}");
            Ok(())
        };
        let files = || self.sh("ls; cat carts.position carts.jsonl");
        let before = files()?;
        for output in
            ["> /dev/null", "--output other", "--exec cat", "--output carts.jsonl --debezium"]
        {
            check(&format!("shop.carts {output}"), 78, "belongs to --output carts.jsonl")?;
        }
        check("shop.carts --output carts.position", 2, "the same file")?;
        check("shop.carts --new-output", 2, "cannot acknowledge lines")?;
        check("shop.carts --exec ''", 2, "the command is empty")?;
        check("shop.t --output other --new-output", 76, "another table")?;
        let foreign = format!("shop.carts --output carts.jsonl --host {}", other.addresses()[0]);
        check(&foreign, 76, "another cluster")?;
        assert_eq!(files()?, before);

        check("shop.carts --exec 'exit 9' --new-output", 1, "exit status: 9")?;
        check("shop.carts --exec cat", 78, "belongs to --exec")?;
        check("shop.carts --exec cat --new-output", 0, "carol")?;
        check("shop.carts --output carts.jsonl --new-output", 0, "are not repeated")?;
        self.sh("rm carts.jsonl")?;
        check("shop.carts --output ./carts.jsonl", 0, "no longer has")?;
        check("shop.carts --new-output > /dev/null", 0, "are not repeated")?;
        self.sh("printf cut > other")?;
        check("shop.carts >> other", 0, "not repeated for standard output into other")?;
        assert_eq!(self.sh("cat other")?, "cut\n");
        other.finish()
    }

    /// The first batch kills its parent, and runs until the next run says that it waits.
    fn outlive_a_kill(&self) -> Result<()> {
        let run = "(starling changes shop.carts --host 127.0.0.1 --position-file slow.position \
                   --snapshot --until-idle --exec 'mkdir once && kill -9 $PPID && \
                   while [ -d once ] && ! grep -q waiting said; do sleep 0.05; done; \
                   cat >> slow') 2> said";
        let lines = parse(&self.sh(&format!("{run}; {run} && cat slow"))?)?;
        assert_eq!(field(&lines, "key"), vec![json!({"who": "carol"}); 2]);
        Ok(())
    }

    fn skip_no_line_silently(&self) -> Result<()> {
        const WITHOUT_SH: &str = "PATH=/nonexistent";
        self.sh("echo earlier > gap")?;
        for (variable, options, status, message) in [
            ("", "--output gap", 78, "the position file is missing"),
            ("", "--output gap --snapshot", 78, "the position file is missing"),
            ("", ">> gap", 78, "the position file is missing"),
            ("", "--output gap --new-output", 0, "status 0"),
            ("", "--snapshot --exec true", 1, "has read only 0 of"),
            ("", "--new-output --exec 'dd bs=5 count=1'", 1, "has read only 5 of"),
            ("", "--new-output --exec 'cat /dev/stdin'", 0, "carol"),
            (WITHOUT_SH, "--snapshot --exec '/bin/cat > sink'", 1, "there is no `sh`"),
            (WITHOUT_SH, "--new-output --exec '/bin/cat \"-\"'", 0, "carol"),
        ] {
            // After a failure, the next run uses the same position file.
            let said = self.sh(&format!(
                "({variable} starling changes shop.carts --host 127.0.0.1 --until-idle \
                 --position-file lost {options}) 2>&1 && rm lost; echo \"status $?\""
            ))?;
            let has_status = said.ends_with(&format!("status {status}\n"));
            ensure!(has_status && said.contains(message), "{options}: {said}");
        }
        Ok(())
    }

    fn kill_the_command(&mut self) -> Result<()> {
        let numbers = (0..ROWS).map(|c| c.to_string()).collect::<Vec<_>>().join(",");
        let update = |v| format!("UPDATE shop.t SET v = '{v}' WHERE p = 1 AND c IN ({numbers})");
        self.client.run(&update("old"))?;

        // The first row of the snapshot is deleted while the command is down.
        let mut command = self.start("--snapshot")?;
        assert_eq!(command.next()?["key"]["c"], 0);
        drop(command);
        self.client.run("DELETE FROM shop.t WHERE p = 1 AND c = 0")?;
        let lines = self.catch_up("--snapshot")?;
        let (last, snapshot) = lines.split_last().context("no lines")?;
        assert_eq!(clustering_keys(snapshot), (1..ROWS).collect());
        assert_eq!((&last["kind"], &last["key"]["c"]), (&json!("delete"), &json!(0)));

        let mut command = self.start("--snapshot")?;
        self.client.run(&update("new"))?;
        let mut lines = (0..ROWS / 2).map(|_| command.next()).collect::<Result<Vec<_>>>()?;
        command.process.kill()?;
        command.process.wait()?;
        while let Ok(line) = command.next() {
            lines.push(line);
        }
        lines.extend(self.catch_up("--snapshot")?);
        ensure!(lines.iter().all(|line| line["kind"] == "upsert" && line["row"]["v"] == "new"));
        assert_eq!(clustering_keys(&lines), (0..ROWS).collect());
        Ok(())
    }

    fn read_debezium(&mut self) -> Result<()> {
        let mut command = self.start("--debezium --accept-range-deletes")?;
        self.client.run("DELETE FROM shop.t WHERE p = 1 AND c > 0")?;
        assert_eq!(command.next()?["before"], json!({"p": 1}));
        assert_eq!(command.next()?["after"], json!({"p": 1, "c": 0, "v": "new"}));
        self.client.run("ALTER TABLE shop.t ADD w int")?;
        self.client.run("UPDATE shop.t SET w = 1 WHERE p = 1 AND c = 0")?;
        assert_eq!(command.next()?["after"], json!({"p": 1, "c": 0, "v": "new", "w": 1}));
        self.client.run("ALTER TABLE shop.t DROP w")?;
        self.client.run("UPDATE shop.t SET v = 'last' WHERE p = 1 AND c = 0")?;
        assert_eq!(command.next()?["after"], json!({"p": 1, "c": 0, "v": "last"}));
        for (old, new) in [("c", "d"), ("d", "c")] {
            self.client.run(&format!("ALTER TABLE shop.t RENAME {old} TO {new}"))?;
            self.client.run(&format!("UPDATE shop.t SET v = 'x' WHERE p = 1 AND {new} = 0"))?;
            assert_eq!(command.next()?["before"], json!({"p": 1, new: 0}));
        }

        self.expect_failure("shop.t", 75, "another command uses")?;
        kill_process(Pid::from_child(&command.process), Signal::TERM)?;
        assert_eq!(command.status()?, Some(0));
        ensure!(self.catch_up("")?.is_empty(), "SIGTERM stores the position");
        Ok(())
    }

    fn watch(&mut self) -> Result<()> {
        let mut shell = prompt::person(&self.host, self.home.path())?;
        shell.type_in("WATCH shop.t")?;
        shell.read_for(prompt::QUIET);
        shell.type_in("\r")?;
        shell.expect("waiting for changes")?;
        self.client.run("INSERT INTO shop.t (p, c, v) VALUES (2, 0, '\x1b[2J')")?;
        shell.expect("upsert")?;
        shell.expect("\\u{1b}[2J")?;
        shell.type_in(CTRL_C)?;
        shell.expect(prompt::TAKEN)?;
        shell.expect(prompt::DRAWN)?;
        let refusal = prompt::ask(&mut shell, "WATCH shop.missing")?;
        ensure!(refusal.contains("there is no table shop.missing"), "{refusal}");
        Ok(())
    }

    fn watch_siblings(&mut self) -> Result<()> {
        let start = |format: &str| -> Result<Terminal> {
            let mut command = Command::new(place::binary()?);
            command.args(["shell", &self.host, "--format", format, "-e", "WATCH shop.carts"]);
            let mut shell = Terminal::start(&command)?;
            shell.expect("waiting for changes")?;
            Ok(shell)
        };
        let (mut table, mut csv, mut seen) = (start("table")?, start("csv")?, String::new());
        for (item, last) in [("tea", "tea"), ("milk", "sibling 2 of 2")] {
            let insert =
                format!("INSERT INTO shop.carts (who, items) VALUES ('bob', {{'{item}'}})");
            self.client.run(&insert)?;
            seen += &plain(&table.expect(last)?);
        }
        let counts = ["time (UTC)", "upsert", "sibling", ":"].map(|it| seen.matches(it).count());
        assert_eq!(counts, [1, 3, 2, 6], "{seen}");
        csv.expect("who,items,change_is_repair(),change_details(),received(),sibling_count()")?;
        [",1\r", ",2\r", ",2\r"].into_iter().try_for_each(|end| csv.expect(end).map(drop))
    }

    fn use_bad_positions(&mut self) -> Result<()> {
        let (_, closed_pipe) = io::pipe()?;
        let process = self.command("shop.t", "")?.stdout(closed_pipe).spawn()?;
        assert_eq!(Process(process).wait_end(LIMIT)?.code(), Some(1));
        assert_eq!(self.catch_up("")?.len(), 1, "the position has not passed the unread line");

        self.expect_failure("shop.carts", 76, "change position is invalid")?;
        self.client.run("TRUNCATE shop.t")?;
        self.expect_failure("shop.t", 76, "change position is too old")?;
        for content in ["", "{\"format\":1,\"snap"] {
            fs::write(self.position_file(), content)?;
            self.expect_failure("shop.t", 65, "is damaged")?;
            assert_eq!(fs::read_to_string(self.position_file())?, content);
        }
        Ok(())
    }

    fn position_file(&self) -> PathBuf {
        self.home.path().join("position")
    }

    fn command(&self, table: &str, options: &str) -> Result<Command> {
        let mut command = Command::new(place::binary()?);
        command.args(["changes", table, "--host", &self.host]).args(options.split_whitespace());
        // The output is often a pipe, and the format changes between runs.
        command.args(["--exec=cat", "--new-output"]);
        command.arg("--position-file").arg(self.position_file());
        Ok(command)
    }

    fn start(&self, options: &str) -> Result<Running> {
        let mut process = self.command("shop.t", options)?.stdout(Stdio::piped()).spawn()?;
        let pipe = BufReader::new(process.stdout.take().context("no pipe")?);
        let (sender, lines) = mpsc::sync_channel(0);
        thread::Builder::new()
            .spawn(move || pipe.lines().try_for_each(|line| sender.send(line)))?;
        Ok(Running { process: Process(process), lines })
    }

    fn catch_up(&self, options: &str) -> Result<Vec<Value>> {
        parse(&wait::output(self.command("shop.t", options)?.arg("--until-idle"), LIMIT)?)
    }

    fn expect_failure(&self, table: &str, code: i32, message: &str) -> Result<()> {
        let Outcome { status, stderr, .. } = wait::run(&mut self.command(table, "")?, LIMIT)?;
        ensure!(status.code() == Some(code) && stderr.contains(message), "{status}: {stderr}");
        Ok(())
    }

    /// Runs a line in which `starling` is the program under test.
    fn sh(&self, line: &str) -> Result<String> {
        let line = line.replace("127.0.0.1", &self.host);
        let script = format!("starling() {{ exec \"$PROGRAM\" \"$@\"; }}; {line}");
        let mut bash = Command::new("bash");
        bash.args(["-o", "pipefail", "-c", &script]).env("PROGRAM", place::binary()?);
        wait::output(bash.current_dir(self.home.path()), LIMIT)
    }
}

impl Running {
    fn next(&mut self) -> Result<Value> {
        Ok(serde_json::from_str(&self.lines.recv_timeout(LIMIT)??)?)
    }

    fn status(&mut self) -> Result<Option<i32>> {
        Ok(self.process.wait_end(LIMIT)?.code())
    }
}

fn parse(lines: &str) -> Result<Vec<Value>> {
    lines.lines().map(|line| serde_json::from_str(line).context(line.to_owned())).collect()
}

fn field(lines: &[Value], name: &str) -> Vec<Value> {
    lines.iter().map(|line| line[name].clone()).collect()
}

fn clustering_keys(lines: &[Value]) -> BTreeSet<i64> {
    lines.iter().filter_map(|line| line["key"]["c"].as_i64()).collect()
}
