//! A row that was never written has a context too.

use anyhow::Result;
use harness::Cluster;

use super::TABLE;

#[test]
fn the_context_of_a_row_that_was_never_written_is_one_row() -> Result<()> {
    let cluster = Cluster::builder("never-written").start_app(TABLE)?;
    let select = "SELECT context(), sibling_count(), k, v FROM app.t WHERE k = 99";
    let rows = cluster.nodes()[0].client()?.rows(select)?;
    assert_eq!((rows.count(), rows.integer_at(0, 1)?, rows.int(0, "k")?), (1, 0, 99));
    assert_eq!(rows.cell(0, "v")?, None);
    cluster.finish()
}
