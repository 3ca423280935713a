//! What programs see: the columns of `SELECT *`, the fields of JSON, and exit statuses.
//!
//! Each line of `tests/data/outputs.txt` is `SUBJECT: ITEM ITEM …`, as a release has it. The program
//! must have the same items first, so it can only add at the end. Never change such a line. For a
//! release, add what this test prints as not pinned.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::{LIMIT, command_on, starling};
use harness::cql::{Ask, frame_bytes, opcode, query_body};
use harness::help::Help;
use harness::{Cluster, Consistency, admin, place, wait};
use serde_json::Value;

use crate::reference::http_api::routes;

const PINNED: &str = include_str!("../../data/outputs.txt");

/// The routes whose response is not JSON.
const NOT_JSON: &str = "/ /live /ready /metrics /console/{*path} /api/backup/export/read \
                        /api/backup/export/renew /api/backup/export/release \
                        /api/backup/export/succeeded /api/backup/export/failed \
                        /api/restore/roles/check /api/restore/ended \
                        /api/dropped/metadata /api/dropped/rows";

/// The routes whose response this test gets from the command that prints it.
const PRINTED_BY_COMMANDS: &str = "/api/members/leave /api/members/remove /api/members/stay \
    /api/seed/replace /api/seed/reform /api/secure/nodes /api/secure/clients \
    /api/secure/reset-admin /api/cancel /api/backup /api/backup/list /api/backup/delete \
    /api/sessions/end /api/seed/set";

/// The routes whose response only a command reads. Other tests run those commands.
const READ_BY_COMMANDS: &str = "/api/backup/export/upload /api/backup/export/progress /api/restore/roles \
    /api/restore/tables/check /api/restore/roles/grant /api/seed/adopt /api/seed/discard \
    /api/erase \
    /api/dropped/delete";

/// The statements other than `SELECT *` that return rows with fixed columns.
const STATEMENTS: [&str; 6] = [
    "DESCRIBE CLUSTER",
    "DESCRIBE KEYSPACES",
    "DESCRIBE TABLES",
    "DESCRIBE TABLE app.t",
    "LIST ROLES",
    "LIST ALL PERMISSIONS",
];

/// The items that the program has shown, by subject.
type Items = BTreeMap<String, Vec<String>>;

struct Outputs {
    node: IpAddr,
    /// A temporary directory with the cluster's secret.
    home: String,
    items: Items,
}

#[test]
fn released_columns_fields_and_exit_statuses_only_grow_at_the_end() -> Result<()> {
    let builder = Cluster::builder("outputs").nodes(4).secured().set("listen.insecure=true");
    let builder = builder.set("traces.slow=1us").listed(&["replacing all seeds"]);
    let mut cluster = builder.start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY, v int)",
        "CREATE TABLE app.lww (k int PRIMARY KEY, v int) WITH conflict = 'lww'",
    ])?;
    let home = cluster.secret_file().with_file_name("").display().to_string();
    let mut outputs = Outputs { node: cluster.addresses()[0], home, items: Items::new() };
    cluster.wait_alive()?;
    write_rows(&cluster)?;
    outputs.note_backups()?;
    outputs.note_exit_statuses()?;
    outputs.note_cancel(&cluster)?;
    outputs.note_post("repair", b"{}")?;
    for words in ["repair --wait", "repair", "leave --dry-run", "secure status"] {
        outputs.note_command(words)?;
    }

    // With a node down, the lists of hints and of missing nodes have entries.
    cluster.take_down(3)?;
    write_rows(&cluster)?;
    settle("the pinned fields", || outputs.note_inspection())?;
    outputs.note_exit_status("a member is down", &["status"])?;
    let lost = cluster.addresses()[3].to_string();
    outputs.note_command_with("remove --dry-run", &[&lost])?;
    outputs.note_command_with("stay --dry-run", &[&lost])?;
    cluster.bring_up(3)?;
    cluster.wait_alive()?;

    let stores = cluster.addresses().into_iter().map(|node| Ok(admin::status(node)?.store));
    let stores = stores.collect::<Result<Vec<_>>>()?;
    outputs.note_command_with("seed replace", &[&stores[2], &stores[3]])?;
    outputs.note_command_with("seed reform --force", &[&stores[0]])?;
    outputs.note_command_with("seed set", &[&cluster.addresses()[0].to_string()])?;
    outputs.note_command("seed discard --force")?;
    outputs.note_command("secure nodes")?;
    outputs.note_command("secure clients --force")?;
    outputs.note_command("secure reset-admin")?;
    outputs.note_command("sessions list")?;
    outputs.note_command_with("sessions end", &["admin"])?;
    outputs.note_columns(&cluster)?;
    outputs.check_complete()?;
    for (subject, items) in &outputs.items {
        let line = format!("{subject}: {}", items.join(" "));
        if !PINNED.lines().any(|pinned| pinned == line) {
            eprintln!("not pinned: {line}");
        }
    }
    check(PINNED, &outputs.items)?;
    cluster.finish()
}

