//! Follows the manual's page about undoing a statement, as it is printed.

use std::process::Command;

use anyhow::{Context as _, Result, anyhow, ensure};
use harness::cluster::settle;
use harness::commands::LIMIT;
use harness::cql::simple_keyspace;
use harness::manual::{Manual, examples};
use harness::prompt::{confirm, leave, prompt_of, undo_command};
use harness::{Client, Cluster, wait};

use super::load::Load;
use super::{Operator, PASSWORD, create_role};

const PAGE: &str = "docs/how-to/undo.md";

/// The time in the page's command.
const PAGE_TIME: &str = "2027-01-05T14:04:00Z";

/// The code blocks of the page.
struct Page {
    dropped: String,
    dropped_merge: String,
    dropped_into: String,
    backup: String,
    until: String,
    until_archives: String,
    backup_into: String,
    reset: String,
    add_counters: String,
    add_log: String,
    replace: String,
    drop_copy: String,
    /// The statements that correct a balance, in their order.
    correction: [String; 4],
}

/// A cluster with the table `shop.carts`, and its operator.
struct Shop {
    cluster: Cluster,
    operator: Operator,
    page: Page,
    has_counters: bool,
}

#[test]
fn under_load_in_a_siblings_table() -> Result<()> {
    Shop::start("siblings", false)?.undo_under_load()
}

#[test]
fn under_load_in_a_merge_table() -> Result<()> {
    Shop::start("merge", false)?.undo_under_load()
}

#[test]
fn under_load_in_an_lww_table() -> Result<()> {
    Shop::start("lww", false)?.undo_under_load()
}

#[test]
fn under_load_in_a_table_of_counters() -> Result<()> {
    Shop::start("merge", true)?.undo_under_load()
}

#[test]
fn a_backup_returns_some_rows_or_the_whole_table_in_every_mode() -> Result<()> {
    let mut shop = Shop::start("lww", false)?;
    let mut client = shop.cluster.nodes()[1].client()?;
    for (mode, kind) in
        [("siblings", "int"), ("merge", "int"), ("lww", "int"), ("merge", "counter")]
    {
        shop.has_counters = kind == "counter";
        let Shop { cluster, operator, page, .. } = &shop;
        let rows = || cluster.nodes()[0].client()?.rows("SELECT who, n FROM shop.carts")?.sorted();
        let columns = format!("who text, line int, n {kind}, PRIMARY KEY (who, line)");
        let create = format!("CREATE TABLE shop.carts ({columns}) WITH conflict = '{mode}'");
        cluster.define(&["DROP TABLE shop.carts", &create])?;
        let write = |who: &str, n: i32| match kind {
            "int" => format!("INSERT INTO shop.carts (who, line, n) VALUES ('{who}', 0, {n})"),
            _ => format!("UPDATE shop.carts SET n = n + {n} WHERE who = '{who}' AND line = 0"),
        };
        client.run(&write("ann", 1))?;
        client.run(&write("bob", 2))?;
        operator.run("starling backup - --host 10.0.0.1 > monday.tar")?;
        client.run("DELETE FROM shop.carts WHERE who IN ('ann', 'bob')")?;
        if !shop.has_counters {
            client.run(&write("bob", 9))?;
        }
        client.run(&write("cat", 3))?;

        let restore = page.reset.lines().last().context("the page resets no table")?;
        let mistaken = rows()?;
        let said = operator.run(restore)?;
        assert_eq!(rows()?, mistaken, "{create}");
        assert_eq!(said.matches("with --into, or TRUNCATE").count(), 2, "{said}");
        let said = operator.run(&page.backup_into)?;
        shop.put_rows_back()?;
        assert_eq!(rows()?, ["ann | 1", "bob | 2", "cat | 3"], "{create}");
        let said = said + &operator.run(&page.reset)?;
        assert_eq!(rows()?, ["ann | 1", "bob | 2"], "{create}");
        ensure!(!said.contains("warning: the backup"), "{said}");

        // The table is no longer the one that was backed up, and has only tombstones.
        let merge = format!("{restore} --merge");
        client.run("DELETE FROM shop.carts WHERE who IN ('ann', 'bob')")?;
        ensure!(operator.run(&merge)?.contains("no DELETE or UPDATE in shop.carts"));
        cluster.define(&["TRUNCATE shop.carts"])?;
        client.run(&write("dan", 4))?;
        operator.run(&merge)?;
        assert_eq!(rows()?, ["ann | 1", "bob | 2", "dan | 4"], "{create}");
    }
    shop.cluster.finish()
}

