//! The schema that `starling import` creates, keeps and leaves out.

use anyhow::{Result, ensure};
use harness::cassandra::Cassandra;
use harness::{Advice, Client, Cluster, place};

use super::{Importer, ensure_says};

/// Definitions that Starling has. The names of the types are not in the order of their use.
const SHOP: [&str; 16] = [
    "CREATE KEYSPACE shop WITH replication = \
     {'class': 'NetworkTopologyStrategy', 'datacenter1': 1}",
    "CREATE TYPE shop.\"Zip\" (code int, \"from\" text)",
    "CREATE TYPE shop.address (zip frozen<\"Zip\">, lines frozen<list<text>>)",
    "CREATE TABLE shop.\"Orders\" (b text, a int, day date, \"Id\" timeuuid, owner text STATIC, \
     home address, past map<text, frozen<address>>, pair tuple<int, set<text>>, \"Note\" text, \
     v vector<float, 2>, PRIMARY KEY ((b, a), day, \"Id\")) \
     WITH CLUSTERING ORDER BY (day DESC, \"Id\" ASC) AND comment = 'it''s' \
     AND default_time_to_live = 86400 AND speculative_retry = '50ms' AND gc_grace_seconds = 60",
    "CREATE TABLE shop.hits (page text PRIMARY KEY, n counter)",
    "CREATE TABLE shop.users (id int PRIMARY KEY, name text, tags frozen<set<text>>)",
    "CREATE INDEX by_key ON shop.\"Orders\" (keys(past))",
    "CREATE INDEX by_tags ON shop.users (full(tags))",
    "CREATE CUSTOM INDEX by_note ON shop.\"Orders\" (\"Note\") USING 'StorageAttachedIndex' \
     WITH OPTIONS = {'case_sensitive': 'false'}",
    "CREATE CUSTOM INDEX by_vector ON shop.\"Orders\" (v) USING 'StorageAttachedIndex'",
    "CREATE TABLE shop.wide (k int, c int, v int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE",
    "INSERT INTO shop.wide (k, c, v) VALUES (1, 2, 3)",
    "CREATE MATERIALIZED VIEW shop.\"ByName\" AS SELECT * FROM shop.users \
     WHERE name IS NOT NULL AND id > 0 PRIMARY KEY (name, id) \
     WITH CLUSTERING ORDER BY (id DESC) AND comment = 'it''s'",
    "CREATE MATERIALIZED VIEW shop.ids AS SELECT id FROM shop.users \
     WHERE id IS NOT NULL PRIMARY KEY (id)",
    "INSERT INTO shop.users (id, name, tags) VALUES (1, 'alice', {'a'})",
    "INSERT INTO shop.\"Orders\" (b, a, day, \"Id\", home, \"Note\") \
     VALUES ('b', 1, '2020-01-01', now(), {zip: {code: 7}}, 'Urgent')",
];

/// Definitions that Starling lacks.
const LEGACY: [&str; 8] = [
    "CREATE KEYSPACE legacy WITH replication = \
     {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE legacy.t (k int PRIMARY KEY, v text, card text MASKED WITH DEFAULT)",
    "CREATE TABLE legacy.custom (k int PRIMARY KEY, v 'org.apache.cassandra.db.marshal.EmptyType')",
    "CREATE TABLE legacy.compact (k int PRIMARY KEY, a int, b int) WITH COMPACT STORAGE",
    "CREATE CUSTOM INDEX words ON legacy.t (v) \
     USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'CONTAINS'}",
    "CREATE FUNCTION legacy.plus (a int, b int) CALLED ON NULL INPUT RETURNS int LANGUAGE java \
     AS 'return a + b;'",
    "CREATE AGGREGATE legacy.total (int) SFUNC plus STYPE int INITCOND 0",
    "INSERT INTO legacy.t (k, card) VALUES (1, '4111')",
];

/// The parts of `system_schema` that an import keeps.
const DEFINITIONS: [(&str, &str); 5] = [
    ("views", "view_name, base_table_name, include_all_columns, where_clause, comment"),
    ("types", "type_name, field_names, field_types"),
    ("tables", "table_name, flags, comment, default_time_to_live, speculative_retry"),
    ("columns", "table_name, column_name, kind, position, clustering_order, type"),
    ("indexes", "table_name, index_name, kind, options"),
];

/// Runs `starling import` into a cluster, and checks its exit status and phrases of its output.
pub(super) fn import(into: &Cluster, options: &str, status: i32, phrases: &[&str]) -> Result<()> {
    let outcome = Importer::new(into.addresses()[0])?.exit_with(status, options)?;
    let output = outcome.stdout + &outcome.stderr;
    ensure!(!output.contains("$2a$") && !output.contains("$argon2"), "{options} printed a hash");
    phrases.iter().try_for_each(|phrase| ensure_says(&output, phrase))
}

