//! Wrong settings, outages of the store, interruptions and damaged objects, and the manual's page.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::manual::Manual;
use harness::s3::{KEY_ID, Outage, OutageProxy, S3Server, SECRET};
use harness::{Cluster, admin, place, wait};

use super::{LIMIT, Operator, URL, finish, total};
use crate::size::clients::{Clients, TABLE};

const AGE: &str = "starling_backup_age_seconds";

/// These rows make an SSTable of more than one piece.
const ROWS: u32 = 90_000;

/// Runs a command that must fail with all these phrases.
pub(super) fn refused(command: &mut Command, phrases: &[&str]) -> Result<()> {
    let outcome = finish(command)?;
    eprintln!("{}", outcome.stderr);
    let has_all = phrases.iter().all(|phrase| outcome.stderr.contains(phrase));
    ensure!(outcome.status.code() == Some(1) && has_all, "{phrases:?}: {outcome:?}");
    ensure!(!outcome.stderr.contains(KEY_ID), "{outcome:?}");
    Ok(())
}

#[test]
fn no_fault_harms_a_backup_or_passes_for_one() -> Result<()> {
    let (store, home) = (S3Server::start()?, place::scratch("backup-faults")?);
    let proxy = OutageProxy::start(store.endpoint())?;
    let variables = S3Server::variables(store.endpoint()).map(|(name, it)| format!("{name}={it}"));
    let with_key: Vec<_> =
        ["env"].into_iter().chain(variables.iter().map(String::as_str)).collect();
    let builder = Cluster::builder("backup-faults").nodes(2).under(&with_key);
    let mut cluster = builder.start_app(&[TABLE])?;
    let operator =
        Operator { node: &cluster.nodes()[0], endpoint: proxy.endpoint(), home: home.path() };
    let clients = Clients::connect(operator.node.address())?;
    clients.fill(ROWS)?;
    wrong_settings(operator)?;
    ensure!(admin::values(operator.node.address(), AGE)?[0].is_nan());

    // The first attempt is killed after one file, and the second skips that file.
    let mut slow = operator.command(&format!("backup --to {URL} --rate 4"))?;
    let mut slow = slow.stderr(Stdio::null()).spawn()?;
    wait::until_ok("an SSTable to be stored", LIMIT, || {
        ensure!(store.objects("shop")?.iter().any(|(_, bytes)| *bytes > 8 << 20));
        Ok(slow.kill()?)
    })?;
    slow.wait()?;
    let killed = operator.names(URL)?;
    let resumed = &operator.backups(&format!("backup --to {URL}"))?[0];
    ensure!(total(resumed, "uploaded_bytes") + (8 << 20) < total(resumed, "bytes"), "{resumed}");
    let (first, fingerprint) =
        (resumed["name"].as_str().context("a name")?, clients.fingerprint()?);
    for name in killed {
        // The kill came too late.
        operator.done(&format!("backup --to {URL} --delete {name}"))?;
    }

    clients.change(ROWS, ROWS / 4, 1)?;
    let (take, minute) = (format!("backup --to {URL}"), Duration::from_mins(1));
    proxy.during(Outage::Refuses, 1 << 20, minute, || {
        // The outage can begin while one node uploads and the other still lists its objects.
        let phrases = ["is incomplete", "s3://backups/shop/", "QuotaExceeded"];
        refused(&mut operator.command(&take)?, &phrases)
    })?;
    assert_eq!(operator.names(URL)?, [first]);
    let second = Duration::from_secs(1);
    for (outage, path) in [(Outage::Throttles, "throttled"), (Outage::Disconnects, "cut")] {
        let url = format!("s3://backups/{path}");
        proxy.during(outage, 4 << 20, second, || operator.done(&format!("backup --to {url}")))?;
        let verify = format!("backup --to {url} --verify");
        proxy.during(outage, 4 << 20, second, || operator.done(&verify))?;
    }
    operator.done(&format!("{take} --node-credentials"))?;
    damaged_objects(operator, &store, first)?;
    operator.node.client()?.run("TRUNCATE app.t")?;
    operator.done(&format!("restore --from {URL} {first}"))?;
    assert_eq!(clients.fingerprint()?, fingerprint);
    manual(operator)?;

    // A node stops in the middle of an upload, and remembers the last backup.
    let mut slow = operator.command("backup --to s3://backups/stopped --rate 1")?;
    let mut slow = slow.stderr(Stdio::null()).spawn()?;
    cluster.nodes()[1].wait_logged("/stopped")?;
    cluster.node(1).stop()?;
    cluster.bring_up(1)?;
    ensure!(!slow.wait()?.success());
    ensure!(cluster.nodes()[0].log()?.contains("/export/upload?"), "it is not in the audit log");
    for node in cluster.nodes() {
        ensure!(admin::values(node.address(), AGE)?[0] < 600.0);
        let log = node.log()?;
        ensure!(!log.contains(SECRET) && !log.contains(KEY_ID), "{log}");
    }
    cluster.finish()
}

