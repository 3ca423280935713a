//! Encrypted backups in a real S3 server, and their page of the manual.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::manual::Manual;
use harness::s3::S3Server;
use harness::{Cluster, admin, place, wait};

use super::faults::refused;
use super::{Operator, finish, total, wait_compacted};
use crate::size::clients::{Clients, TABLE};

const URL: &str = "s3://backups/secret";

/// A table's name and a value. Neither can be compressed.
const KNOWN: [&str; 2] = ["qzjxkvwpfm", "h7Gq2LxZ9bRt"];

/// The length of a sealed piece.
const PIECE_BYTES: usize = (8 << 20) + 48;

#[test]
fn an_encrypted_backup_reveals_nothing_and_restores_only_intact_and_with_its_key() -> Result<()> {
    // The default makes an SSTable of more than two pieces.
    let rows = u32::try_from(wait::count_of("BACKUP_ROWS", 160_000)?)?;
    let (store, home) = (S3Server::start()?, place::scratch("backup-encrypted")?);
    let create = format!("CREATE TABLE app.{} (k text PRIMARY KEY)", KNOWN[0]);
    let insert = format!("INSERT INTO app.{} (k) VALUES ('{}')", KNOWN[0], KNOWN[1]);
    let builder = Cluster::builder("backup-encrypted").nodes(1);
    let cluster = builder.start_app(&[TABLE, &create])?;
    let operator =
        Operator { node: &cluster.nodes()[0], endpoint: store.endpoint(), home: home.path() };
    manual(operator)?;
    let clients = Clients::connect(operator.node.address())?;
    clients.fill(rows)?;
    wait_compacted(&cluster)?;
    operator.node.client()?.run(&insert)?;

    let take = format!("backup --to {URL} --key-file new.key");
    for (line, prefix) in [("backup --to s3://backups/plain", "plain"), (&take, "secret")] {
        let before = admin::cpu_seconds(operator.node.address())?;
        operator.done(line)?;
        let seconds = admin::cpu_seconds(operator.node.address())? - before;
        eprintln!("{line}: {seconds:.2} s of the node's CPU");
        let copy = place::scratch("backup-copy")?;
        store.copy_to(prefix, copy.path())?;
        for known in KNOWN {
            let found = Command::new("grep").args(["-rqF", known]).arg(copy.path()).status()?;
            assert_eq!(found.code(), Some(i32::from(prefix == "secret")), "{known} in {prefix}");
        }
    }
    let again = &operator.backups(&take)?[0];
    ensure!(total(again, "uploaded_bytes") < total(again, "bytes") / 10, "{again}");
    wrong_keys(operator, &store)?;
    damaged_pieces(operator, &store)?;

    operator.done(&format!("{take} --keep 1"))?;
    let fingerprint = clients.fingerprint()?;
    operator.node.client()?.run("DROP KEYSPACE app")?;
    operator.done(&format!("restore --from {URL} --key-file new.key"))?;
    assert_eq!((fingerprint.0, clients.fingerprint()?), (rows, fingerprint));
    cluster.finish()
}

/// Runs the page, which replaces `backup.key` by `new.key`.
fn manual(operator: Operator<'_>) -> Result<()> {
    for line in Manual::read("docs/how-to/encrypt-backups.md")?.commands() {
        let (line, _) = line.split_once(" --host").unwrap_or((&line, ""));
        let outcome = match line.strip_prefix("starling ") {
            Some(words) => operator.done(words)?,
            None => finish(Command::new("sh").args(["-c", line]).current_dir(operator.home))?,
        };
        ensure!(outcome.status.success() && !outcome.stderr.contains("chmod"), "{outcome:?}");
    }
    Ok(())
}

fn wrong_keys(operator: Operator<'_>, store: &S3Server) -> Result<()> {
    let before = [store.objects("secret")?, store.objects("plain")?];
    fs::write(operator.home.join("password"), "a password\n")?;
    for action in ["", " --list", " --verify", " --keep 1", " --delete --keep 1"]
        .map(|options| format!("backup{options} --to"))
        .into_iter()
        .chain(["restore --from".to_owned()])
    {
        for (rest, why) in [
            ("secret", "is encrypted"),
            ("secret --key-file backup.key", "wrong key"),
            ("secret --key-file password", "exactly 32 bytes"),
            ("plain --key-file new.key", "is not encrypted"),
        ] {
            refused(&mut operator.command(&format!("{action} s3://backups/{rest}"))?, &[why])?;
        }
    }
    assert_eq!([store.objects("secret")?, store.objects("plain")?], before);
    Ok(())
}

/// Damages the largest object in three ways, and leaves it damaged.
fn damaged_pieces(operator: Operator<'_>, store: &S3Server) -> Result<()> {
    let before = store.objects("secret")?;
    let (path, _) = before.iter().max_by_key(|it| it.1).context("no object")?;
    let intact = store.read(path)?;
    ensure!(intact.len() > 2 * PIECE_BYTES, "{before:?}");
    let (mut flipped, mut swapped) = (intact.clone(), intact.clone());
    flipped[PIECE_BYTES + 5] ^= 1;
    swapped[..2 * PIECE_BYTES].rotate_left(PIECE_BYTES);
    for content in [&intact[..2 * PIECE_BYTES], &swapped, &flipped] {
        store.write(path, content)?;
        for action in ["backup --verify --to", "restore --into copy --from"] {
            let mut command = operator.command(&format!("{action} {URL} --key-file new.key"))?;
            refused(&mut command, &[&format!("{path} is damaged")])?;
        }
    }
    let after = store.objects("secret")?;
    ensure!(before.iter().all(|object| after.contains(object)), "{before:?} {after:?}");
    ensure!(operator.node.client()?.rows("SELECT p FROM copy.t").is_err(), "a table was created");
    Ok(())
}
