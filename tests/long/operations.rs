//! Runs every command of the how-to pages about operations, on machines with addresses that are not
//! loopback.

mod secured;

use std::fs;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::machines::Machines;
use harness::manual::{self, Manual};
use harness::place::STORE_SIZES;
use harness::{Advice, admin, wait};
use rustix::process::Signal;
use serde_json::Value;

/// A machine without a node.
const WORKSTATION: u8 = 100;

/// Settings that make topology changes quick.
const QUICK: &str = "--set cluster.partitions=16 --set moves.settle=300ms --set node.threads=2";

/// The number of rows in `app.carts`.
const ROWS: usize = 20;

/// The directory of the backup in the manual.
const MONDAY: &str = "/var/lib/starling/monday";

/// An operator with the manual and the machines.
struct Operator {
    manual: Manual,
    machines: Machines,
}

#[test]
fn the_operations_manual_works_on_addresses_that_are_not_loopback() -> Result<()> {
    let machines = Machines::new(&[1, 2, 3, 4, 5, WORKSTATION])?;
    let mut operator = Operator { manual: Manual::read_all(manual::OPERATIONS)?, machines };
    for (section, run) in [
        ("start", Operator::start_a_cluster as fn(&mut Operator) -> Result<()>),
        ("inspect", |it| it.inspect()),
        ("other machines", |it| it.fail_from_other_machines()),
        ("backup", |it| it.back_up_and_restore()),
        ("undo", |operator| operator.undo_and_erase()),
        ("restart", Operator::work_while_a_node_restarts),
        ("data center", Operator::add_and_drop_a_data_center),
        ("lost data center", Operator::lose_a_data_center),
        ("lost nodes", Operator::lose_nodes),
    ] {
        let begun = wait::now();
        run(&mut operator).context(section).inspect_err(|_| operator.machines.report())?;
        eprintln!("{section}: {:.1?}", begun.elapsed());
    }
    operator.manual.expect_all_run()
}

/// The sections of the manual.
impl Operator {
    fn start_a_cluster(&mut self) -> Result<()> {
        for machine in 1..=4 {
            self.serve(machine, "")?;
        }
        self.wait_members(4)?;
        let rows = (0..ROWS).map(|k| format!("INSERT INTO app.carts (k) VALUES ({k});"));
        self.cql(
            "CREATE KEYSPACE app WITH replication = \
             {'class': 'SimpleStrategy', 'replication_factor': 2}; \
             CREATE TABLE app.carts (k int PRIMARY KEY)",
        )?;
        self.cql(&rows.collect::<String>())?;
        self.alter_app("{'class': 'SimpleStrategy', 'replication_factor': 3}")?;
        self.wait_members(4)?;
        self.expect_rows("app.carts")
    }

    fn inspect(&self) -> Result<()> {
        for (line, shown) in [
            ("starling status --host 10.0.0.1", "10.0.0.4"),
            ("starling ring --host 10.0.0.1", "10.0.0.4"),
            ("starling hints --host 10.0.0.1", ""),
            ("starling repair --status --host 10.0.0.1", "replica pairs"),
            ("starling status --json --host 10.0.0.1", "store_id"),
            ("starling view --host 10.0.0.1", "slow_queries"),
            ("starling view slow_queries --host 10.0.0.1", ""),
            ("starling view events --host 10.0.0.1", "table created"),
            ("starling view settings --host 10.0.0.1 --json", "listen.address"),
            ("starling bench 10.0.0.1 --workload write --seconds 1 --rate 20", "write"),
        ] {
            let output = self.run(WORKSTATION, line)?;
            ensure!(output.contains(shown), "{line}: {output}");
        }
        self.run(1, &self.manual.command("starling seed set")?)?;
        self.run(1, "starling repair --wait --host 10.0.0.1")?;
        self.refused(1, "starling status", "use --host")
    }

    fn fail_from_other_machines(&self) -> Result<()> {
        self.run(1, "starling backup - --host 10.0.0.1 > own.tar")?;
        let archive = |machine| self.machines.files(machine).join("home/own.tar");
        for machine in [2, WORKSTATION] {
            fs::copy(archive(1), archive(machine))?;
            for command in [
                "backup /var/lib/starling/other",
                "backup -",
                "backup --list",
                "backup --fetch /var/lib/starling/other",
                "backup --delete /var/lib/starling/other",
                "restore own.tar",
                "erase --force",
                "repair",
                "leave",
                "remove 10.0.0.3",
                "stay 10.0.0.3",
                "seed set 10.0.0.1",
                "seed replace 1 2",
                "seed reform --force 1",
                "seed adopt --force 1",
                "seed discard --force",
                "sessions end shop",
            ] {
                let why = format!("only from the node's own machine, not from 10.0.0.{machine}");
                self.refused(machine, &format!("starling {command} --host 10.0.0.1"), &why)?;
            }
        }
        Ok(())
    }

