//! Rows that cannot be imported are saved to an error file with the reason.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, wait};

use super::{COLUMNS, LIMIT, Place, counted, create};

#[test]
fn rows_that_fail_are_kept_with_their_reason_and_can_be_tried_again() -> Result<()> {
    // Several nodes could each stamp a version before they see the others, and exceed the limit.
    let cluster = Cluster::builder("copy-errors").nodes(1);
    let cluster = cluster.set("siblings.max=2").set("siblings.warn=2");
    let place = Place::of(cluster.start()?, "copy-errors", &[&create("t", "siblings")])?;
    let good = "1,1,a,1,x\n";
    let crowd = "2,1,a,1,x\n2,1,a,1,y\n2,1,a,1,z\n";
    place
        .write("in.csv", &format!("{good}1,one,a,1,x\n{crowd}3,,a,1,x\n4,1\n5,1,\"b\nc\",1,x\n"))?;
    let said =
        place.fail(&format!("COPY app.t {COLUMNS} FROM 'in.csv' WITH ERRFILE = 'bad.csv'"))?;
    ensure!(
        said.contains("4 failed") && said.contains("WITH HEADER = true retries them"),
        "{said}"
    );
    let bad = place.read("bad.csv")?;
    let mut lines: Vec<_> = bad.lines().collect();
    ensure!(lines.remove(0) == "k,c,name,n,v,error()", "{bad}");
    lines.sort_unstable();
    for (line, (row, reason)) in lines.iter().zip([
        ("1,one,a,1,x,", "c: 'one' is not an int"),
        ("2,1,a,1,x,", "row has 2 siblings"),
        ("3,,a,1,x,", "c belongs to the primary key and must not be null"),
        ("4,1,", "2 fields instead of 5"),
    ]) {
        ensure!(line.starts_with(row) && line.contains(reason), "{row} {reason}: {line}");
    }
    ensure!(lines.len() == 4, "{bad}");
    ensure!(place.content("t")?.values().sum::<usize>() == 5); // One row has two lines.
    // The corrected error file can be imported directly.
    let mended = bad.lines().filter(|line| !line.starts_with('4') && !line.starts_with('2'));
    let mended: Vec<_> =
        mended.map(|line| line.replace("1,one", "1,2").replace("3,,", "3,1,")).collect();
    place.write("mended.csv", &mended.join("\n"))?;
    place.run("COPY app.t FROM 'mended.csv' WITH HEADER = true")?;
    ensure!(place.content("t")?.len() == 7);
    place.finish()
}

#[test]
fn an_import_from_a_read_only_directory_works_and_promises_no_resumption() -> Result<()> {
    let place = Place::single("copy-read-only", &[&create("t", "lww")])?;
    for (file, text) in [("a", "1,1,a,1,v"), ("b", "2,1,a,1,v"), ("b.copystate", ""), ("c", "x")] {
        place.write(file, text)?;
    }
    fs::set_permissions(place.path(""), Permissions::from_mode(0o555))?;
    // Permissions bind root only without this capability.
    let is_root = place.path("").metadata()?.uid() == 0;
    for (source, status, message) in [
        ("'a'", 0, "a is in a read-only directory: its import cannot be resumed"),
        ("'b' WITH RESUME = true", 1, "use WITH RESUME = false to start over"),
        ("'a, b' WITH RESUME = false", 0, "cannot remove b.copystate"),
        ("'c'", 1, "line 1: 1 field"),
    ] {
        let shell = place.shell(&format!("COPY app.t {COLUMNS} FROM {source}"))?;
        let mut command = Command::new("setpriv");
        command.args(is_root.then_some("--bounding-set=-dac_override")).arg(shell.get_program());
        let outcome = wait::run(command.args(shell.get_args()).current_dir(place.path("")), LIMIT)?;
        let said = outcome.stderr;
        ensure!(outcome.status.code() == Some(status) && said.contains(message), "{said}");
        ensure!(!said.contains("RESUME = true"), "{said}");
    }
    fs::set_permissions(place.path(""), Permissions::from_mode(0o755))?;
    assert_eq!(place.rows("SELECT k FROM app.t")?, ["1", "2"]);
    place.finish()
}

#[test]
fn an_import_at_one_needs_one_replica_and_says_so_once() -> Result<()> {
    let place = Place::single("copy-at-one", &[])?;
    let three = "{'class': 'SimpleStrategy', 'replication_factor': 3}";
    place.run(&format!("DROP KEYSPACE app; CREATE KEYSPACE app WITH replication = {three}"))?;
    place.run(&create("t", "siblings"))?;
    place.write("a", "1,1,a,1,v\n")?;
    place.write("b", "1,1,a,1,v\n2,1,a,1,v\n")?;
    let said = place.run(&format!("CONSISTENCY ONE; COPY app.t {COLUMNS} FROM 'a, b'"))?;
    ensure!(said.matches("looks for existing rows at ONE").count() == 1, "{said}");
    assert_eq!(place.rows("SELECT k FROM app.t USING CONSISTENCY ONE")?, ["1", "2"]);
    place.finish()
}

#[test]
fn a_copy_aborts_after_too_many_errors_and_reports_them() -> Result<()> {
    let place = Place::new("copy-gives-up", &[&create("t", "lww")])?;
    place.write("in.csv", "x\n1,1,a,1,v\ny\nz\n2,1,a,1,v\n")?;
    let copy = format!("COPY app.t {COLUMNS} FROM 'in.csv'");
    let said = place.fail(&format!("{copy} WITH MAXPARSEERRORS = 1"))?;
    ensure!(said.contains("stopped after 2 rows that are malformed"), "{said}");
    let said = place.fail(&format!("{copy} WITH RESUME = true"))?;
    ensure!(said.contains("3 rows failed: see import_app_t.err"), "{said}");
    ensure!(place.read("import_app_t.err")?.lines().count() == 4);
    // Rows that fail again go to a new file instead of overwriting the input.
    let said = place.fail("COPY app.t FROM 'import_app_t.err' WITH HEADER = true")?;
    ensure!(said.contains("3 rows failed: see import_app_t.err.again"), "{said}");
    ensure!(place.read("import_app_t.err")?.lines().count() == 4);
    ensure!(place.content("t")?.len() == 2);
    for (statement, error) in [
        (
            "COPY app.t TO 'f' WITH COLOUR = 'red'",
            "COPY TO has no option COLOUR; valid options are FORMAT",
        ),
        ("COPY app.t TO 'f' WITH SIBLINGS = true", "last-write-wins table"),
        ("COPY app.u TO 'f'", "there is no table app.u"),
        ("COPY app.t (w) TO 'f'", "app.t has no column w"),
        ("COPY app.t (c, v) FROM 'in.csv'", "the file must have column k"),
        ("COPY t TO 'f'", "no keyspace"),
        ("COPY app.t FROM 'nowhere'", "nowhere: No such file"),
    ] {
        let said = place.fail(statement)?;
        ensure!(said.contains(error), "{statement}: {said}");
    }
    ensure!(counted(&place.outcome("COPY app.t (k) TO STDOUT")?.stdout).len() == 2);
    place.finish()
}