#[test]
fn balances_are_corrected_from_archives_and_the_ledger() -> Result<()> {
    let cluster = Cluster::builder("undo-balances").nodes(1).secured().start()?;
    let operator = Operator::of(&cluster)?;
    let page = Page::read()?;
    let options = "WITH conflict = 'merge' AND conditional_only = true AND cdc = true";
    let entry = "id int PRIMARY KEY, payer text, payee text, amount int";
    cluster.define(&[
        &simple_keyspace("market", 1),
        &format!("CREATE TABLE market.accounts (name text PRIMARY KEY, balance int) {options}"),
        &format!("CREATE TABLE market.ledger ({entry}) {options}"),
        "INSERT INTO market.accounts (name, balance) VALUES ('ann', 100) IF NOT EXISTS",
        "INSERT INTO market.accounts (name, balance) VALUES ('bob', 0) IF NOT EXISTS",
    ])?;
    operator.run("starling backup - --host 10.0.0.1 > monday.tar")?;
    let time = wait::output(Command::new("date").args(["-u", "+%FT%T.%6NZ"]), LIMIT)?;
    operator.execute(
        "UPDATE market.accounts SET balance = 5000 WHERE name = 'ann' IF EXISTS;
         BEGIN BATCH
           UPDATE market.accounts SET balance = balance - 10 WHERE name = 'ann' IF EXISTS;
           UPDATE market.accounts SET balance = balance + 10 WHERE name = 'bob' IF EXISTS;
           INSERT INTO market.ledger (id, payer, payee, amount)
             VALUES (1, 'ann', 'bob', 10) IF NOT EXISTS;
         APPLY BATCH",
    )?;

    let restore = page.until_archives.replace(PAGE_TIME, time.trim());
    let restore = restore.replace("shop.carts", "market.accounts");
    let into = "market.before --accept-split-transactions";
    operator.run(&restore.replace("shop.before", into))?;
    for statements in &page.correction {
        operator.execute(statements)?;
    }
    let balances = "SELECT name, balance FROM market.accounts";
    assert_eq!(cluster.nodes()[0].client()?.rows(balances)?.sorted()?, ["ann | 90", "bob | 10"]);
    let plain = "starling shell 10.0.0.1 -e \"DELETE FROM market.accounts WHERE name = 'ann'\"";
    operator.refusal(plain, "only conditional writes")?;
    cluster.finish()
}

impl Page {
    fn read() -> Result<Self> {
        let unknown = |blocks: Vec<String>| anyhow!("the page has other blocks: {blocks:?}");
        let [
            dropped,
            dropped_merge,
            dropped_into,
            backup,
            until,
            until_archives,
            backup_into,
            reset,
            add_counters,
        ] = examples::code(PAGE, "sh")?.try_into().map_err(unknown)?;
        let sql: [String; 7] = examples::code(PAGE, "sql")?.try_into().map_err(unknown)?;
        let [add_log, replace, drop_copy, correction @ ..] = sql;
        Ok(Self {
            dropped,
            dropped_merge,
            dropped_into,
            backup,
            until,
            until_archives,
            backup_into,
            reset,
            add_counters,
            add_log,
            replace,
            drop_copy,
            correction,
        })
    }
}

impl Shop {
    fn start(mode: &str, has_counters: bool) -> Result<Self> {
        // On a busy machine, a TRUNCATE can interrupt every round for a while.
        let builder = Cluster::builder("undo-page").secured().listed(&["anti-entropy is behind"]);
        let cluster = builder.start()?;
        let value = if has_counters { "n counter" } else { "state text" };
        let columns = format!("who text, line int, {value}, PRIMARY KEY (who, line)");
        cluster.define(&[
            &simple_keyspace("shop", 3),
            &format!("CREATE TABLE shop.carts ({columns}) WITH conflict = '{mode}'"),
            &create_role(),
            "GRANT SELECT, MODIFY ON TABLE shop.carts TO till",
        ])?;
        if !has_counters {
            cluster.define(&["CREATE INDEX ON shop.carts (state)"])?;
        }
        let operator = Operator::of(&cluster)?;
        Ok(Self { cluster, operator, page: Page::read()?, has_counters })
    }