#[test]
fn the_schema_and_the_roles_come_from_cassandra() -> Result<()> {
    let cassandra = Cassandra::start_secured()?;
    let mut source = cassandra.client()?;
    SHOP.iter().chain(&LEGACY).try_for_each(|statement| source.run(statement))?;
    let builder = Cluster::builder("import-schema").nodes(1).secured();
    let cluster = builder.set("node.datacenter=east").start()?;
    let mut target = cluster.nodes()[0].client()?;
    let passwords = place::scratch("import-passwords")?;
    let login = |user: &str| {
        let file = passwords.path().join(user);
        super::roles::write_password(&file, user)?;
        anyhow::Ok(format!(
            "--from {} --from-user {user} --from-password-file {} --from-allow-plain-password \
             --secret-file {}",
            cassandra.address(),
            file.display(),
            cluster.secret_file().display()
        ))
    };
    let from = login(Cassandra::USER)?;

    let both = format!("{from} --keyspace legacy --keyspace shop");
    import(&cluster, &both, 1, &["the target has only east; use --rename-dc datacenter1=NAME"])?;
    let both = format!("{both} --rename-dc datacenter1=east --guess-ttl --drop-masks");
    let left_out = [
        "table legacy.custom is left out: column v has the unsupported type",
        "function legacy.plus(int, int) is left out",
        "aggregate legacy.total(int) is left out",
        "index words on legacy.t is left out: Starling has no index with mode CONTAINS",
        "the mask of column card of legacy.t is left out",
        "table shop.hits is a merge table, because it has counters",
        "bloom_filter_fp_chance",
        "these tables cannot be imported: legacy.custom",
    ];
    let planned = [
        "CREATE TYPE shop.\"Zip\" (code int, \"from\" text);",
        "shop.users (new table",
        "gc_grace_seconds = 60",
    ];
    let refused =
        ["legacy.t is left out", "--table legacy.t --drop-masks", "cannot be imported: legacy.t"];
    import(&cluster, &format!("{from} --table legacy.t --dry-run"), 1, &refused)?;
    import(&cluster, &format!("{both} --dry-run"), 1, &[&left_out[..], &planned].concat())?;
    let keyspaces = target.rows("SELECT keyspace_name FROM system_schema.keyspaces")?.shown()?;
    assert!(keyspaces.iter().all(|name| name.starts_with("system")), "{keyspaces:?}");

    import(&cluster, &both, 1, &left_out)?;
    assert_eq!(definitions(&mut target, "shop")?, definitions(&mut source, "shop")?);
    assert_eq!(
        modes(&mut target, "shop")?,
        ["Orders | lww", "hits | merge", "users | lww", "wide | lww"]
    );
    assert_eq!(target.rows("SELECT id FROM shop.\"ByName\" WHERE name = 'alice'")?.shown()?, ["1"]);
    target.run("ALTER TABLE legacy.compact DROP COMPACT STORAGE")?;
    assert_eq!(target.rows("SELECT card FROM legacy.t")?.shown()?, ["4111"]);
    let indexed = "SELECT home.zip.code FROM shop.\"Orders\" WHERE \"Note\" = 'URGENT'";
    assert_eq!(target.rows(indexed)?.shown()?, ["7"]);
    let shop = format!("{from} --keyspace shop --rename-dc datacenter1=east --guess-ttl");
    import(&cluster, &format!("{shop} --dry-run"), 0, &["Statements to run:\n  none"])?;

    source.run("CREATE ROLE clerk WITH LOGIN = true AND PASSWORD = 'clerk'")?;
    source.run("GRANT SELECT ON KEYSPACE legacy TO clerk")?;
    let masked = format!("{} --table legacy.t --drop-masks --dry-run", login("clerk")?);
    import(&cluster, &masked, 1, &["clerk would read masked values"])?;
    import(&cluster, &format!("{masked} --roles"), 1, &["needs a superuser of the source"])?;
    source.run("GRANT UNMASK ON KEYSPACE legacy TO clerk")?;
    import(&cluster, &masked, 0, &[])?;

    super::roles::check_cassandra(&mut source, &cluster, &shop)?;
    cluster.finish()
}

#[test]
fn conditional_only_follows_the_rows_and_refuses_a_later_import() -> Result<()> {
    let cluster = Cluster::builder("import-conditional-only").nodes(1).start()?;
    cluster.define(&[
        SHOP[0],
        "CREATE TABLE shop.t (k int PRIMARY KEY) WITH conditional_only = true",
        "INSERT INTO shop.t (k) VALUES (1) IF NOT EXISTS",
    ])?;
    let (copy, alter) =
        ("--table shop.t --into shop.u", "ALTER TABLE shop.u WITH conditional_only");
    import(&cluster, copy, 0, &[])?;
    assert_eq!(cluster.nodes()[0].client()?.rows("SELECT * FROM shop.u")?.shown()?, ["1"]);
    import(&cluster, copy, 1, &[&format!("{alter} = false")])?;
    import(&cluster, &format!("{copy} --verify"), 0, &[])?;
    cluster.define(&[&format!("{alter} = false"), "TRUNCATE shop.u"])?;
    import(&cluster, copy, 0, &[&format!("{alter} = true")])?;
    cluster.finish()
}