fn wrong_settings(operator: Operator<'_>) -> Result<()> {
    for line in ["backup --to", "backup --list --to", "restore --from"] {
        let command = |url: &str| operator.command(&format!("{line} {url}"));
        refused(&mut command("s3://nosuch/shop")?, &["s3://nosuch/shop", "NoSuchBucket"])?;
        refused(command(URL)?.env("AWS_SECRET_ACCESS_KEY", "wrong"), &["SignatureDoesNotMatch"])?;
        let mut with_profile = command("s3://nosuch/shop")?;
        refused(with_profile.env("AWS_PROFILE", "work"), &["AWS_PROFILE is not read"])?;
        refused(&mut command("file:///nosuch/shop")?, &["/nosuch/shop", "No such file"])?;
        let outcome = finish(&mut command(&format!("s3://{KEY_ID}:{SECRET}@backups"))?)?;
        ensure!(outcome.status.code() == Some(2), "{outcome:?}");
    }
    refused(&mut operator.command(&format!("restore --from {URL}"))?, &["no complete backup"])
}

/// Damages, deletes and puts back the largest object, which the backup `first` needs.
fn damaged_objects(operator: Operator<'_>, store: &S3Server, first: &str) -> Result<()> {
    let (path, _) =
        store.objects("shop")?.into_iter().max_by_key(|it| it.1).context("no object")?;
    let intact = store.read(&path)?;
    let mut flipped = intact.clone();
    flipped[intact.len() / 2] ^= 1;
    let (verify, restore) = (
        format!("backup --to {URL} --verify"),
        format!("restore --from {URL} {first} --into copy"),
    );
    for (content, fault) in
        [(Some(&flipped[..]), "damaged"), (Some(&intact[1..]), "damaged"), (None, "missing")]
    {
        content.map_or_else(|| store.delete(&path), |content| store.write(&path, content))?;
        let error = format!("s3://backups/{path} is {fault}");
        refused(&mut operator.command(&verify)?, &[&error, first])?;
        refused(&mut operator.command(&restore)?, &[&error])?;
    }
    ensure!(operator.node.client()?.rows("SELECT p FROM copy.t").is_err(), "a table was created");
    let partial = operator.done(&format!("{restore} --accept-missing --dry-run"))?;
    ensure!(
        partial.stderr.contains("is left out") && partial.stdout.contains("app.t"),
        "{partial:?}"
    );
    store.write(&path, &intact)?;
    operator.done(&verify).map(drop)
}

/// Runs the commands of the page, also those of its service and its `CronJob`.
fn manual(operator: Operator<'_>) -> Result<()> {
    let page = Manual::read("docs/how-to/back-up-to-object-storage.md")?;
    let (unit, manifest) = (page.block("ini")?, page.block("yaml")?);
    ensure!(unit.contains("Restart=on-failure") && unit.contains("--verify"), "{unit}");
    // The `restricted` Pod Security Standard requires these fields.
    for field in [
        "runAsNonRoot: true",
        "seccompProfile: {type: RuntimeDefault}",
        "allowPrivilegeEscalation: false",
        "capabilities: {drop: [ALL]}",
    ] {
        ensure!(manifest.contains(field), "the CronJob lacks {field}");
    }
    let unit = unit.replace("\\\n", "");
    let service = unit.lines().filter_map(|it| it.trim().strip_prefix("ExecStart=/usr/bin/"));
    let job = manifest.split_once("args:").and_then(|(_, rest)| rest.split_once(']'));
    let job = job.context("no args")?.0.replace(['[', ','], "");
    let job = format!("starling {}", job.split_whitespace().collect::<Vec<_>>().join(" "));
    for line in page.commands().chain(service.map(str::to_owned)).chain([job]) {
        let (words, _) = line.split_once(" --host").unwrap_or((&line, ""));
        operator.done(
            words.trim_end().strip_prefix("starling ").context("not a command of Starling")?,
        )?;
    }
    Ok(())
}
