//! `starling ring`: which node owns which partition.

use api::{Ring, RingPartition};
use shell::Exit;
use shell::common::print::Table;

use super::http::Answer;
use super::names::Names;
use super::{NodeArgs, ended};

/// `starling ring`.
#[derive(Debug, Clone, clap::Args)]
pub struct RingArgs {
    #[command(flatten)]
    node: NodeArgs,
}

/// Runs `starling ring`.
pub fn ring(args: &RingArgs) -> Exit {
    let admin = args.node.admin();
    let answer = Answer::get(&admin, "/api/ring");
    let text = |ring: Ring| layout(&ring, &Names::ask(&admin));
    ended(answer.and_then(|answer| answer.text(&admin, text)))
}

fn layout(ring: &Ring, names: &Names) -> String {
    let mut table = Table::new(["partition", "last token", "owner", "host id"]);
    for RingPartition { number, end, owner } in &ring.partitions {
        table.line([&number.to_string(), &end.to_string(), names.of(owner), owner]);
    }
    table.align_right(0);
    table.align_right(1);
    table.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_listed_with_all_digits_of_their_tokens() {
        let answer = r#"{"partitions": [
            {"number": 0, "end": -9223372036854775807, "owner": "h1"},
            {"number": 10, "end": 7, "owner": "h2", "replicas": ["h2"]}]}"#;
        let ring: Ring = serde_json::from_str(answer).unwrap();
        let expected = concat!(
            " partition |           last token | owner     | host id\n",
            "-----------+----------------------+-----------+---------\n",
            "         0 | -9223372036854775807 | 1.2.3.4:5 | h1\n",
            "        10 |                    7 | h2        | h2\n",
        );
        assert_eq!(layout(&ring, &Names::from([("h1", "1.2.3.4:5")])), expected);
    }
}
