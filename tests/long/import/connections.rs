//! The connections of an import: logins, TLS and data centers.

use std::fs;

use anyhow::Result;
use harness::{Cluster, admin, place, wait};
use rcgen::{CertificateParams, KeyPair};
use security::NODE_NAME;

use super::{Importer, LIMIT, ensure_says};

#[test]
fn each_side_has_its_own_login_and_tls() -> Result<()> {
    let source = Cluster::builder("import-source").nodes(1).secured().start()?;
    let target = Cluster::builder("import-target").nodes(1).secured().start()?;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'lww'";
    source.define_app(1, &[table, "INSERT INTO app.t (k, v) VALUES (1, 2)"])?;
    let importer = Importer::new(target.addresses()[0])?;
    let (from, secret) = (source.addresses()[0], target.secret_file());
    let options = format!("--keyspace app --from {from} --secret-file {}", secret.display());
    ensure_says(&importer.exit_with(1, &options)?.stderr, "give --from-user ROLE and --from-ca")?;

    let options = format!("{options} --from-user admin --from-ca {}", source.ca_file().display());
    let with_password = |variable| -> Result<wait::Outcome> {
        let mut command = importer.command(&format!("{options} --from-tls-name {NODE_NAME}"))?;
        wait::run(command.env(variable, source.admin_password()), LIMIT)
    };
    ensure_says(&with_password("STARLING_PASSWORD")?.stderr, "set STARLING_FROM_PASSWORD")?;
    ensure_says(&with_password("STARLING_FROM_PASSWORD")?.stderr, "app.t: imported 1 row")?;
    assert_eq!(target.nodes()[0].client()?.rows("SELECT v FROM app.t")?.shown()?, ["2"]);
    source.finish()?;
    target.finish()
}

#[test]
fn a_certificate_with_only_a_common_name_is_checked_by_its_chain() -> Result<()> {
    let folder = place::scratch("import-certificate")?;
    let (pem, pair) = (folder.path().join("node.pem"), KeyPair::generate()?);
    fs::write(
        &pem,
        CertificateParams::default().self_signed(&pair)?.pem() + &pair.serialize_pem(),
    )?;
    let builder = Cluster::builder("import-name").nodes(1).secured();
    let builder = builder.listed(&["audit", "TLS", "certificate", "cql.tls_key"]);
    let [cert, key] = ["cert", "key"].map(|it| format!("cql.tls_{it}={}", pem.display()));
    let cluster =
        builder.set(&cert).set(&key).start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let target = Cluster::builder("import-name-target").nodes(1).start()?;
    let importer = Importer::new(target.addresses()[0])?;
    let options = format!("--keyspace app --from {} --from-user admin", cluster.addresses()[0]);
    for (ca, more, phrase) in [
        (&pem, "", "give --from-tls-any-name"),
        (&cluster.ca_file(), "--from-tls-any-name", "from an unknown CA"),
        (&pem, "--from-tls-any-name", "app.t: imported 0 rows"),
    ] {
        let mut command =
            importer.command(&format!("{options} --from-ca {} {more}", ca.display()))?;
        command.env("STARLING_FROM_PASSWORD", cluster.admin_password());
        ensure_says(&wait::run(&mut command, LIMIT)?.stderr, phrase)?;
    }
    cluster.finish()?;
    target.finish()
}

#[test]
fn a_local_level_stays_in_the_data_center_of_the_contact_point() -> Result<()> {
    let builder = Cluster::builder("import-local").nodes(2).set_on(1, "node.datacenter=far");
    let cluster = builder.start()?;
    cluster.define(&[
        "CREATE KEYSPACE app WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'datacenter1': 1, 'far': 1}",
        "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'merge'",
    ])?;
    let insert = |k| format!("INSERT INTO app.t (k, v) VALUES ({k}, 1)");
    super::load(&mut cluster.nodes()[0].client()?, "UNLOGGED", 100, insert)?;
    let (near, far) = (cluster.addresses()[0], cluster.addresses()[1]);
    let importer = Importer::new(near)?;
    let levels = "--from-level LOCAL_QUORUM --level LOCAL_QUORUM";
    let options = format!("--from {near} --table app.t --into app.u {levels}");
    ensure_says(&importer.succeed(&options)?, "imported 100 rows")?;
    let coordinates = |node| anyhow::Ok(admin::metrics(node)?.contains("level=\"LOCAL_QUORUM\""));
    assert_eq!([coordinates(near)?, coordinates(far)?], [true, false]);
    let both = importer.succeed(&format!("{options} --from {far} --yes"))?;
    ensure_says(&both, "LOCAL_QUORUM uses datacenter1, the first of")?;
    assert!(!coordinates(far)?);
    cluster.finish()
}

#[test]
fn blind_writes_and_a_sloppy_source_need_no_more_replicas_than_their_levels() -> Result<()> {
    let mut cluster = Cluster::builder("import-down").start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH sloppy_reads = true",
        "CREATE TABLE app.u (k int PRIMARY KEY, v int) WITH conflict = 'lww'",
    ])?;
    cluster.nodes()[0].client()?.run("INSERT INTO app.t (k, v) VALUES (1, 2)")?;
    cluster.node(2).kill()?;
    let (importer, options) =
        (Importer::new(cluster.addresses()[0])?, "--table app.t --into app.u");
    assert_eq!(importer.differences(options)?, ["app.u: k = 1: missing in the target"]);
    ensure_says(&importer.succeed(&format!("{options} --level ONE"))?, "imported 1 row")?;
    cluster.finish()
}
