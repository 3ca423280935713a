//! Data directories and backups that earlier releases wrote.
//!
//! A release's archive in `tests/data` has the directories `n1` to `n3`, and `expected.json`:
//! queries with the rows that it returned. From the second release on it also has a `backup`.
//!
//! The archive of a secured cluster has its `secret`, and its backup is a tar archive. Its queries
//! may name a `role`, whose password is "password of ROLE", and a phrase of an expected `error`.
//!
//! From the fourth release on, an archive also has these files:
//!
//! - `after_backup.json`: queries of what only the data directories have.
//! - `changes.json`: position files, with the lines that `starling changes` printed after each.
//! - `repository` and `repository.json`: backups in an object store, and the queries of each.
//!
//! From the fifth release on, `encrypted` is an object store with a backup under `encrypted.key`.
//!
//! The sixth release's `racks` is a cluster in which `n5` waits to replace a lost member.
//! `racks.json` has the nodes' options, and queries for before and after the replacement.
//! `racks/copy` has found itself to be a copy of `n4`.
//!
//! The seventh release has `racks` too, and two more clusters. In `old`, `n3` has gone back to
//! before some deletes, and was told to drop its old rows. `old.json` has the queries. `secured`
//! has its `secret` and a `backup`. `secured.json` has the clients' CA, the password and the
//! queries of `admin`, and other logins with the statements that succeed or are refused.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{Builder, settle};
use harness::commands::{LIMIT, command_on};
use harness::{Cluster, Consistency, place, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

/// The start of a query whose aggregates took each sibling, which is now refused.
const OVER_SIBLINGS: &str =
    "SELECT count(*), min(temp), max(at), count(status) FROM r.readings_siblings";

#[test]
fn data_of_the_first_release_opens_whole() -> Result<()> {
    open_data("72afc4c")
}

#[test]
fn data_of_the_second_release_opens_whole() -> Result<()> {
    open_data("372c66b")
}

#[test]
fn data_of_the_third_release_opens_whole() -> Result<()> {
    open_data("3c78638")
}

#[test]
fn data_of_the_fourth_release_opens_whole() -> Result<()> {
    open_data("7ae50e5")
}

#[test]
fn data_of_the_fifth_release_opens_whole() -> Result<()> {
    open_data("5483fa7b")
}

#[test]
fn data_of_the_sixth_release_opens_whole() -> Result<()> {
    open_data("24b2b501")
}

#[test]
fn data_of_the_seventh_release_opens_whole() -> Result<()> {
    open_data("fc93f215")
}

#[test]
fn the_sixth_release_keeps_its_racks_its_waiting_replacement_and_its_refused_copy() -> Result<()> {
    open_racks("24b2b501")
}

#[test]
fn the_seventh_release_keeps_its_racks_its_replacement_and_its_refused_copy() -> Result<()> {
    open_racks("fc93f215")
}

#[test]
fn a_node_that_the_seventh_release_told_to_drop_its_old_rows_revives_none() -> Result<()> {
    let archive = unpack("fc93f215")?;
    // The node waits with this warning until it knows the new addresses of the others.
    let builder = Cluster::builder("released-old").listed(&["dropped only if most"]);
    let cluster = start_on(builder, &archive.path().join("old"))?;
    cluster.wait_equal()?;
    for query in entries(&archive, "old.json")? {
        settle("all replicas", || check(&cluster, false, &query))?;
    }
    cluster.finish()
}

#[test]
fn the_seventh_release_keeps_its_ca_its_passwords_and_its_grants() -> Result<()> {
    let archive = unpack("fc93f215")?;
    let secured = archive.path().join("secured");
    let plan: Value = serde_json::from_slice(&fs::read(secured.with_extension("json"))?)?;
    let cluster = start_on(Cluster::builder("released-secured"), &secured)?;
    let password = lines(&plan, "password")?.concat();
    let ca = secured.join("ca.pem");
    fs::write(&ca, lines(&plan, "ca")?.join("\n"))?;
    let words = ["shell", "--user", "admin", "-e", "LIST ROLES"];
    let mut shell = command_on(cluster.addresses()[0], &words)?;
    wait::output(shell.arg("--ca").arg(ca).env("STARLING_PASSWORD", &password), LIMIT)?;
    let admin = json!({"role": "admin", "password": password, "expected": plan["expected"]});
    check_login(&cluster, &admin)?;
    list(&plan, "logins")?.iter().try_for_each(|login| check_login(&cluster, login))?;
    cluster.finish()
}

#[test]
fn a_backup_of_the_seventh_release_has_its_passwords_and_grants() -> Result<()> {
    let archive = unpack("fc93f215")?;
    let secured = archive.path().join("secured");
    let plan: Value = serde_json::from_slice(&fs::read(secured.with_extension("json"))?)?;
    let cluster = restore_with_roles(&secured)?;
    list(&plan, "logins")?.iter().try_for_each(|login| check_login(&cluster, login))?;
    cluster.finish()
}

fn open_racks(release: &str) -> Result<()> {
    let archive = unpack(release)?;
    let racks = archive.path().join("racks");
    let plan: Value = serde_json::from_slice(&fs::read(racks.with_extension("json"))?)?;
    let mut cluster = Cluster::builder("released-racks").nodes(5).build()?;
    for node in 0..5 {
        let number = (node + 1).to_string();
        let options = lines(&plan["options"], &number)?;
        options.iter().filter(|it| **it != "--set").for_each(|it| cluster.node(node).set(it));
        fs::rename(racks.join(format!("n{number}")), cluster.node(node).data_dir())?;
    }
    cluster.start_all()?;
    let predecessor = text(&plan, "predecessor")?;
    cluster.node(4).wait_reason(predecessor)?;
    // The ring shows a lost member at its old address.
    let check_all = |queries: &str, moved: usize| {
        let mut queries = plan[queries].to_string();
        for (address, number) in cluster.addresses().iter().zip(1..=moved) {
            queries = queries.replace(&format!("127.0.0.{number}"), &address.to_string());
        }
        let queries: Vec<Value> = serde_json::from_str(&queries)?;
        settle("the rows", || queries.iter().try_for_each(|query| check(&cluster, false, query)))
    };
    check_all("expected", 4)?;
    settle("the removal", || cluster.command(0, &["remove", predecessor]))?;
    cluster.wait_settled(5)?;
    check_all("settled", 5)?;

    cluster.kill_all()?;
    let original = cluster.node(3);
    original.empty()?;
    fs::rename(racks.join("copy"), original.data_dir())?;
    original.start()?;
    original.expect_exit("this data directory is a copy", 1)?;
    cluster.finish()
}

#[test]
fn data_of_a_secured_cluster_opens_whole() -> Result<()> {
    open_data("3c78638-secured")
}

#[test]
fn a_backup_of_the_second_release_is_restored_whole() -> Result<()> {
    restore("372c66b")
}

#[test]
fn a_backup_of_the_third_release_is_restored_whole() -> Result<()> {
    restore("3c78638")
}

#[test]
fn a_backup_of_the_fourth_release_is_restored_whole() -> Result<()> {
    restore("7ae50e5")
}

#[test]
fn each_backup_in_an_object_store_of_the_fourth_release_is_restored_whole() -> Result<()> {
    restore_objects("7ae50e5")
}

#[test]
fn a_backup_of_the_fifth_release_is_restored_whole() -> Result<()> {
    restore("5483fa7b")
}

#[test]
fn each_backup_in_an_object_store_of_the_fifth_release_is_restored_whole() -> Result<()> {
    restore_objects("5483fa7b")
}

#[test]
fn an_encrypted_backup_of_the_fifth_release_is_restored_whole() -> Result<()> {
    restore_encrypted("5483fa7b")
}

#[test]
fn each_backup_of_the_sixth_release_is_restored_whole() -> Result<()> {
    restore("24b2b501")?;
    restore_objects("24b2b501")?;
    restore_encrypted("24b2b501")
}

#[test]
fn each_backup_of_the_seventh_release_is_restored_whole() -> Result<()> {
    restore("fc93f215")?;
    restore_objects("fc93f215")?;
    restore_encrypted("fc93f215")
}

fn restore_encrypted(release: &str) -> Result<()> {
    let archive = unpack(release)?;
    let directory = archive.path().to_str().context("the path is not UTF-8")?;
    let url = format!("file://{directory}/encrypted");
    let key = format!("{directory}/encrypted.key");
    let cluster = Cluster::builder("released-encrypted").nodes(1).start()?;
    cluster
        .command(0, &["restore", "--from", &url, "--key-file", &key, "--work-dir", directory])?;
    for query in entries(&archive, "expected.json")? {
        check(&cluster, false, &query)?;
    }
    cluster.finish()
}

#[test]
fn a_backup_of_a_secured_cluster_is_restored_whole() -> Result<()> {
    restore("3c78638-secured")
}

#[test]
fn a_backup_of_a_secured_cluster_has_its_passwords_and_grants() -> Result<()> {
    let archive = unpack("3c78638-secured")?;
    let cluster = restore_with_roles(archive.path())?;
    let mut queries = entries(&archive, "expected.json")?;
    // The grants of the new cluster's `admin` are not those in the backup.
    queries.retain(|query| query["role"].is_string() && query["cql"] != "LIST ALL PERMISSIONS");
    ensure!(!queries.is_empty(), "expected.json has no query of a role");
    queries.iter().try_for_each(|query| check(&cluster, true, query))?;
    cluster.finish()
}

/// Restores the `backup` in a directory into a new secured cluster.
fn restore_with_roles(directory: &Path) -> Result<Cluster> {
    let cluster = Cluster::builder("released-roles").nodes(1).secured().start()?;
    let directory = directory.to_str().context("the path is not UTF-8")?;
    let secret = cluster.secret_file().display().to_string();
    let backup = format!("{directory}/backup");
    let words = ["restore", &backup, "--work-dir", directory, "--roles", "--secret-file", &secret];
    cluster.command(0, &words)?;
    Ok(cluster)
}

fn open_data(name: &str) -> Result<()> {
    let archive = unpack(name)?;
    let secret = archive.path().join("secret");
    let cluster = start_on(Cluster::builder("released-data"), archive.path())?;
    let count = "SELECT count(*) FROM r.series_lww";
    for node in cluster.nodes() {
        settle("all replicas", || node.client()?.rows_at(count, Consistency::All))?;
    }
    for query in entries(&archive, "expected.json")? {
        check(&cluster, secret.exists(), &query)?;
    }
    if archive.path().join("changes.json").exists() {
        for query in entries(&archive, "after_backup.json")? {
            check(&cluster, false, &query)?;
        }
        check_changes(&cluster, &archive)?;
    }
    cluster.finish()
}

/// Restores a backup into a new cluster. That restores no roles.
fn restore(name: &str) -> Result<()> {
    let archive = unpack(name)?;
    let cluster = Cluster::builder("released-backup").start()?;
    let directory = archive.path().to_str().context("the path is not UTF-8")?;
    cluster.command(0, &["restore", &format!("{directory}/backup"), "--work-dir", directory])?;
    cluster.wait_schema()?;
    for query in entries(&archive, "expected.json")?.iter().filter(|query| query["role"].is_null())
    {
        check(&cluster, false, query)?;
    }
    cluster.finish()
}

fn restore_objects(release: &str) -> Result<()> {
    let archive = unpack(release)?;
    let directory = archive.path().to_str().context("the path is not UTF-8")?;
    let url = format!("file://{directory}/repository");
    for backup in entries(&archive, "repository.json")? {
        let cluster = Cluster::builder("released-objects").nodes(1).start()?;
        let name = text(&backup, "name")?;
        cluster.command(0, &["restore", name, "--from", &url, "--work-dir", directory])?;
        let queries = backup["expected"].as_array().context("a backup has no queries")?;
        queries.iter().try_for_each(|query| check(&cluster, false, query))?;
        cluster.finish()?;
    }
    Ok(())
}

/// Starts a cluster on the data directories `n1` to `n3` in `directory`.
pub(super) fn start_on(builder: Builder, directory: &Path) -> Result<Cluster> {
    let secret = directory.join("secret");
    // The nodes have new addresses, and look for each other at the old ones first.
    let mut cluster = if secret.exists() { builder.secured() } else { builder }.build()?;
    for (node, name) in cluster.nodes().iter().zip(["n1", "n2", "n3"]) {
        fs::rename(directory.join(name), node.data_dir())?;
    }
    if secret.exists() {
        fs::copy(&secret, cluster.secret_file())?;
    }
    cluster.bring_up_all()?;
    Ok(cluster)
}

pub(super) fn unpack(name: &str) -> Result<TempDir> {
    let directory = place::scratch("released")?;
    let mut tar = Command::new("tar");
    tar.args(["--zstd", "--no-same-owner", "-xf"])
        .arg(place::repository().join(format!("tests/data/{name}.tar.zst")));
    let status = tar.arg("-C").arg(directory.path()).status()?;
    ensure!(status.success(), "{tar:?}: {status}");
    Ok(directory)
}

fn entries(archive: &TempDir, file: &str) -> Result<Vec<Value>> {
    let entries: Vec<Value> = serde_json::from_slice(&fs::read(archive.path().join(file))?)?;
    ensure!(!entries.is_empty(), "{file} is empty");
    Ok(entries)
}

fn text<'a>(entry: &'a Value, field: &str) -> Result<&'a str> {
    entry[field].as_str().with_context(|| format!("an entry has no {field}"))
}

