//! CQL tests, as [scripts](script) of statements with their expected results.
//!
//! `sql/*.cql`, the [`PAGES`] and `sql/replicated/*.cql` choose their own kind of table, and the
//! last group runs on three nodes.
//!
//! `sql/language/*.cql` is a tour of CQL, and `sql/schemas/*.cql` are typical application schemas.
//! These two groups run on all kinds of tables. Their results match Cassandra's, except as
//! `DIFFERENCES.md` describes. After a change, or for a new script, `SQL_ANSWERS=write` writes the
//! current results into them for review. If a siblings table refuses one of their statements for
//! lack of a context, it is repeated with `USING CONTEXT null`, so that its assignments are tested.

mod script;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use harness::cluster::READY_LIMIT;
use harness::cql::{blob_literal, simple_keyspace};
use harness::{Client, Cluster, Node, Reply, commands, place, wait};
use sql::{Attribute, BatchStatement, Literal, Statement, Using};

use self::script::{Answer, Answers, Kind, Step, read, with_answers};

/// The pages whose SQL blocks form a script.
const PAGES: [&str; 3] = ["DIFFERENCES.md", "docs/from-sql.md", "docs/reference/cql.md"];

/// Executes a statement after substituting the script's variables.
fn execute(
    client: &mut Client,
    step: &Step,
    names: &mut BTreeMap<String, String>,
) -> Result<Reply> {
    let statement = names.iter().fold(step.statement.clone(), |text, (name, value)| {
        text.replace(&format!("${name}"), value)
    });
    let reply = client.query(&statement)?;
    if let (Reply::Rows(rows), Some(name)) = (&reply, &step.remember) {
        let first = rows.cells.first().and_then(|row| row.first()).cloned().flatten();
        names.insert(name.clone(), blob_literal(&first.context("no value for the variable")?));
    }
    Ok(reply)
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("sql")
}

fn scripts_in(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut scripts = entries.collect::<Result<Vec<_>>>()?;
    scripts.retain(|path| path.extension().is_some_and(|extension| extension == "cql"));
    scripts.sort();
    Ok(scripts)
}

/// The name of a script's keyspace.
fn keyspace_of(script: &Path) -> Result<String> {
    Ok(script
        .file_stem()
        .and_then(|stem| stem.to_str())
        .context("the name is not UTF-8")?
        .to_lowercase()
        .replace('-', "_"))
}

