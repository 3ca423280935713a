//! Prints the command that undoes a TRUNCATE or DROP, if the coordinator keeps the rows.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use chrono::DateTime;
use driver::{Request, Row};
use sql::{DropTable, Statement};
use types::Value;

use super::Shell;

const SELECT: &str =
    "SELECT keyspace_name, table_name, number, expires_at FROM system_views.dropped_tables";

/// The table that a statement empties or drops, or the keyspace.
#[derive(Debug)]
pub(super) struct DropTarget {
    keyspace: String,
    table: Option<String>,
}

/// A statement whose rows a node keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeptStatement {
    number: i64,
    expires_ms: i64,
}

impl Shell {
    /// Returns the target of a TRUNCATE, DROP TABLE or DROP KEYSPACE.
    pub(super) fn drop_target(&self, statement: &Statement) -> Option<DropTarget> {
        let (keyspace, table) = match statement {
            Statement::DropKeyspace(drop) => (Some(&drop.keyspace), None),
            Statement::DropTable(DropTable { table, .. }) | Statement::Truncate(table) => {
                (table.keyspace.as_ref(), Some(table.name.text.clone()))
            }
            _ => return None,
        };
        let keyspace = keyspace.map(|name| name.text.clone());
        Some(DropTarget { keyspace: keyspace.or_else(|| self.session.keyspace())?, table })
    }

    /// Returns the kept statements of a target, or `None` if the view cannot be read.
    pub(super) async fn kept(&self, target: &DropTarget) -> Option<BTreeSet<KeptStatement>> {
        let mut pages = self.session.pages(Request::from(SELECT).idempotent());
        let mut kept = BTreeSet::new();
        while let Some(answer) = pages.next().await.ok()? {
            kept.extend(answer.rows.iter().filter_map(|row| target.read(row)));
        }
        Some(kept)
    }

    /// Returns how to undo the last statement. `before` was read before it, because an earlier
    /// statement may be kept although this one is not.
    pub(super) async fn undo_advice(
        &self,
        target: &DropTarget,
        before: &BTreeSet<KeptStatement>,
    ) -> Option<String> {
        let after = self.kept(target).await?;
        target.advice(before, &after, self.home?.address.ip())
    }
}

impl DropTarget {
    pub(super) fn contains(&self, keyspace: &str, table: &str) -> bool {
        self.keyspace == keyspace && self.table.as_ref().is_none_or(|name| name == table)
    }

    fn read(&self, row: &Row) -> Option<KeptStatement> {
        let cell = |place| row.value(place).ok().flatten();
        let (
            Value::Text(keyspace),
            Value::Text(table),
            Value::Bigint(number),
            Value::Timestamp(expires_ms),
        ) = (cell(0)?, cell(1)?, cell(2)?, cell(3)?)
        else {
            return None;
        };
        self.contains(&keyspace, &table).then_some(KeptStatement { number, expires_ms })
    }

    fn advice(
        &self,
        before: &BTreeSet<KeptStatement>,
        after: &BTreeSet<KeptStatement>,
        node: IpAddr,
    ) -> Option<String> {
        let newest = after.last()?;
        if before.last().is_some_and(|earlier| earlier.number >= newest.number) {
            return None;
        }
        let is_only = before.is_empty() && after.iter().all(|kept| kept.number == newest.number);
        let number = if is_only { String::new() } else { format!("={}", newest.number) };
        // The names of existing tables have only letters, digits and underscores.
        let names = match &self.table {
            Some(table) => format!("--table {}.{table}", self.keyspace),
            None => format!("--keyspace {}", self.keyspace),
        };
        let is_default = node == Ipv4Addr::LOCALHOST;
        let host = if is_default { String::new() } else { format!(" --host {node}") };
        let expiry = DateTime::from_timestamp_millis(newest.expires_ms)?;
        Some(format!(
            "to undo this before {}, run `starling restore --dropped{number} {names}{host}`",
            expiry.format("%Y-%m-%d %H:%M%z")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice(before: &[i64], after: &[i64]) -> Option<String> {
        let kept = |numbers: &[i64]| -> BTreeSet<_> {
            numbers.iter().map(|number| KeptStatement { number: *number, expires_ms: 0 }).collect()
        };
        let target = DropTarget { keyspace: "shop".to_owned(), table: Some("carts".to_owned()) };
        target.advice(&kept(before), &kept(after), Ipv4Addr::LOCALHOST.into())
    }

    #[test]
    fn the_command_never_undoes_an_earlier_statement() {
        let command = "`starling restore --dropped --table shop.carts`";
        assert!(advice(&[], &[7]).unwrap().ends_with(command));
        assert!(advice(&[5], &[5, 7]).unwrap().contains("--dropped=7 "));
        assert!(advice(&[5], &[7]).unwrap().contains("--dropped=7 "), "other nodes may keep 5");
        assert_eq!(advice(&[5], &[5]), None);
        assert_eq!(advice(&[], &[]), None);
    }
}
