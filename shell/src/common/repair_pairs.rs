//! The layout of `system_views.repair_pairs` for people, as in `SHOW REPAIR`.

use std::fmt::Write as _;
use std::net::SocketAddr;

use serde::Deserialize;

use crate::common::node_names::NodeNames;
use crate::common::print::{Table, harmless_lines, wrapped};

/// The width that the layout fits into, unless the nodes have long addresses or names.
const WIDTH: usize = 100;
/// The least width of the column of differing ring partitions.
const DIFFERING_WIDTH_MIN: usize = 16;
const DIFFERING: &str = "differing ring partitions";

/// One row of the view.
#[derive(Debug, Clone, Deserialize)]
pub struct Pair {
    keyspace_name: String,
    table_name: String,
    node: SocketAddr,
    peer: SocketAddr,
    roots: String,
    partitions: u32,
    differing: Vec<u32>,
    compared_seconds: Option<u64>,
    rows_repaired: u64,
    failure: Option<String>,
}

/// Formats a section for each table, and a summary. With several tables, each pair of replicas gets
/// one line, which may not have room for all its differing ring partitions.
pub fn layout(pairs: &[Pair], names: &NodeNames) -> String {
    let is_same_table = |one: &Pair, other: &Pair| one.table() == other.table();
    let tables: Vec<&[Pair]> = pairs.chunk_by(is_same_table).collect();
    let mut text = String::new();
    for pairs in &tables {
        text.push_str(&section(pairs, names, tables.len() == 1));
        text.push('\n');
    }
    text + &summary(pairs)
}

/// Returns a line that counts the pairs by the outcome of their comparison.
pub fn summary(pairs: &[Pair]) -> String {
    if pairs.is_empty() {
        return "nothing to compare: no rows have more than one replica\n".to_owned();
    }
    let count = |roots: &str| pairs.iter().filter(|pair| pair.roots == roots).count();
    let [agree, differ, unknown] = ["agree", "differ", "unknown"].map(count);
    let mut text = format!("Merkle roots agree in {agree} of {} replica pairs", pairs.len());
    // Writing to a `String` cannot fail.
    if differ > 0 {
        let _ = write!(text, ", differ in {differ}");
    }
    if unknown > 0 {
        let _ = write!(text, ", are unknown in {unknown}");
    }
    text + "\n"
}

/// Formats the pairs of one table, of which there is at least one.
fn section(pairs: &[Pair], names: &NodeNames, lists_all: bool) -> String {
    let port = pairs[0].node.port();
    let has_one_port = pairs.iter().all(|it| it.node.port() == port && it.peer.port() == port);
    let address = |it: SocketAddr| if has_one_port { it.ip().to_string() } else { it.to_string() };
    let name = |it: SocketAddr| names.label(&address(it));
    let head = ["replica", "replica", "roots", "last compared", "rows repaired"].map(str::to_owned);
    let cells = |pair: &Pair| {
        let (age, repaired) = (age(pair.compared_seconds), pair.rows_repaired.to_string());
        [name(pair.node), name(pair.peer), pair.roots.clone(), age, repaired]
    };
    let rows: Vec<_> = pairs.iter().map(cells).collect();
    // A column has a space on either side and a bar behind it.
    let width_of = |at: usize| rows.iter().chain([&head]).map(|row| row[at].len() + 3).max();
    let used: usize = (0..head.len()).filter_map(width_of).sum();
    let width = WIDTH.saturating_sub(used + 2).max(DIFFERING_WIDTH_MIN);
    let differing = if width < DIFFERING.len() { "differing" } else { DIFFERING };
    let mut table = Table::new(head.iter().map(String::as_str).chain([differing]));
    for (pair, mut row) in pairs.iter().zip(rows) {
        for line in pair.differing_lines(width, lists_all) {
            table.line(std::mem::take(&mut row).into_iter().chain([line]));
        }
    }
    table.align_right(4);
    let mut text = format!("{}\n{}", pairs[0].table(), table.text());
    for pair in pairs {
        if let Some(failure) = &pair.failure {
            let (node, peer) = (name(pair.node), name(pair.peer));
            let line = format!("the last repair of {node} and {peer} failed: {failure}");
            let _ = writeln!(text, "{}", wrapped(&line, WIDTH, 0, 2));
        }
    }
    harmless_lines(&text).into_owned()
}

impl Pair {
    fn table(&self) -> String {
        format!("{}.{}", self.keyspace_name, self.table_name)
    }

    /// Lists the differing ring partitions in lines of at most `width` characters.
    fn differing_lines(&self, width: usize, lists_all: bool) -> Vec<String> {
        const MORE: &str = " ...";
        if self.differing.is_empty() {
            return vec![String::new()];
        }
        let runs = self.differing.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run[0].to_string(),
        });
        let runs = runs.collect::<Vec<_>>().join(" ");
        let text = format!("{} of {}: {runs}", self.differing.len(), self.partitions);
        let is_cut = !lists_all && text.len() > width;
        let text = wrapped(&text, if is_cut { width - MORE.len() } else { width }, 0, 0);
        if is_cut {
            text.lines().take(1).map(|line| format!("{line}{MORE}")).collect()
        } else {
            text.lines().map(str::to_owned).collect()
        }
    }
}

fn age(seconds: Option<u64>) -> String {
    match seconds {
        None => "never".to_owned(),
        Some(seconds @ ..120) => format!("{seconds} s ago"),
        Some(seconds @ 120..7_200) => format!("{} min ago", seconds / 60),
        Some(seconds) => format!("{} h ago", seconds / 3_600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(table: &str, differing: Vec<u32>) -> Pair {
        Pair {
            keyspace_name: "k".to_owned(),
            table_name: table.to_owned(),
            node: "192.168.100.101:7000".parse().unwrap(),
            peer: "192.168.100.102:7000".parse().unwrap(),
            roots: if differing.is_empty() { "agree" } else { "differ" }.to_owned(),
            partitions: 256,
            differing,
            compared_seconds: Some(130),
            rows_repaired: 7,
            failure: None,
        }
    }

    #[test]
    fn adjacent_ring_partitions_are_shown_as_a_range() {
        let pairs = [pair("t", vec![3, 4, 5, 9]), pair("t", Vec::new())];
        let text = layout(&pairs, &NodeNames::default());
        let differing = "| differ | 2 min ago     |             7 | 4 of 256: 3-5 9\n";
        assert!(text.starts_with("k.t\n") && text.contains(differing), "{text}");
        assert!(text.ends_with("agree in 1 of 2 replica pairs, differ in 1\n"), "{text}");
    }

    #[test]
    fn long_lists_wrap_for_one_table_and_are_cut_for_several() {
        let failure = Some("the peer refused ".repeat(9));
        let scattered =
            |table| Pair { failure: failure.clone(), ..pair(table, (0..256).step_by(2).collect()) };
        let one = layout(&[scattered("a")], &NodeNames::default());
        let several = layout(&[scattered("a"), scattered("b")], &NodeNames::default());
        assert!(one.contains(" 254\n") && !one.contains("..."), "{one}");
        assert_eq!(several.matches(" ...\n").count(), 2, "{several}");
        assert!(one.lines().chain(several.lines()).all(|line| line.len() <= WIDTH), "{one}");
    }
}
