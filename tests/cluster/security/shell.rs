//! The shell and the admin commands on a secured cluster.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::prompt::{DRAWN, ask, press};
use harness::terminal::{CTRL_C, plain};
use harness::wait::Outcome;
use harness::{Cluster, Terminal, place, wait};
use tempfile::TempDir;

use super::driver::{Authority, OWN_NAME, REFUSALS, with_certificate};

const LIMIT: Duration = Duration::from_mins(1);

/// The password of the role `ann`, who may use only the tables `shop.carts` and `shop.log`.
const PASSWORD: &str = "h4rd:to-guess";

const SETUP: &str = "
    CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE TABLE shop.carts (who text PRIMARY KEY, n int);
    CREATE TABLE shop.log (k int PRIMARY KEY) WITH conflict = 'lww';
    INSERT INTO shop.carts (who, n) VALUES ('ann', 1);
    CREATE ROLE ann WITH LOGIN = true AND PASSWORD = 'h4rd:to-guess';
    GRANT SELECT ON shop.carts TO ann; GRANT MODIFY ON shop.carts TO ann;
    CREATE TABLE shop.inbox (k int PRIMARY KEY, n int); GRANT MODIFY ON shop.inbox TO ann;
    GRANT SELECT ON shop.log TO ann;";

#[test]
fn the_shell_and_the_commands_work_on_a_secured_cluster() -> Result<()> {
    let cluster = Cluster::builder("shell-secured").nodes(2).secured().listed(REFUSALS).start()?;
    let user = User::of(&cluster)?;
    fs::write(user.home.path().join("setup.cql"), SETUP)?;
    user.run("starling shell $NODE --secret-file $SECRET -f setup.cql")?;
    user.run(&format!("echo '{PASSWORD}' > ann; starling secret new other"))?;
    assert_eq!(user.run("starling secret password $SECRET")?.trim(), cluster.admin_password());

    connect_in_every_way(&user)?;
    work_with_few_rights(&user)?;
    administer(&user)?;
    log_in_on_a_terminal(&user, &cluster)?;

    user.run(
        "starling shell $NODE --secret-file $SECRET -e \"ALTER ROLE admin WITH PASSWORD = 'x'\"",
    )?;
    let as_admin = "starling shell $NODE --secret-file $SECRET -e 'LIST ROLES'";
    user.refused(as_admin, 1, "starling secure reset-admin")?;
    user.run("starling secure reset-admin --host $NODE --secret-file $SECRET")?;
    ensure!(user.run(as_admin)?.contains("ann"));
    cluster.finish()
}

#[test]
fn the_secret_file_works_beside_an_own_certificate() -> Result<()> {
    let folder = place::scratch("own-certificate")?;
    let (authority, pem) = (Authority::new()?, folder.path().join("node.pem"));
    authority.issue(&pem, 4000)?;
    let cluster = with_certificate("shell-own", &pem)?;
    let user = User::of(&cluster)?;
    fs::write(user.home.path().join("own.pem"), authority.pem())?;
    user.run("starling secret password $SECRET > admin")?;
    for command in ["starling shell $NODE -e 'LIST ROLES'", "starling status --host $NODE"] {
        user.run(&format!("{command} --secret-file $SECRET"))?;
        let command = format!("{command} -u admin --password-file admin");
        user.run(&format!("{command} --ca own.pem --tls-name {OWN_NAME}"))?;
        user.run(&format!("SSL_CERT_FILE=own.pem {command} --tls --tls-name {OWN_NAME}"))?;
        user.refused(&format!("{command} --ca own.pem"), 1, "--tls-name")?;
    }
    cluster.finish()
}

#[test]
fn an_open_cluster_needs_no_password_for_the_role_in_the_environment() -> Result<()> {
    let cluster = Cluster::builder("ambient-user").nodes(1).start()?;
    let user = User::of(&cluster)?;
    for command in [
        "shell $NODE -e 'SELECT key FROM system.local'",
        "status --host $NODE",
        "status --ready --host $NODE",
        "lock job --host $NODE -- true",
    ] {
        user.run(&format!("STARLING_USER=someone starling {command}"))?;
    }
    cluster.finish()
}

