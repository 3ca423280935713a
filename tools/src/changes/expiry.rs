//! Warns about the TTLs of a snapshot. Its rows do not show them, and expiry produces no line.

use std::num::NonZeroU32;

use driver::{Request, Session};
use shell::common::retry::Retries;
use shell::common::screen::warn;
use shell::common::table::{Table, quoted};
use types::Consistency;

use super::TableName;

/// The search ends after about this many rows, so that a large table is not read twice.
const ROWS_MAX: usize = 100_000;

/// Warns unless no value of the table has a TTL. Later writes show their TTLs in their events.
pub(super) async fn warn_of_ttls(session: &Session, table: &TableName) {
    let rows = match has_ttls(session, table).await {
        Some(false) => return,
        Some(true) => "rows of the snapshot have TTLs",
        None => "rows of the snapshot may have TTLs",
    };
    warn(&format!("{rows}, and expiry produces no line: the sink keeps expired values"));
}

/// Returns `None` if the table is large, has only key columns, or cannot be read now.
async fn has_ttls(session: &Session, table: &TableName) -> Option<bool> {
    let name = (table.keyspace.clone(), table.name.clone());
    let table = Table::describe(session, name, Retries::new(NonZeroU32::MIN)).await.ok()?;
    let values = table.columns.iter().filter(|it| !it.role.is_key() && !table.is_counter(it));
    // The JSON of a collection's TTLs is a list, in which permanent elements are null.
    let ttls: Vec<_> = values.map(|it| format!("to_json(ttl({}))", quoted(&it.name))).collect();
    if ttls.is_empty() {
        return (!table.counters.is_empty()).then_some(false);
    }
    let select = format!("SELECT {} FROM {}", ttls.join(", "), table.path());
    let mut pages = session.pages(Request::from(select.as_str()).at(Consistency::Quorum));
    let mut count = 0;
    while count < ROWS_MAX {
        let Some(page) = pages.next().await.ok()? else { return Some(false) };
        let cells = page.rows.iter().flat_map(|row| (0..ttls.len()).filter_map(|at| row.raw(at)));
        if cells.flatten().any(u8::is_ascii_digit) {
            return Some(true);
        }
        count += page.rows.len();
    }
    None
}
