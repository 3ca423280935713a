//! `starling changes` feeds files, commands and Flink.

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use harness::commands::command_on;
use harness::manual::examples;
use harness::python::{self, Python};
use harness::{Cluster, Process, TestRng, place, prompt, wait};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

const LIMIT: Duration = Duration::from_mins(1);
const INTERRUPTIONS: usize = 50;
const ROWS_PER_WRITE: usize = 20;

/// Keeps its batch in memory for a while. It dies with it if the file `signal` names a signal.
const SINK: &str = "lines=$(cat); sleep 0.2; if [ -s signal ]; then kill -s $(cat signal) 0; fi; \
                    printf '%s\\n' \"$lines\" >> exec.jsonl";

#[test]
fn interrupts_and_kills_of_either_side_lose_no_event() -> Result<()> {
    let table =
        "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'lww' AND cdc = true";
    let cluster = Cluster::builder("change-sinks").nodes(1).start_app(&[table])?;
    let (home, mut rng) = (place::scratch("change-sinks")?, TestRng::new("interruptions"));
    let command = |(option, value): (&str, &str)| -> Result<Command> {
        let words = ["changes", "app.t", "--snapshot", "--position-file", option];
        let mut command = command_on(cluster.addresses()[0], &words)?;
        command.arg(format!("--{option}={value}")).current_dir(home.path()).process_group(0);
        Ok(command)
    };
    let outputs = [("output", "output.jsonl"), ("exec", SINK)];
    let (mut client, mut written) = (cluster.nodes()[0].client()?, 0);
    let mut write = || {
        let keys: Vec<_> = (written..written + ROWS_PER_WRITE).map(|k| k.to_string()).collect();
        written += ROWS_PER_WRITE;
        client.run(&format!("UPDATE app.t SET v = 1 WHERE k IN ({})", keys.join(",")))
    };
    let signals = [("INT", Signal::INT), ("TERM", Signal::TERM), ("KILL", Signal::KILL)];
    for _ in 0..INTERRUPTIONS {
        write()?;
        let start = |output| anyhow::Ok(Process(command(output)?.spawn()?));
        let (mut file, mut exec) = (start(outputs[0])?, start(outputs[1])?);
        // The position is stored after about a second.
        for _ in 0..rng.below(30) {
            write()?;
            thread::sleep(Duration::from_millis(50));
        }
        let &(name, signal) = rng.of_these(&signals);
        interrupt(&mut file, signal)?;
        if rng.below(3) == 0 {
            fs::write(home.path().join("signal"), name)?;
            write()?;
            assert_eq!(exec.wait_end(LIMIT)?.code(), Some(1));
            fs::remove_file(home.path().join("signal"))?;
        } else {
            interrupt(&mut exec, signal)?;
        }
    }
    for output in outputs {
        let outcome = wait::run(command(output)?.arg("--until-idle"), LIMIT)?;
        ensure!(outcome.status.success(), "{outcome:?}");
        let text = fs::read_to_string(home.path().join(format!("{}.jsonl", output.0)))?;
        let key =
            |line| serde_json::from_str::<Value>(line)?["key"]["k"].as_u64().context("no key");
        let keys = text.lines().map(key).collect::<Result<BTreeSet<_>>>()?;
        println!("--{}: {} lines for {written} rows", output.0, text.lines().count());
        assert_eq!(keys.len(), written);
    }
    cluster.finish()
}

#[test]
#[ignore = "installs Flink; `make prove-flink` runs it"]
fn flink_ends_with_the_content_of_the_table() -> Result<()> {
    let python = Python::with(&format!("apache-flink==2.3.0 {}", python::DRIVER))?;
    let (cluster, home) = (Cluster::builder("flink").nodes(1).start()?, place::scratch("flink")?);
    cluster.define(&prompt::SHOP)?;
    let arguments = [
        place::binary()?.display().to_string(),
        cluster.addresses()[0].to_string(),
        home.path().display().to_string(),
        examples::code("docs/how-to/pipe-changes.md", "flinksql")?.concat(),
    ];
    let tables = python.run("flink.py", &arguments, Duration::from_mins(20))?;
    for name in ["carts", "siblings", "merge", "lww"] {
        let table = &tables[name];
        let rows = table["table"].as_array().filter(|it| !it.is_empty()).context("no rows")?;
        assert_eq!(table["flink"], table["table"], "{name}");
        println!("{name}: {} equal rows after {} lines", rows.len(), table["lines"]);
    }
    cluster.finish()
}

/// Signals the process group, as a terminal does.
fn interrupt(process: &mut Process, signal: Signal) -> Result<()> {
    ensure!(process.try_wait()?.is_none(), "the command has ended by itself");
    kill_process_group(Pid::from_child(process), signal)?;
    process.wait_end(LIMIT).map(drop)
}