fn list<'a>(entry: &'a Value, field: &str) -> Result<&'a Vec<Value>> {
    entry[field].as_array().with_context(|| format!("an entry has no {field}"))
}

fn lines<'a>(entry: &'a Value, field: &str) -> Result<Vec<&'a str>> {
    Ok(list(entry, field)?.iter().filter_map(Value::as_str).collect())
}

/// Runs the statements of a login. One without `expected` queries has an invalid password.
fn check_login(cluster: &Cluster, login: &Value) -> Result<()> {
    let mut queries = list(login, "expected")?.clone();
    let error = if queries.is_empty() { "password" } else { "permission" };
    let refused = login["refused"].as_array().into_iter().flatten();
    queries.extend(refused.map(|cql| json!({"cql": cql, "error": error, "rows": []})));
    for mut query in queries {
        query["role"] = login["role"].clone();
        query["password"] = login["password"].clone();
        check(cluster, true, &query)?;
    }
    Ok(())
}

/// Continues from each position, and compares the events apart from repairs and duplicates.
fn check_changes(cluster: &Cluster, archive: &TempDir) -> Result<()> {
    let file = archive.path().join("position").display().to_string();
    let is_write = |line: &&str| line.contains(r#""is_repair":false"#);
    for entry in entries(archive, "changes.json")? {
        fs::write(&file, text(&entry, "position_file")?)?;
        let words = ["changes", text(&entry, "table")?, "--position-file", &file, "--until-idle"];
        let printed = cluster.command(0, &words)?;
        let parse = |lines: Vec<&str>| -> serde_json::Result<Vec<Value>> {
            lines.into_iter().filter(is_write).map(serde_json::from_str).collect()
        };
        let (expected, mut found) =
            (parse(lines(&entry, "lines")?)?, parse(printed.lines().collect())?);
        // In 0.1.4, only the events of LWW tables had these members.
        if expected.iter().all(|line| line["details"]["timestamp"].is_null()) {
            for line in &mut found {
                let details = line["details"].as_object_mut().context("an event has no time")?;
                details.retain(|name, _| name != "timestamp" && name != "ttl");
                if details.is_empty() {
                    line["details"] = Value::Null;
                }
            }
        }
        let texts = |lines: &[Value]| lines.iter().map(Value::to_string).collect::<BTreeSet<_>>();
        assert_eq!(texts(&found), texts(&expected));
    }
    Ok(())
}

/// Runs a query, and compares its `rows` in their order or looks for the phrase that it `contains`.
fn check(cluster: &Cluster, is_secured: bool, query: &Value) -> Result<()> {
    let cql = text(query, "cql")?;
    if let Some(rest) = cql.strip_prefix(OVER_SIBLINGS) {
        return check_over_siblings(cluster, rest, query);
    }
    let mut shell = command_on(cluster.addresses()[0], &["shell", "--format", "json", "-e", cql])?;
    if is_secured {
        shell.arg("--secret-file").arg(cluster.secret_file());
    }
    if let Some(role) = query["role"].as_str() {
        let usual = format!("password of {role}");
        let password = query["password"].as_str().unwrap_or(&usual);
        shell.args(["--user", role]).env("STARLING_PASSWORD", password);
    }
    let outcome = wait::run(&mut shell, LIMIT)?;
    let is_refused = |error| !outcome.status.success() && outcome.stderr.contains(error);
    let is_right = query["error"].as_str().map_or(outcome.status.success(), is_refused);
    ensure!(is_right, "{query}: {outcome:?}");
    if let Some(phrase) = query["contains"].as_str() {
        ensure!(outcome.stdout.contains(phrase), "{query}: {outcome:?}");
    } else {
        assert_eq!(outcome.stdout.lines().collect::<Vec<_>>(), lines(query, "rows")?, "{cql}");
    }
    Ok(())
}

/// Computes the result of [`OVER_SIBLINGS`] from the versions of the rows.
fn check_over_siblings(cluster: &Cluster, clause: &str, query: &Value) -> Result<()> {
    let select = format!("SELECT temp, at, status FROM r.readings_siblings{clause}");
    let printed = cluster.command(0, &["shell", "--format", "json", "-e", &select])?;
    let versions: Vec<Value> =
        printed.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let column = |name: &'static str| versions.iter().map(move |version| &version[name]);
    let found = json!({
        "count": versions.len(),
        "system.min(temp)": column("temp").filter_map(Value::as_f64).reduce(f64::min),
        "system.max(at)": column("at").filter_map(Value::as_str).max(),
        "system.count(status)": column("status").filter(|status| !status.is_null()).count(),
    });
    assert_eq!(found, serde_json::from_str::<Value>(&lines(query, "rows")?.concat())?, "{select}");
    Ok(())
}