fn write_rows(cluster: &Cluster) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    for (table, k) in ["t", "lww"].into_iter().flat_map(|table| (0..20).map(move |k| (table, k))) {
        client.run_at(
            &format!("INSERT INTO app.{table} (k, v) VALUES ({k}, 1)"),
            Consistency::Quorum,
        )?;
    }
    Ok(())
}

impl Outputs {
    fn note_columns(&mut self, cluster: &Cluster) -> Result<()> {
        let mut client = cluster.nodes()[0].client()?;
        client.run("CREATE ROLE listed")?;
        let mut statements: Vec<_> = STATEMENTS.map(|it| (it.to_owned(), it.to_owned())).into();
        for schema in ["system_schema", "system_virtual_schema"] {
            let tables =
                client.rows(&format!("SELECT keyspace_name, table_name FROM {schema}.tables"))?;
            for table in tables.shown()?.iter().filter(|table| table.starts_with("system")) {
                let quoted = table.replace(" | ", ".\"");
                statements
                    .push((table.replace(" | ", "."), format!("SELECT * FROM {quoted}\" LIMIT 1")));
            }
        }
        for (subject, statement) in statements {
            self.items.insert(subject, client.rows(&statement)?.columns);
        }
        Ok(())
    }

    /// Notes the routes and commands that change nothing. Fails while a pinned list is empty.
    fn note_inspection(&mut self) -> Result<()> {
        let routes = routes()?;
        let paths = routes.iter().filter_map(|route| route.strip_prefix("GET /api/"));
        let with_queries = [
            "hints?cluster=true",
            "view/cluster_hints",
            "console/tables/app/t",
            "replicas?table=app.t&key=1",
            "replicas?table=app.lww&key=1",
        ];
        for path in
            paths.filter(|path| *path != "replicas" && !path.contains('{')).chain(with_queries)
        {
            self.note_json(&format!("GET /api/{path}"), &admin::api(self.node, path)?);
        }
        let pinned = PINNED.lines().filter(|line| line.starts_with("GET "));
        check(&pinned.collect::<Vec<_>>().join("\n"), &self.items)?;
        for words in [
            "status",
            "ring",
            "hints",
            "hints --local",
            "view",
            "view cluster_hints",
            "repair --status",
            "erase --status",
        ] {
            self.note_command(words)?;
        }
        Ok(())
    }

    fn note_cancel(&mut self, cluster: &Cluster) -> Result<()> {
        let keys: Vec<_> = (0..5_000).map(|key| key.to_string()).collect();
        let slow = format!("SELECT count(*) FROM app.lww WHERE k IN ({})", keys.join(","));
        let (mut client, body) =
            (cluster.nodes()[0].client()?, query_body(&slow, &Ask::at(Consistency::All)));
        (0..20)
            .try_for_each(|stream| client.send(&frame_bytes(4, stream, opcode::QUERY, &body)))?;
        settle("a statement to cancel", || {
            let listed = admin::api(self.node, "view/statements")?;
            let id = listed["rows"][0]["id"].as_str().context("none is listed")?;
            self.note_command_with("cancel", &[id])
        })
    }