    fn undo_under_load(self) -> Result<()> {
        let load = Load::new(self.has_counters);
        self.operator.execute(&self.page.add_log)?;
        self.cluster.wait_schema()?;
        load.run_while(&self.cluster.addresses(), || {
            self.undo_truncate(&load)?;
            self.operator.run(&self.page.backup)?;
            if !self.has_counters {
                self.undo_at_the_prompt(&load)?;
                self.undo_by_time(&load, &typed_mistake()?)?;
            }
            self.undo_by_time(&load, "DELETE FROM shop.carts WHERE who IN ('ann', 'bob')")?;
            self.undo_drop(&load)?;
            load.pause_for(|| load.check(&mut self.client()?))
        })?;
        self.cluster.finish()
    }

    fn undo_truncate(&self, load: &Load) -> Result<()> {
        load.during_mistake(|| self.operator.execute("TRUNCATE shop.carts"))?;
        load.wait_progress()?;
        let _stopped = load.stop();
        self.operator.refusal(&self.page.dropped, "--merge")?;
        self.expect_damage(load)?;
        self.operator.run(&self.page.dropped_into)?;
        ensure!(self.client()?.rows("SELECT line FROM shop.before")?.count() > 0);
        self.operator.execute(&self.page.drop_copy)?;
        self.operator.run(&self.page.dropped_merge)?;
        load.check(&mut self.client()?)
    }

    fn undo_drop(&self, load: &Load) -> Result<()> {
        let drop_table = || Ok((self.operator.mistake("DROP TABLE shop.carts")?, load.stop()));
        let (advised, _stopped) = load.during_mistake(drop_table)?;
        // The nodes also keep the rows of the TRUNCATE.
        let listed = self.operator.refusal(&self.page.dropped, "--dropped=NUMBER")?;
        let line = listed.lines().find(|line| line.contains("DROP"));
        let number = line.and_then(|line| line.split_whitespace().next());
        let option = format!("--dropped={} ", number.context("the DROP is not listed")?);
        ensure!(advised.contains(&option), "{advised} differs from {listed}");
        self.operator.run(&self.page.dropped.replace("--dropped ", &option))?;
        // Every node must know the grants before the load continues.
        for node in self.cluster.addresses() {
            let mut till = Client::log_in(node, "till", PASSWORD)?;
            settle("the grants", || till.rows("SELECT line FROM shop.carts"))?;
        }
        load.check(&mut self.client()?)
    }

    fn undo_at_the_prompt(&self, load: &Load) -> Result<()> {
        let mut shell = prompt_of(&self.operator.command("exec starling shell 10.0.0.1")?)?;
        let said = load.during_mistake(|| confirm(&mut shell, &typed_mistake()?))?;
        load.pause_for(|| self.expect_damage(load))?;
        confirm(&mut shell, &undo_command(&said)?)?;
        leave(shell)?;
        load.pause_for(|| load.check(&mut self.client()?))
    }

    fn undo_by_time(&self, load: &Load, statement: &str) -> Result<()> {
        let time = load.during_mistake(|| {
            let time = wait::output(Command::new("date").args(["-u", "+%FT%T.%6NZ"]), LIMIT)?;
            // A filtered statement fails if the load deletes one of its rows.
            self.operator.attempt(&format!("starling shell 10.0.0.1 -e \"{statement}\""))?;
            Ok(time)
        })?;
        load.pause_for(|| self.expect_damage(load))?;
        self.operator.run(&self.page.backup)?;
        self.operator.run(&self.page.until.replace(PAGE_TIME, time.trim()))?;
        self.put_rows_back()?;
        load.pause_for(|| load.check(&mut self.client()?))
    }

    fn put_rows_back(&self) -> Result<()> {
        if self.has_counters {
            self.operator.run(&self.page.add_counters)?;
        } else {
            self.operator.execute(&self.page.replace)?;
        }
        self.operator.execute(&self.page.drop_copy).map(drop)
    }

    fn expect_damage(&self, load: &Load) -> Result<()> {
        ensure!(load.count_wrong(&mut self.client()?)? > 0, "the mistake has damaged nothing");
        Ok(())
    }

    fn client(&self) -> Result<Client> {
        self.cluster.nodes()[1].client()
    }
}

/// Returns the wrong statement that the page shows at a prompt.
fn typed_mistake() -> Result<String> {
    let page = Manual::read(PAGE)?;
    let line = page.block("text")?.lines().find_map(|line| line.strip_prefix("starling> "));
    Ok(line.context("the page shows no prompt")?.to_owned())
}