    fn back_up_and_restore(&self) -> Result<()> {
        let run = |command: &str| self.run(1, &format!("starling {command} --host 10.0.0.1"));
        let run_documented = |start: &str| self.run(1, &self.manual.command(start)?);
        let other_mount = "starling backup /var/lib/home/monday --host 10.0.0.1";
        let archive =
            self.advice(other_mount, "is not on the same mount as the data", "backup -")?;
        self.run(1, &format!("{archive} > advised.tar"))?;
        run("restore advised.tar --table app.carts --into app.advised")?;
        self.expect_rows("app.advised")?;
        ensure!(!self.machines.files(2).join("home/monday").exists(), "a directory is left");

        run(&format!("backup {MONDAY} --this-node"))?;
        let fetch = format!("starling backup --fetch {MONDAY} --host 10.0.0.1");
        self.refused(1, &fetch, "the backup lacks the part of 10.0.0.")?;
        run(&format!("backup {MONDAY} --resume"))?;
        assert_eq!(run(&format!("backup --delete {MONDAY}"))?.matches(MONDAY).count(), 4);

        run(&format!("backup {MONDAY}"))?;
        assert_eq!(run_documented("starling backup --list")?.matches(MONDAY).count(), 4);
        run_documented("starling backup --fetch")?;
        run_documented("starling backup --delete")?;
        ensure!(!self.machines.files(4).join("starling/monday").exists(), "it is not deleted");
        let list = self.advice(&fetch, "no node has a backup", "backup --list")?;
        ensure!(!self.run(1, &list.to_string())?.contains(MONDAY));
        let status = self.advice("starling leave 10.0.0.9 --host 10.0.0.1", "matches", "status")?;
        ensure!(self.run(1, &status.to_string())?.contains("10.0.0.4"));
        run("restore monday.tar --table app.carts --into app.carts_monday")?;
        self.expect_rows("app.carts_monday")?;

        run_documented("starling backup - ")?;
        run_documented("starling restore monday.tar --dry-run")?;
        run("restore - --keyspace app --roles --dry-run --work-dir /var/lib < monday.tar")?;
        self.cql("TRUNCATE app.carts")?;
        run_documented("starling restore monday.tar --host")?;
        run("restore monday.tar --table app.carts --merge")?;
        self.expect_rows("app.carts")
    }

    fn undo_and_erase(&self) -> Result<()> {
        let run = |command: &str| self.run(1, &format!("starling {command} --host 10.0.0.1"));
        self.cql("DROP TABLE app.advised")?;
        let undo = "starling restore --dropped --table app.advised --host 10.0.0.1";
        self.refused(WORKSTATION, undo, "only from the node's own machine")?;
        self.run(1, undo)?;
        self.expect_rows("app.advised")?;

        self.cql("ALTER TABLE app.advised WITH cdc = true")?;
        self.run(1, "starling backup - --host 10.0.0.1 > older.tar")?;
        let time = self.run(1, "date -u +%FT%T.%6NZ")?;
        self.cql("DELETE FROM app.advised WHERE k = 1")?;
        self.run(1, "starling backup - --host 10.0.0.1 > later.tar")?;
        let source = format!("older.tar --changes later.tar --until {}", time.trim());
        let target = "--table app.advised --into app.before --accept-split-transactions";
        run(&format!("restore {source} {target}"))?;
        self.expect_rows("app.before")?;

        self.cql("DROP TABLE app.advised")?;
        run("erase --dropped --force")?;
        self.refused(1, undo, "no node keeps")
    }