fn connect_in_every_way(user: &User) -> Result<()> {
    user.run("starling shell $NODE --secret-file $SECRET -e 'GRANT SELECT ON KEYSPACE system_views TO ann'")?;
    for command in
        ["starling shell $NODE -e 'SELECT * FROM shop.carts'", "starling ring --host $NODE"]
    {
        for (before, after) in [
            ("", "--secret-file $SECRET"),
            ("STARLING_SECURITY__SECRET_FILE=$SECRET", ""),
            ("", "-u ann --password-file ann"),
            ("", "-u ann --password-file ann --ca $CA"),
            ("", "-u ann --password-file ann --secret-file $SECRET"),
            ("STARLING_USER=ann STARLING_PASSWORD=$(cat ann) STARLING_CA=$CA", ""),
        ] {
            user.run(&format!("{before} {command} {after}"))?;
        }
        for (before, after, code, why) in [
            ("", "", 1, "requires a login: give -u ROLE"),
            ("", "--ca $CA", 1, "requires a login: give -u ROLE"),
            ("", "-u ann", 2, "no password for ann"),
            ("STARLING_USER=ann", "", 2, "no password for ann"),
            ("", "-u ann --password-file lost", 1, "cannot read the password from lost"),
            ("STARLING_PASSWORD=wrong", "-u ann --ca $CA", 1, "password"),
            ("", "--ca ann", 1, "the CA file ann: no certificate"),
            ("", "--secret-file other", 1, "does not use the secret in other"),
            ("STARLING_SECURITY__SECRET_FILE=other", "", 1, "does not use the secret in other"),
            ("STARLING_SECURITY__SECRET_FILE=ann", "", 1, "the secret file ann is invalid"),
        ] {
            user.refused(&format!("{before} {command} {after}"), code, why)?;
        }
    }
    user.refused("starling repair --host $NODE -u ann --password-file ann --ca $CA", 1, "403")?;
    user.run("starling shell $NODE --secret-file $SECRET -e 'REVOKE SELECT ON KEYSPACE system_views FROM ann'")?;
    user.refused("starling ring --host $NODE -u ann --password-file ann", 1, "403")
}

fn work_with_few_rights(user: &User) -> Result<()> {
    let ann = |statements: &str| {
        format!("starling shell $NODE --ca $CA -u ann --password-file ann -e \"{statements}\"")
    };
    // The write carries the context of the read, so it leaves no sibling.
    user.run(&ann("SELECT * FROM shop.carts; UPDATE shop.carts SET n = 2 WHERE who = 'ann'"))?;
    let rows = user.run(&(ann("SELECT n FROM shop.carts") + " --format csv"))?;
    assert_eq!(rows.split_whitespace().collect::<Vec<_>>(), ["n", "2"]);
    // A role that cannot read a row can create it, but not replace it.
    let update = |n| ann(&format!("UPDATE shop.inbox SET n = {n} WHERE k = 1"));
    user.run(&update(1))?;
    user.refused(&update(2), 1, "the shell could not read the row first")?;
    user.run(&ann("DESCRIBE shop.carts; TRACING ON; SELECT * FROM shop.log"))?;
    user.run(&ann("COPY shop.carts TO 'carts.csv'; COPY shop.carts FROM 'carts.csv'"))?;
    user.run("seq 5000 > log.csv")?;
    user.refused(&ann("COPY shop.log FROM 'log.csv'"), 1, "ann has no MODIFY permission")?;
    ensure!(!user.home.path().join("import_shop_log.err").exists(), "rows were rejected");
    user.refused(&ann("SHOW RING"), 1, "ann has no SELECT permission")?;
    user.refused(&ann("LOGIN admin"), 1, "LOGIN needs a terminal or a password")?;
    user.refused(&ann(&format!("ALTER ROLE ann WITH PASSWORD = '{PASSWORD}' x")), 1, "Syntax")
}

fn administer(user: &User) -> Result<()> {
    user.run("starling secret password $SECRET > admin")?;
    let as_role = "--host $NODE --ca $CA -u admin --password-file admin";
    let on_node = "export STARLING_SECURITY__SECRET_FILE=$SECRET;";
    user.run("starling status --ready --host $NODE")?;
    user.run(&format!("starling repair --wait --table shop.carts {as_role}"))?;
    user.run(&format!("{on_node} starling leave --dry-run --host $NODE"))?;
    let status = user.run(&format!("starling secure status {as_role}"))?;
    let id = user.run("starling secret id $SECRET")?;
    ensure!(status.starts_with("stage: clients") && status.contains(id.trim()), "{status}");

    user.run(&format!("{on_node} starling backup - --host $NODE > all.tar"))?;
    user.run(&format!(
        "{on_node} starling restore all.tar --table shop.carts --into shop.a --host $NODE"
    ))?;
    user.run(&format!("starling restore - --table shop.carts --into shop.b {as_role} < all.tar"))?;
    for table in ["a", "b"] {
        let rows =
            user.run(&format!("{on_node} starling shell $NODE -e 'SELECT * FROM shop.{table}'"))?;
        ensure!(rows.contains("ann"), "{rows}");
    }

    let load = "--workload write --seconds 1 --rate 20 --keys 10 --copies 1";
    user.run(&format!("{on_node} starling bench $NODE {load}")).map(drop)
}