    fn note_backups(&mut self) -> Result<()> {
        let (folder, report) = (format!("{}backup", self.home), format!("{}bench.json", self.home));
        for words in ["backup", "backup --list", "restore --dry-run", "restore"] {
            self.note_command_with(words, &[&folder])?;
        }
        let mut parts = fs::read_dir(&folder)?.flatten().map(|part| part.path().join("metadata"));
        let metadata = parts.find_map(|file| fs::read(file).ok()).context("no part")?;
        let path = format!("restore/tables?taken_us={}&keyspace=app&into=copy", wait::wall_us());
        let plan = self.note_post(&path, &metadata)?;
        let (table, epoch) = (&plan["tables"][0]["table"], &plan["tables"][0]["epoch"]);
        self.note_post(&format!("restore/rows?table={table}&epoch={epoch}"), b"")?;
        self.note_post("backup/export", format!(r#"{{"folder": "{folder}"}}"#).as_bytes())?;
        self.note_command_with("backup --delete", &[&folder])?;
        self.note_command_with("backup --to", &[&format!("file://{folder}")])?;
        let host = self.node.to_string();
        starling(&[
            "bench",
            &host,
            "--workload=write",
            "--seconds=1",
            "--keys=10",
            "--rate=50",
            "--json",
            &report,
        ])?;
        self.note_json("starling bench", &serde_json::from_slice(&fs::read(report)?)?);
        Ok(())
    }

    fn note_exit_statuses(&mut self) -> Result<()> {
        let program = place::binary()?.display().to_string();
        let (host, data) = (self.node.to_string(), format!("{}unused", self.home));
        let lock = ["lock", "name", "--host", &host];
        let nested = [&["--", &program], &lock[..], &["--wait", "0s", "--", "true"]].concat();
        let cases: [(&str, &[&str]); 10] = [
            ("success", &["status", "--ready", "--host", &host]),
            ("a statement fails", &["shell", &host, "-e", "SELECT v FROM app.missing"]),
            ("a command fails", &["repair", "--table", "app.missing", "--host", &host]),
            ("an argument is invalid", &["status", "--missing"]),
            ("a setting is invalid", &["serve", "--data-dir", &data, "--set", "no.key=1"]),
            ("a command reaches no node", &["status", "--host", &format!("{host}:1")]),
            ("the shell reaches no node", &["shell", &format!("{host}:1"), "-e", "SHOW VERSION"]),
            ("the lock is held", &[&lock[..], &nested].concat()),
            ("the locked command is missing", &[&lock[..], &["--", &data]].concat()),
            ("the locked command is no program", &[&lock[..], &["--", &self.home]].concat()),
        ];
        let statuses = cases.map(|(case, words)| (case, starling(words)));
        for (case, outcome) in statuses {
            self.items.insert(format!("exit status if {case}"), vec![code(&outcome?)]);
        }
        Ok(())
    }

    fn note_exit_status(&mut self, case: &str, words: &[&str]) -> Result<()> {
        let outcome = wait::run(&mut self.command(words)?, LIMIT)?;
        self.items.insert(format!("exit status if {case}"), vec![code(&outcome)]);
        Ok(())
    }

    fn command(&self, words: &[&str]) -> Result<Command> {
        let mut command = command_on(self.node, words)?;
        command.arg("--secret-file").arg(format!("{}secret", self.home));
        Ok(command)
    }

    fn note_command(&mut self, words: &str) -> Result<()> {
        self.note_command_with(words, &[])
    }

    fn note_command_with(&mut self, words: &str, arguments: &[&str]) -> Result<()> {
        let all: Vec<_> =
            words.split(' ').chain(arguments.iter().copied()).chain(["--json"]).collect();
        let outcome = wait::run(&mut self.command(&all)?, LIMIT)?;
        let json = serde_json::from_str(&outcome.stdout)
            .with_context(|| format!("{words}: {outcome:?}"))?;
        self.note_json(&format!("starling {words}"), &json);
        Ok(())
    }

    fn note_post(&mut self, path: &str, body: &[u8]) -> Result<Value> {
        let json = admin::post(self.node, path, body)?;
        self.note_json(&format!("POST /api/{}", path.split('?').next().unwrap_or(path)), &json);
        Ok(json)
    }

    /// Notes the fields of every object in a value. `[]` stands for any entry of a list, or of a
    /// map whose keys are ids, numbers or names of tables.
    fn note_json(&mut self, subject: &str, json: &Value) {
        let is_field =
            |key: &String| key.starts_with(char::is_lowercase) && !key.contains(['-', '.']);
        let entries: Vec<_> = match json {
            Value::Object(fields) if fields.keys().all(is_field) && !fields.is_empty() => {
                self.items.insert(subject.to_owned(), fields.keys().cloned().collect());
                fields.iter().map(|(name, value)| (format!("{subject} .{name}"), value)).collect()
            }
            Value::Object(map) => map.values().map(|it| (format!("{subject}[]"), it)).collect(),
            Value::Array(list) => list.iter().map(|it| (format!("{subject}[]"), it)).collect(),
            _ => Vec::new(),
        };
        for (subject, value) in entries {
            self.note_json(&subject, value);
        }
    }

    /// Checks that this test has used every route, and every command with `--json`.
    fn check_complete(&self) -> Result<()> {
        let is_exempt = |route: &&String| {
            let lists = [NOT_JSON, PRINTED_BY_COMMANDS, READ_BY_COMMANDS];
            let mut paths = lists.into_iter().flat_map(|list| list.split(' '));
            paths.any(|path| route.ends_with(&format!(" {path}")))
        };
        let routes = routes()?;
        let routes = routes.iter().filter(|route| !is_exempt(route));
        let up_to_parameters = routes.filter_map(|route| route.split('{').next());
        let mut wanted: Vec<_> = up_to_parameters.map(str::to_owned).collect();
        let has_json = |command: &Help| command.long_options().any(|it| it.ends_with("json"));
        wanted.extend(Help::of_all_commands()?.into_iter().filter(has_json).map(|it| it.name));
        // It needs a refused reform, which `copies` has. It prints the status, like `seed reform`.
        wanted.retain(|subject| subject != "starling seed adopt");
        wanted.retain(|subject| !self.items.keys().any(|it| it.starts_with(subject)));
        ensure!(wanted.is_empty(), "this test does not use {wanted:?}");
        Ok(())
    }
}

fn code(outcome: &wait::Outcome) -> String {
    outcome.status.code().map_or_else(|| "none".to_owned(), |code| code.to_string())
}

/// Checks that each subject has its pinned items first.
fn check(pinned: &str, found: &Items) -> Result<()> {
    let mut wrong = Vec::new();
    for line in pinned.lines() {
        let (subject, items) = line.split_once(": ").with_context(|| format!("invalid: {line}"))?;
        let now = found.get(subject).map(|it| it.join(" ")).unwrap_or_default();
        if !format!("{now} ").starts_with(&format!("{items} ")) {
            wrong.push(format!("{subject}\n  released: {items}\n  now:      {now}"));
        }
    }
    ensure!(wrong.is_empty(), "programs would break:\n{}", wrong.join("\n"));
    Ok(())
}

#[test]
fn only_additions_at_the_end_pass() {
    let passes = |items: &str| {
        let found = Items::from([("t".to_owned(), items.split(' ').map(str::to_owned).collect())]);
        check("t: a b", &found).is_ok()
    };
    assert!(passes("a b") && passes("a b c"));
    assert!(!["a c b", "b a", "a", "a bc"].into_iter().any(passes));
    assert!(check("t: a", &Items::new()).is_err());
}
