//! Maps the host ids in a node's responses to addresses.

use std::collections::BTreeMap;

use api::Status;

use super::AdminArgs;
use super::http::Answer;

/// The address of each cluster member, by host id.
#[derive(Debug, Default)]
pub(super) struct Names(BTreeMap<String, String>);

impl Names {
    /// Fetches the addresses from the node. If that fails, host ids are shown unchanged.
    pub(super) fn ask(args: &AdminArgs) -> Self {
        let answer = Answer::get(args, "/api/status").and_then(Answer::read_as::<Status>);
        let members = answer.map_or_else(|_| Vec::new(), |(answer, _)| answer.members);
        Self(members.into_iter().map(|member| (member.host_id, member.address)).collect())
    }

    /// Returns the address of a host, or its id if the address is unknown.
    pub(super) fn of<'a>(&'a self, host: &'a str) -> &'a str {
        self.0.get(host).map_or(host, String::as_str)
    }

    /// Replaces the host ids in a text with addresses.
    pub(super) fn in_text(&self, text: &str) -> String {
        let replace =
            |text: String, (host, address): (&String, &String)| text.replace(host, address);
        self.0.iter().fold(text.to_owned(), replace)
    }
}

#[cfg(test)]
impl<const N: usize> From<[(&str, &str); N]> for Names {
    fn from(names: [(&str, &str); N]) -> Self {
        Self(names.map(|(host, address)| (host.to_owned(), address.to_owned())).into())
    }
}