    fn work_while_a_node_restarts(&mut self) -> Result<()> {
        // With one replica, a node cannot finish leaving while another one is down.
        self.cql(
            "CREATE KEYSPACE lone WITH replication = \
             {'class': 'SimpleStrategy', 'replication_factor': 1}",
        )?;
        self.serve(5, "")?;
        self.wait_members(5)?;
        ensure!(self.machines.stop(3, Signal::TERM)?, "the node failed to stop");
        self.wait_state(3, "state", "down")?;
        self.run(1, "starling backup - --accept-missing --host 10.0.0.1 > some.tar")?;
        self.run(1, "starling restore some.tar --accept-missing --into some --host 10.0.0.1")?;
        self.run(
            1,
            "starling restore some.tar --accept-missing --table app.carts --host 10.0.0.1",
        )?;
        self.refused(1, "starling backup --list --host 10.0.0.1", "10.0.0.3:7000 is down")?;
        self.run(5, "starling leave --dry-run --host 10.0.0.5")?;
        self.run(5, &self.manual.command("starling leave --host")?)?;
        self.wait_state(5, "role", "leaving")?;
        self.run(1, &self.manual.command("starling stay")?)?;
        self.run(1, "starling --version")?;
        self.run(1, "starling hints --local --host 10.0.0.1")?;
        self.serve(3, "--log info")?;
        self.wait_members(5)?;
        self.expect_rows("some.carts")?;
        self.cql("DROP KEYSPACE lone; DROP KEYSPACE some").map(drop)
    }

    fn add_and_drop_a_data_center(&mut self) -> Result<()> {
        self.run(5, "starling leave --wait --host 10.0.0.5")?;
        ensure!(self.machines.wait_end(5)?, "the node failed to leave");
        self.wait_members(4)?;
        self.cql("DROP KEYSPACE starling_bench")?;
        self.alter_app("{'class': 'NetworkTopologyStrategy'}")?;
        self.run(5, "rm -r /var/lib/starling/*")?;
        self.serve(5, "--set node.datacenter=south")?;
        self.wait_members(5)?;
        self.alter_app("{'class': 'NetworkTopologyStrategy', 'datacenter1': 3, 'south': 1}")?;
        self.wait_members(5)?;
        self.expect_rows("app.carts")?;
        self.alter_app("{'class': 'NetworkTopologyStrategy', 'datacenter1': 3, 'south': 0}")?;
        self.wait_members(5)
    }

    fn lose_a_data_center(&mut self) -> Result<()> {
        self.alter_app("{'class': 'NetworkTopologyStrategy', 'datacenter1': 3, 'south': 1}")?;
        self.wait_members(5)?;
        self.machines.stop(5, Signal::KILL)?;
        self.wait_state(5, "state", "down")?;
        self.alter_app("{'class': 'NetworkTopologyStrategy', 'datacenter1': 3}")?;
        self.refused(1, "starling remove 10.0.0.5 --host 10.0.0.1", "--accept-loss")?;
        self.run(1, &self.manual.command("starling remove 10.0.0.5 --accept-loss")?)?;
        self.wait_members(4)?;
        self.expect_rows("app.carts")?;
        self.run(5, "rm -r /var/lib/starling/*")?;
        self.serve(5, "--set node.datacenter=south")?;
        self.wait_members(5)
    }

    fn lose_nodes(&mut self) -> Result<()> {
        // A seed loses its disk, and keeps its host id.
        let old = self.field(2, "store_id")?;
        self.machines.stop(2, Signal::KILL)?;
        self.run(2, "starling rolled-back /var/lib/starling --keep-old-rows")?;
        self.run(2, "starling rolled-back /var/lib/starling --drop-old-rows")?;
        self.run(2, "starling rolled-back /var/lib/starling")?;
        self.run(2, "rm -r /var/lib/starling/rows")?;
        self.serve(2, "")?;
        self.wait_members(5)?;
        let new = self.field(2, "store_id")?;
        self.run_with("starling seed replace", "OLD NEW", &format!("{old} {new}"))?;

        // A new member replaces a dead one at the same address.
        let old = self.field(4, "host_id")?;
        self.machines.stop(4, Signal::KILL)?;
        self.run(4, "rm -r /var/lib/starling/*")?;
        self.serve(4, "")?;
        let remove = || self.run_with("starling remove OLD", "OLD", &old);
        wait::until_ok("the old member to be removed", READY_LIMIT, remove)?;
        self.wait_members(5)?;

        self.machines.stop(3, Signal::KILL)?;
        self.wait_state(3, "state", "down")?;
        self.run(1, &self.manual.command("starling remove 10.0.0.3 --dry-run")?)?;
        self.run(1, &self.manual.command("starling remove 10.0.0.3 --host")?)?;
        self.wait_members(4)?;
        self.expect_rows("app.carts")?;

        let store = self.field(1, "store_id")?;
        for machine in [2, 4, 5] {
            self.machines.stop(machine, Signal::KILL)?;
        }
        self.run_with("starling seed reform", "STORE…", &store)?;
        self.cql("CREATE TABLE app.after_reform (k int PRIMARY KEY)").map(drop)
    }
}

