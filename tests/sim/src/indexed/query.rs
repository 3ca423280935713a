//! The queries of the workload, and the rows that they return.

use anyhow::{Context as _, Result};
use harness::Rows;
use ring::Token;
use server::clock::Random;

use crate::tables::{KEYSPACE, Table};

/// The values of `a` and `b` are below this number, so they often return to a row.
pub(super) const VALUES: i32 = 3;

/// The LIMIT of a vector search.
pub(super) const NEAREST: usize = 3;

/// One version of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) k: i32,
    pub(super) c: i32,
    pub(super) id: i32,
    pub(super) a: i32,
    pub(super) b: i32,
}

/// What a SELECT asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Query {
    All,
    AIs(i32),
    AIsNot(i32),
    AFrom(i32),
    BIs(i32),
    Both(i32, i32),
    InPartition {
        k: i32,
        b: i32,
    },
    /// The versions whose ids are closest to `id`, and that have this `a` if it is set.
    Nearest {
        id: i32,
        a: Option<i32>,
    },
    /// The view `by_a`: one CQL partition, or all.
    ByA(Option<i32>),
    /// The rows of the view `ranked` from `b` up.
    Ranked {
        c: i32,
        b: i32,
        is_reverse: bool,
    },
    /// The view `swapped`. `k` fixes the partition key of its table.
    Swapped {
        c: i32,
        k: Option<i32>,
    },
}

impl Query {
    /// Picks a query that uses an index. `like` supplies its values.
    pub(super) fn pick(random: &Random, Version { k, id, a, b, .. }: Version) -> Self {
        [
            Self::AIs(a),
            Self::AIsNot(a),
            Self::AFrom(a),
            Self::BIs(b),
            Self::Both(a, b),
            Self::InPartition { k, b },
            Self::Nearest { id, a: None },
            Self::Nearest { id, a: Some(a) },
        ][random.below(8)]
    }

    /// Like [`Self::pick`], for a query of a view.
    pub(super) fn pick_of_view(random: &Random, Version { k, id, a, b, .. }: Version) -> Self {
        let c = id % 2;
        [
            Self::ByA(Some(a)),
            Self::ByA(None),
            Self::Ranked { c, b, is_reverse: false },
            Self::Ranked { c, b, is_reverse: true },
            Self::Swapped { c, k: (a == 0).then_some(k) },
        ][random.below(5)]
    }

    /// Returns the sort key of a version in the result of a view, or `None` for other queries.
    pub(super) fn place(self, row: Version) -> Option<(i64, i32, i32)> {
        match self {
            Self::ByA(_) => Some((Token::of_key(&row.a.to_be_bytes()).value(), row.k, row.c)),
            Self::Ranked { is_reverse: false, .. } => Some((0, -row.b, row.k)),
            Self::Ranked { is_reverse: true, .. } => Some((0, row.b, -row.k)),
            Self::Swapped { .. } => Some((0, 0, row.k)),
            _ => None,
        }
    }

    /// Returns the statement. With ALLOW FILTERING, it also works while its index is dropped.
    pub(super) fn text(self, table: Table) -> String {
        let rest = match self {
            Self::All | Self::ByA(None) => String::new(),
            Self::Ranked { c, b, is_reverse } => {
                let order = if is_reverse { "ASC" } else { "DESC" };
                format!("WHERE c = {c} AND b >= {b} ORDER BY b {order}")
            }
            Self::Swapped { c, k: None } => format!("WHERE c = {c}"),
            Self::Swapped { c, k: Some(k) } => format!("WHERE c = {c} AND k = {k}"),
            Self::AIs(a) | Self::ByA(Some(a)) => format!("WHERE a = {a}"),
            Self::AIsNot(a) => format!("WHERE a IN ({}, {})", (a + 1) % VALUES, (a + 2) % VALUES),
            Self::AFrom(a) => format!("WHERE a >= {a}"),
            Self::BIs(b) => format!("WHERE b = {b}"),
            Self::Both(a, b) => format!("WHERE a = {a} AND b = {b}"),
            Self::InPartition { k, b } => format!("WHERE k = {k} AND b = {b}"),
            Self::Nearest { id, a } => {
                let filter = a.map_or_else(String::new, |a| format!("WHERE a = {a} "));
                format!("{filter}ORDER BY e ANN OF [{id}.25, 0] LIMIT {NEAREST}")
            }
        };
        let name = match self {
            Self::ByA(_) => "by_a",
            Self::Ranked { .. } => "ranked",
            Self::Swapped { .. } => "swapped",
            _ => table.name(),
        };
        format!("SELECT k, c, id, a, b FROM {KEYSPACE}.{name} {rest} ALLOW FILTERING")
    }

    /// Whether a version passes the WHERE clause.
    pub(super) fn passes(self, row: Version) -> bool {
        match self {
            Self::All | Self::Nearest { a: None, .. } | Self::ByA(None) => true,
            Self::AIs(a) | Self::Nearest { a: Some(a), .. } | Self::ByA(Some(a)) => row.a == a,
            Self::Ranked { c, b, .. } => row.c == c && row.b >= b,
            Self::Swapped { c, k } => row.c == c && k.is_none_or(|k| row.k == k),
            Self::AIsNot(a) => row.a != a,
            Self::AFrom(a) => row.a >= a,
            Self::BIs(b) => row.b == b,
            Self::Both(a, b) => (row.a, row.b) == (a, b),
            Self::InPartition { k, b } => (row.k, row.b) == (k, b),
        }
    }

    /// Returns four times the distance of a version's vector from that of a vector search.
    pub(super) fn distance(self, row: Version) -> Option<u32> {
        let Self::Nearest { id, .. } = self else { return None };
        Some((4 * id + 1).abs_diff(4 * row.id))
    }
}

/// Decodes a page.
pub(super) fn versions(rows: &Rows) -> Result<Vec<Version>> {
    let version = |row| {
        let int = |column| {
            let bytes = rows.cell(row, column)?.with_context(|| format!("{column} is null"))?;
            anyhow::Ok(i32::from_be_bytes(bytes.try_into()?))
        };
        Ok(Version { k: int("k")?, c: int("c")?, id: int("id")?, a: int("a")?, b: int("b")? })
    };
    (0..rows.count()).map(version).collect()
}
