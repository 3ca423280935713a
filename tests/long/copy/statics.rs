//! Static columns: one version for all rows of a CQL partition, and partitions without rows.

use std::fmt::Write as _;

use anyhow::{Result, ensure};

use super::Place;

#[test]
fn a_static_value_is_written_once_however_many_rows_repeat_it() -> Result<()> {
    let table = "CREATE TABLE app.t (k int, c int, owner text STATIC, PRIMARY KEY (k, c))";
    let place = Place::new("copy-statics", &[table])?;
    let owners = || place.rows("SELECT DISTINCT k, owner FROM app.t");
    // The rows of the partitions alternate, and each has more rows than a row may have siblings.
    let mut file = "3,,cy\n".to_owned();
    for c in 0..150 {
        writeln!(file, "1,{c},ann\n2,{c},bo")?;
    }
    place.write("in.csv", &file)?;
    for _ in 0..2 {
        place.run("COPY app.t FROM 'in.csv'")?;
        ensure!(place.rows("SELECT count(c), max(sibling_count()) FROM app.t")? == ["300 | 1"]);
        ensure!(owners()? == ["1 | ann", "2 | bo", "3 | cy"], "{:?}", owners()?);
    }

    // An edited export replaces the static versions that its contexts cover.
    place.run("COPY app.t TO 'dump.csv' WITH SIBLINGS = true")?;
    place.write("dump.csv", &place.read("dump.csv")?.replace("ann", "al").replace("cy", "di"))?;
    place.run("COPY app.t FROM 'dump.csv' WITH SIBLINGS = true")?;
    ensure!(owners()? == ["1 | al", "2 | bo", "3 | di"], "{:?}", owners()?);

    // A file of static values needs no clustering column.
    place.run("COPY app.t (k, owner) TO 'owners.csv'; TRUNCATE app.t")?;
    place.run("COPY app.t (k, owner) FROM 'owners.csv'")?;
    ensure!(owners()? == ["1 | al", "2 | bo", "3 | di"], "{:?}", owners()?);
    place.finish()
}