fn log_in_on_a_terminal(user: &User, cluster: &Cluster) -> Result<()> {
    let mut shell = Terminal::start(&user.command("exec starling shell $NODE --ca $CA -u ann"))?;
    shell.expect("password for ann: ")?;
    shell.type_in(&format!("{PASSWORD}\r"))?;
    let mut seen = plain(&shell.expect(DRAWN)?);
    ensure!(seen.contains(" over TLS, role ann, ") && !seen.contains(PASSWORD), "{seen}");
    ask(&mut shell, "USE shop;")?;
    ask(&mut shell, "CONSISTENCY ALL")?;

    let admin_password = cluster.admin_password();
    for (keys, outcome) in [
        (CTRL_C.to_owned(), "cancelled"),
        ("wrong\r".to_owned(), "password are incorrect"),
        (format!("{admin_password}\r"), "logged in as admin"),
    ] {
        seen = ask(&mut shell, "SHOW HINTS")?;
        ensure!(seen.contains("ann has no SELECT permission"), "{seen}");
        shell.type_in("LOGIN admin\r")?;
        shell.expect("password for admin: ")?;
        shell.type_in(&keys)?;
        seen = plain(&shell.expect(DRAWN)?);
        ensure!(seen.contains(outcome) && !seen.contains(&admin_password), "{seen}");
        ensure!(seen.contains("starling:shop (ALL)> "), "the settings are lost: {seen}");
    }
    ask(&mut shell, "CREATE ROLE bob WITH LOGIN = true AND")?;
    ask(&mut shell, &format!("PASSWORD = '{PASSWORD}';"))?;
    seen = ask(&mut shell, &format!("LOGIN bob '{PASSWORD}'"))?;
    ensure!(seen.contains("logged in as bob"), "{seen}");
    shell.type_in("SELECT * FROM car\t")?;
    shell.settle(|seen| plain(seen).contains("FROM carts"))?;
    seen = press(&mut shell, ";\r")?;
    ensure!(seen.contains("bob has no SELECT permission"), "{seen}");
    shell.type_in("EXIT\r")?;
    shell.finish()?;

    let history = fs::read_to_string(user.home.path().join(".local/share/starling/history"))?;
    ensure!(history.contains("LOGIN admin"), "{history}");
    ensure!(!history.contains(PASSWORD) && !history.contains(&admin_password), "{history}");
    Ok(())
}

/// A user's working directory and environment.
pub(super) struct User {
    pub(super) home: TempDir,
    variables: [(&'static str, String); 4],
}

impl User {
    pub(super) fn of(cluster: &Cluster) -> Result<Self> {
        let shown = |path: &Path| path.display().to_string();
        let programs = shown(&place::binary()?.with_file_name(""));
        let variables = [
            ("NODE", cluster.addresses()[0].to_string()),
            ("SECRET", shown(&cluster.secret_file())),
            ("CA", shown(&cluster.ca_file())),
            ("PATH", format!("{programs}:/usr/bin:/bin")),
        ];
        Ok(Self { home: place::scratch("user")?, variables })
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("cd; {line}")).env("HOME", self.home.path());
        // The secret file of this machine, if it has one, is not that of the cluster.
        command.env("STARLING_SECURITY__SECRET_FILE", "absent").envs(self.variables.clone());
        command
    }

    /// Runs a command line, and checks that it does not print the password.
    pub(super) fn outcome(&self, line: &str) -> Result<Outcome> {
        let outcome = wait::run(&mut self.command(line), LIMIT)?;
        ensure!(!format!("{outcome:?}").contains(PASSWORD), "{line}: {outcome:?}");
        Ok(outcome)
    }

    pub(super) fn run(&self, line: &str) -> Result<String> {
        let outcome = self.outcome(line)?;
        ensure!(outcome.status.success(), "{line}: {outcome:?}");
        Ok(outcome.stdout)
    }

    pub(super) fn refused(&self, line: &str, code: i32, why: &str) -> Result<()> {
        let outcome = self.outcome(line)?;
        let is_expected = outcome.status.code() == Some(code) && outcome.stderr.contains(why);
        ensure!(is_expected, "{line}: expected {why}: {outcome:?}");
        Ok(())
    }
}
