//! Parses `\node`, which lists and controls the nodes of a playground.

use super::{CommandError, form};

/// A `\node` command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NodeCommand {
    /// List the nodes.
    List,
    /// Start a further node, which joins the cluster.
    Add,
    /// Act on the node with this number, counted from 1.
    Act(NodeAction, usize),
    /// Cut the nodes with these numbers off from all others.
    Cut(Vec<usize>),
    /// End all cuts.
    Heal,
    /// List the Merkle roots that differ between nodes.
    Roots,
}

/// What `\node` does to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeAction {
    /// Shut it down with SIGTERM.
    Stop,
    /// End it with SIGKILL.
    Kill,
    /// Freeze it with SIGSTOP.
    Pause,
    /// Continue it with SIGCONT.
    Resume,
    /// Start it again.
    Start,
    /// Kill it, erase its rows and start it again.
    Wipe,
}

/// The syntax of `\node`.
const NODE: &str = "\\node [add|heal|roots], \\node cut NUMBER... or \\node stop|kill|pause|resume|start|wipe NUMBER";

/// Parses the upper-case words after `\node`.
pub(super) fn parse(words: &[&str]) -> Result<NodeCommand, CommandError> {
    let (action, number) = match words {
        [] | ["LIST"] => return Ok(NodeCommand::List),
        ["ADD"] => return Ok(NodeCommand::Add),
        ["ROOTS"] => return Ok(NodeCommand::Roots),
        ["HEAL"] => return Ok(NodeCommand::Heal),
        ["CUT", words @ ..] => {
            let numbers = words.iter().flat_map(|word| word.split(',')).filter(|it| !it.is_empty());
            return match numbers.map(str::parse).collect::<Result<Vec<_>, _>>() {
                Ok(numbers) if !numbers.is_empty() => Ok(NodeCommand::Cut(numbers)),
                _ => form(NODE),
            };
        }
        [action, number] if let Ok(number) = number.parse() => (*action, number),
        _ => return form(NODE),
    };
    let action = match action {
        "STOP" => NodeAction::Stop,
        "KILL" => NodeAction::Kill,
        "PAUSE" => NodeAction::Pause,
        "RESUME" => NodeAction::Resume,
        "START" => NodeAction::Start,
        "WIPE" => NodeAction::Wipe,
        _ => return form(NODE),
    };
    Ok(NodeCommand::Act(action, number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;

    #[test]
    fn a_cut_needs_at_least_one_number() {
        for line in ["\\node cut 4 5", "\\node CUT 4, 5;", "\\node cut 4,5"] {
            assert_eq!(Command::parse(line), Some(Ok(Command::Node(NodeCommand::Cut(vec![4, 5])))));
        }
        for wrong in ["\\node cut", "\\node cut ,", "\\node cut 4 five", "\\node heal 4"] {
            assert_eq!(Command::parse(wrong), Some(Err(CommandError::Form { form: NODE })));
        }
    }

    #[test]
    fn an_action_needs_exactly_one_number() {
        let killed = Command::Node(NodeCommand::Act(NodeAction::Kill, 2));
        assert_eq!(Command::parse("\\node Kill 2;"), Some(Ok(killed)));
        assert_eq!(Command::parse("\\node"), Some(Ok(Command::Node(NodeCommand::List))));
        for wrong in ["kill", "kill two", "kill -1", "kill 1 2", "add 4", "reboot 1"] {
            let parsed = Command::parse(&format!("\\node {wrong}"));
            assert_eq!(parsed, Some(Err(CommandError::Form { form: NODE })), "{wrong}");
        }
    }
}