impl Operator {
    /// Starts a node with the manual's command.
    fn serve(&mut self, machine: u8, options: &str) -> Result<()> {
        let documented = self.manual.command("starling serve")?;
        let line = documented.replace("--listen 10.0.0.1", &format!("--listen 10.0.0.{machine}"));
        let line = format!("{line} {options}");
        self.manual.note(line.trim_end());
        self.machines.start(machine, &format!("{line} {QUICK} {STORE_SIZES}"))
    }

    fn alter_app(&self, replication: &str) -> Result<()> {
        let statement = format!("ALTER KEYSPACE app WITH replication = {replication}");
        self.run(WORKSTATION, &format!("starling shell 10.0.0.1 -e \"{statement}\"")).map(drop)
    }

    /// Runs a line that must succeed, and returns its output.
    fn run(&self, machine: u8, line: &str) -> Result<String> {
        self.machines.succeed(machine, line).inspect(|_| self.manual.note(line))
    }

    /// Runs a command of the manual on the first machine, with a value for its placeholder.
    fn run_with(&self, start: &str, placeholder: &str, value: &str) -> Result<()> {
        let documented = self.manual.command(start)?;
        self.run(1, &documented.replace(placeholder, value))?;
        self.manual.note(&documented);
        Ok(())
    }

    fn refused(&self, machine: u8, line: &str, why: &str) -> Result<()> {
        let outcome = self.machines.run(machine, line)?;
        ensure!(!outcome.status.success() && outcome.stderr.contains(why), "{line}: {outcome:?}");
        Ok(())
    }

    /// Runs a line that the first machine refuses, and returns the command that it advises.
    fn advice(&self, line: &str, why: &str, start: &str) -> Result<Advice> {
        let outcome = self.machines.run(1, line)?;
        ensure!(!outcome.status.success() && outcome.stderr.contains(why), "{line}: {outcome:?}");
        Advice::find(&outcome.stderr, start)
    }

    fn cql(&self, statements: &str) -> Result<String> {
        self.run(WORKSTATION, &format!("starling shell 10.0.0.1 --format json -e \"{statements}\""))
    }

    fn expect_rows(&self, table: &str) -> Result<()> {
        let rows = self.cql(&format!("CONSISTENCY ALL; SELECT k FROM {table}"))?;
        ensure!(rows.matches("\"k\"").count() == ROWS, "{table} has {rows}");
        Ok(())
    }

    /// Returns a node's status. The command fails if members are down, but prints it anyway.
    fn status(&self, machine: u8) -> Result<Value> {
        let line = format!("starling status --json --host 10.0.0.{machine}");
        let outcome = self.machines.run(WORKSTATION, &line)?;
        serde_json::from_str(&outcome.stdout).with_context(|| format!("{line}: {outcome:?}"))
    }

    fn field(&self, machine: u8, name: &str) -> Result<String> {
        Ok(self.status(machine)?[name].as_str().context("no such field")?.to_owned())
    }

    /// Waits until the first node sees a member with this value in a field.
    fn wait_state(&self, machine: u8, field: &str, value: &str) -> Result<()> {
        let address = format!("10.0.0.{machine}:7000");
        wait::until_ok(&format!("{address} to be {value}"), READY_LIMIT, || {
            let status = self.status(1)?;
            let mut members = status["members"].as_array().into_iter().flatten();
            ensure!(members.any(|it| it["address"] == address && it[field] == value), "{status:#}");
            Ok(())
        })
    }

    /// Waits until the cluster has `count` members that are ready and see each other at rest.
    fn wait_members(&self, count: usize) -> Result<()> {
        let at_rest = |machine| {
            let status = self.status(machine)?;
            let members = admin::settled_members(&status, count)?.to_vec();
            ensure!(members.iter().all(|member| member["state"] == "up"), "{status:#}");
            self.run(WORKSTATION, &format!("starling status --ready --host 10.0.0.{machine}"))?;
            Ok(members)
        };
        wait::until_ok(&format!("{count} members"), READY_LIMIT, || {
            for member in at_rest(1)? {
                let address = member["address"].as_str().context("no address")?;
                at_rest(address.split(['.', ':']).nth(3).context("no IPv4 address")?.parse()?)?;
            }
            Ok(())
        })
    }
}
