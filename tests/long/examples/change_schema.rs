//! Runs `docs/how-to/change-schema.md`. Each migration first fails, and then two runners compete.

use std::fs;

use anyhow::{Context as _, Result};
use harness::manual::{Manual, examples};
use harness::python::Python;
use harness::{Cluster, wait};

use super::LIMIT;
use super::project::{Project, file_name, lines, shown};

const PAGE: &str = "docs/how-to/change-schema.md";

/// A migration that must not run after one that has failed.
const LATER: &str = "migrations/999_later.cql";

/// What a backfill can leave if it races with plain writes: an old value, and a deleted row.
const RACED: &str = "UPDATE billing.invoices SET status = 'open' WHERE id IN (1, 3)";

#[test]
fn each_python_migration_runs_once_and_can_be_repeated_after_a_failure() -> Result<()> {
    let python = Python::with_starling()?;
    let cluster = Cluster::builder("examples-change-schema").start()?;
    let project = Project::new(&python, cluster.addresses()[0])?;
    let migrate = Manual::read(PAGE)?.command("starling lock")?;
    for program in examples::code(PAGE, "python")? {
        project.write(file_name(&program).context("the program names no file")?, &program)?;
    }

    let mut applied = Vec::new();
    let mut results = String::new();
    for block in examples::code(PAGE, "sql")? {
        let Some(path) = file_name(&block) else {
            project.write("typed.cql", &block)?;
            results += &project.run("starling shell 127.0.0.1 -f typed.cql")?;
            continue;
        };
        let name = path.trim_start_matches("migrations/");

        // The failure comes last, so the next run repeats every statement of the page.
        project.write(path, &format!("{block}SELECT * FROM missing;\n"))?;
        project.write(LATER, "DROP TABLE invoices;\n")?;
        let failed = wait::run(&mut project.command(&migrate), LIMIT)?;
        assert_eq!(failed.status.code(), Some(1), "{failed:?}");
        assert!(failed.stderr.contains("missing"), "{failed:?}");
        assert!(failed.stderr.contains(&format!("{name} has failed")), "{failed:?}");
        assert!(!failed.stdout.contains("applied"), "{failed:?}");
        fs::remove_file(project.path().join(LATER))?;

        project.write(path, &block)?;
        let mut reports = lines(&project.run_two(&migrate)?.concat());
        reports.retain(|line| line.starts_with("applied "));
        assert_eq!(reports, [format!("applied {name}")]);
        applied.extend(reports);

        if name.contains("backfill") {
            assert_eq!(project.run("python compare.py")?, "");
            project.run(&format!("starling shell 127.0.0.1 -e \"{RACED}\""))?;
            let mut differing = lines(&project.run("python compare.py")?);
            differing.sort();
            assert_eq!(differing, ["invoice 1 differs", "invoice 3 differs"]);
            assert_eq!(project.run("python compare.py")?, "");
        }
    }

    assert_eq!(applied.len(), 4);
    assert_eq!(project.run(&migrate)?, "");
    // The page shows the report of its first migration, and the final table.
    assert_eq!(lines(&format!("{}\n{results}", applied[0])), shown(PAGE)?);
    let ids = cluster.nodes()[0].client()?.rows("SELECT id FROM billing.invoices")?.sorted()?;
    assert_eq!(ids, ["1", "2"]);
    cluster.finish()
}
