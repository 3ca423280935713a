//! Parses `\node`, which lists and controls the nodes of a playground.

use super::{CommandError, form};

/// A `\node` command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeCommand {
    /// List the nodes.
    List,
    /// Start a further node, which joins the cluster.
    Add,
    /// Act on the node with this number, counted from 1.
    Act(NodeAction, usize),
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
const NODE: &str = "\\node, \\node add or \\node stop|kill|pause|resume|start|wipe NUMBER";

/// Parses the upper-case words after `\node`.
pub(super) fn parse(words: &[&str]) -> Result<NodeCommand, CommandError> {
    let (action, number) = match words {
        [] | ["LIST"] => return Ok(NodeCommand::List),
        ["ADD"] => return Ok(NodeCommand::Add),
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
