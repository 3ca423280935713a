//! Completes the commands that a node advises, so that they work as printed.
//!
//! A node does not know under which address an operator reaches it. Without `--host`, a command
//! contacts the loopback address, on which most nodes do not listen.

use shell::common::host::ADMIN_PORT;

use super::DEFAULT_HOST;

/// The commands that contact a node and that messages advise.
const WITH_HOST: &[&str] = &[
    "backup",
    "erase",
    "leave",
    "remove",
    "repair",
    "secret remove",
    "secret use",
    "secure",
    "seed",
    "status",
    "stay",
    "view",
];

/// Adds `--host` to the commands in a message from `node`, which is a host and its admin port.
pub(super) fn with_host(message: &str, node: &str) -> String {
    let host = node.strip_suffix(&format!(":{ADMIN_PORT}")).unwrap_or(node);
    let lacks_host = |span: &str| {
        let command = span.strip_prefix("starling ").unwrap_or_default();
        WITH_HOST.iter().any(|it| command.starts_with(it)) && !command.contains("--host")
    };
    let spans = message.split('`').enumerate().map(|(at, span)| {
        let is_quoted = at % 2 == 1;
        if is_quoted && host != DEFAULT_HOST && lacks_host(span) {
            return format!("{span} --host {host}");
        }
        span.to_owned()
    });
    spans.collect::<Vec<_>>().join("`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_would_miss_the_node_get_its_address() {
        let message = "`starling secret ca`, `starling stay --host a`, `starling seed set a`";
        assert_eq!(with_host(message, "127.0.0.1:7080"), message);
        let expected = message.replace("set a", "set a --host 127.0.0.1:81");
        assert_eq!(with_host(message, "127.0.0.1:81"), expected);
    }
}