/// Reads a script. From a Markdown page, extracts the SQL blocks and keeps their line numbers.
fn script_in(path: &Path) -> Result<String> {
    let text = fs::read_to_string(path)?;
    if path.extension().is_none_or(|extension| extension != "md") {
        return Ok(text);
    }
    let mut is_inside = false;
    let lines = text.lines().map(|line| {
        let is_fence = line.starts_with("```");
        is_inside = line == "```sql" || (is_inside && !is_fence);
        if is_inside && !is_fence { line } else { "" }
    });
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

#[test]
fn scripts_return_their_expected_results() -> Result<()> {
    let mut scripts = scripts_in(&folder())?;
    scripts.extend(PAGES.map(|page| place::repository().join(page)));
    check_scripts(Cluster::builder("sql").nodes(1).seeds(0).start()?, &scripts)
}

#[test]
fn replicated_scripts_pass_through_changing_coordinators() -> Result<()> {
    let scripts = scripts_in(&folder().join("replicated"))?;
    check_scripts(Cluster::builder("sql-replicated").start()?, &scripts)
}

#[test]
fn status_names_the_alter_that_gives_a_keyspace_the_default_replication() -> Result<()> {
    let cluster = Cluster::builder("sql-advice").start()?;
    cluster.define(&[
        "CREATE DATABASE three",
        "CREATE DATABASE class WITH replication = {'class': 'NetworkTopologyStrategy'}",
        "CREATE DATABASE one WITH replication = \
         {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}",
    ])?;
    let status = || commands::succeed_on(cluster.addresses()[0], &["status"]).map(|it| it.stdout);
    let before = wait::until_ok("all nodes to be up", READY_LIMIT, status)?;
    let alter = before.lines().find_map(|line| line.split_once("one has only one replica: "));
    cluster.define(&[alter.with_context(|| before.clone())?.1])?;
    let after = wait::until_ok("all nodes to be up", READY_LIMIT, status)?;
    ensure!(!after.contains("only one replica"), "{after}");
    let factors = cluster.nodes()[0].client()?.query(
        "SELECT replication['datacenter1'] FROM system_schema.keyspaces \
         WHERE keyspace_name IN ('class', 'one', 'three')",
    )?;
    Answer { rows: Some(vec!["3".to_owned(); 3]), refusal: None }.check(&factors)?;
    cluster.finish()
}

/// Runs each script in a keyspace with a replica on every node. The nodes coordinate in turn.
fn check_scripts(cluster: Cluster, scripts: &[PathBuf]) -> Result<()> {
    let (mut wrong, factor) = (Vec::new(), cluster.nodes().len());
    ensure!(!scripts.is_empty(), "there are no scripts");
    for script in scripts {
        let name = &keyspace_of(script)?;
        cluster.define(&[&simple_keyspace(name, factor)])?;
        let mut clients = cluster.running().map(Node::client).collect::<Result<Vec<_>>>()?;
        clients.iter_mut().try_for_each(|client| client.run(&format!("USE {name}")))?;
        let mut names = BTreeMap::new();
        for (turn, step) in read(&script_in(script)?)?.iter().enumerate() {
            let reply = execute(&mut clients[turn % factor], step, &mut names)?;
            if let Err(error) = step.answer.check(&reply) {
                wrong.push(format!("{name}:{}: {}\n  {error:#}", step.line, step.statement));
            }
            if step.statement.starts_with("CREATE") {
                cluster.wait_schema()?;
            }
        }
    }
    ensure!(wrong.is_empty(), "{} steps are wrong:\n{}", wrong.len(), wrong.join("\n"));
    cluster.finish()
}

/// Runs a script on one kind of table in a temporary keyspace, and returns all replies.
fn replies(cluster: &Cluster, script: &Path, steps: &[Step], kind: Kind) -> Result<Vec<Reply>> {
    let name = &keyspace_of(script)?;
    let mut client = cluster.nodes()[0].client()?;
    let keyspace = simple_keyspace(&format!("\"{name}\""), 1);
    client.run(&format!("{keyspace} AND conflict = '{}'", kind.name()))?;
    client.run(&format!("USE \"{name}\""))?;
    let mut names = BTreeMap::new();
    let reply_to = |step: &Step| match execute(&mut client, step, &mut names)? {
        Reply::Refused(refusal) if refusal.message.starts_with(types::ROW_EXISTS) => {
            client.query(&with_null_contexts(&step.statement)?)
        }
        reply => Ok(reply),
    };
    let replies = steps.iter().map(reply_to).collect();
    client.run(&format!("DROP KEYSPACE \"{name}\""))?;
    replies
}

/// Adds `USING CONTEXT null` to each UPDATE and each DELETE of columns.
fn with_null_contexts(text: &str) -> Result<String> {
    let add = |using: &mut Using| using.attributes.push(Attribute::Context(Literal::Null.into()));
    let mut statement = sql::parse(text)?;
    match &mut statement {
        Statement::Update(update) => add(&mut update.using),
        Statement::Delete(delete) => add(&mut delete.using),
        Statement::Batch(batch) => {
            for write in &mut batch.statements {
                match write {
                    BatchStatement::Update(update) => add(&mut update.using),
                    BatchStatement::Delete(it) if !it.targets.is_empty() => add(&mut it.using),
                    _ => {}
                }
            }
        }
        _ => bail!("only an UPDATE or a DELETE needs a context: {text}"),
    }
    Ok(statement.to_string())
}

#[test]
fn language_scripts_pass_on_siblings_tables() -> Result<()> {
    check_language(&[Kind::Siblings], false)
}

/// With `SQL_ANSWERS=write`, this test writes the results of all kinds.
#[test]
fn language_scripts_pass_on_lww_and_merge_tables() -> Result<()> {
    let writes = std::env::var_os("SQL_ANSWERS").is_some_and(|what| what == "write");
    check_language(&[Kind::Lww, Kind::Merge], writes)
}

fn check_language(kinds: &[Kind], writes: bool) -> Result<()> {
    let cluster = Cluster::builder("language").nodes(1).seeds(0).start()?;
    let mut wrong = Vec::new();
    let [tour, schemas] = ["language", "schemas"].map(|name| scripts_in(&folder().join(name)));
    for script in [tour?, schemas?].concat() {
        let text = fs::read_to_string(&script)?;
        let steps = read(&text)?;
        if writes {
            fs::write(&script, with_answers(&text, &answers(&cluster, &script, &steps)?)?)?;
            continue;
        }
        for &kind in kinds {
            for (step, reply) in steps.iter().zip(replies(&cluster, &script, &steps, kind)?) {
                if let Err(error) = step.answer_of(kind).check(&reply) {
                    let (name, kind) = (keyspace_of(&script)?, kind.name());
                    let Step { line, statement, .. } = step;
                    wrong.push(format!("{name}:{line} ({kind}): {statement}\n  {error:#}"));
                }
            }
        }
    }
    ensure!(wrong.is_empty(), "{} steps are wrong:\n{}", wrong.len(), wrong.join("\n"));
    cluster.finish()
}

/// Returns each step's result on each kind of table, or `None` if it differs between two runs.
fn answers(cluster: &Cluster, script: &Path, steps: &[Step]) -> Result<Vec<Answers>> {
    let mut all = vec![Answers::default(); steps.len()];
    for kind in Kind::ALL {
        let first = replies(cluster, script, steps, kind)?;
        let second = replies(cluster, script, steps, kind)?;
        for ((first, second), answers) in first.iter().zip(&second).zip(&mut all) {
            let answer = Answer::of(first)?;
            answers[kind as usize] = (answer == Answer::of(second)?).then_some(answer);
        }
    }
    Ok(all)
}

#[test]
fn a_script_is_read_as_statements_and_marks() {
    let script = "-- A remark.\nSELECT a\nFROM t; \n--> 1 | x\n--> 2 | y\n--@ c\n\nDROP x;\n--! 2200 no x\nUSE y;\n";
    let steps = read(script).unwrap();
    let rows = Some(vec!["1 | x".to_owned(), "2 | y".to_owned()]);
    assert_eq!(steps[0].statement, "SELECT a\nFROM t;");
    assert_eq!((&steps[0].answer.rows, steps[0].remember.as_deref()), (&rows, Some("c")));
    assert_eq!(steps[1].answer.refusal, Some((0x2200, "no x".to_owned())));
    assert_eq!((steps.len(), steps[2].line), (3, 10));
    assert!(read("SELECT").is_err() && read("--> 1\n").is_err());
}

#[test]
fn answers_are_written_behind_their_statements() {
    let script = "-- lww is a word.\nSELECT a\nFROM t;\n--> old\nSELECT b;\n--siblings> old\n\
                  SELECT c;\n--merge> old\n";
    let rows = |row: &str| Answer { rows: Some(vec![row.to_owned()]), ..Answer::default() };
    let answers = [["1", "1", "1"], ["1", "2", "2"], ["1", "1", "3"]];
    let answers = answers.map(|of_step| of_step.map(|row| Some(rows(row))));
    let written = with_answers(script, &answers).unwrap();
    assert_eq!(
        written,
        "-- lww is a word.\nSELECT a\nFROM t;\n--> 1\nSELECT b;\n--siblings> 1\n--lww> 2\n\
         SELECT c;\n--> 1\n--merge> 3\n"
    );
    let steps = read(&written).unwrap();
    assert_eq!(steps[1].answer_of(Kind::Lww), &rows("2"));
    assert_eq!(steps[0].answer_of(Kind::Lww), &rows("1"));
    for (step, row) in steps.iter().zip(["1", "2", "3"]) {
        assert_eq!(step.answer_of(Kind::Merge), &rows(row));
    }
}