#[test]
fn a_table_is_copied_inside_a_cluster_with_its_types_indexes_and_options() -> Result<()> {
    let cluster = Cluster::builder("import-inside").nodes(1).start()?;
    cluster.define(&SHOP)?;
    cluster.define(&[
        "ALTER TABLE shop.users WITH sloppy_reads = true AND cdc = true",
        "CREATE TABLE shop.flat (id int PRIMARY KEY, name text) WITH COMPACT STORAGE",
    ])?;
    let mut client = cluster.nodes()[0].client()?;
    import(&cluster, "--table shop.users --into shop.users", 2, &["onto itself"])?;
    let from = format!("--from {}", cluster.addresses()[0]);
    import(&cluster, &format!("{from} --keyspace shop"), 2, &["onto itself"])?;
    import(&cluster, "--table shop.nothing --into shop.t", 1, &["has no table shop.nothing"])?;
    import(&cluster, "--table shop.users --into other.\"a-b\"", 1, &["shop.users is left out"])?;

    for table in ["\"Orders\"", "hits", "users", "wide", "flat"] {
        import(&cluster, &format!("--table shop.{table} --into other.{table}"), 0, &[])?;
    }
    let mut described = |keyspace: &str| {
        let rows = client.rows(&format!("DESCRIBE KEYSPACE {keyspace}"))?;
        anyhow::Ok(rows.texts("create_statement")?.join("\n").replace(keyspace, "k"))
    };
    assert_eq!(described("other")?, described("shop")?);
    ensure_says(&described("other")?, ") WITH COMPACT STORAGE\n    AND CLUSTERING ORDER")?;
    assert_eq!(client.rows("SELECT * FROM other.wide")?.shown()?, ["1 | 2 | 3"]);
    assert_eq!(client.rows("SELECT * FROM other.ids")?.shown()?, ["1"]);
    let unchanged = ["Statements to run:\n  none", "Left out or changed:\n  none"];
    import(&cluster, "--table shop.users --into other.users --dry-run", 0, &unchanged)?;
    import(&cluster, "--table shop.users --into shop.flat", 1, &["it has COMPACT STORAGE"])?;

    let copy = "--table shop.users --into shop.merged";
    let taken = ["its name is taken", "materialized view shop.ids is left out"];
    import(&cluster, &format!("{copy} --conflict merge"), 0, &taken)?;
    assert_eq!(client.rows("SELECT id FROM shop.merged WHERE tags = {'a'}")?.shown()?, ["1"]);
    let again = ["Statements to run:\n  none", "(existing table, siblings to merge): about 1 part"];
    import(&cluster, &format!("{copy} --dry-run"), 0, &again)?;
    import(&cluster, &format!("{copy} --conflict lww"), 1, &["conflict mode is merge, not lww"])?;

    cluster.define(&[
        "CREATE TABLE shop.typed (id bigint PRIMARY KEY, name text, tags frozen<set<text>>)",
        "ALTER TYPE other.\"Zip\" ADD extra int",
    ])?;
    import(&cluster, "--table shop.users --into shop.typed", 1, &["column id is bigint"])?;
    let differs = ["already has a different type other.\"Zip\": its fields are (code int,"];
    import(&cluster, "--table shop.\"Orders\" --into other.t", 1, &differs)?;
    let refusal =
        Importer::new(cluster.addresses()[0])?.exit_with(1, &format!("{copy} --roles"))?;
    ensure_says(&refusal.stderr, "--roles needs a secured cluster")?;
    ensure_says(&Advice::find(&refusal.stderr, "secure")?.follow()?, "starling secure nodes")?;
    cluster.finish()
}

fn definitions(client: &mut Client, keyspace: &str) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for (table, columns) in DEFINITIONS {
        let select = format!(
            "SELECT {columns} FROM system_schema.{table} WHERE keyspace_name = '{keyspace}'"
        );
        lines.extend(client.rows(&select)?.shown()?);
    }
    lines.sort();
    Ok(lines)
}

fn modes(client: &mut Client, keyspace: &str) -> Result<Vec<String>> {
    let select = "SELECT table_name, conflict FROM system_schema.tables WHERE keyspace_name";
    client.rows(&format!("{select} = '{keyspace}'"))?.shown()
}
