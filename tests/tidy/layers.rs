//! Checks the layering of the top-level modules of the shell and of the server:
//!
//! ```text
//! node                              wires everything together
//! admin                             reads every layer below
//! front   backup   upkeep
//! serial   membership
//! coord
//! register   reports   replica
//! peer   store
//! ```
//!
//! A layer imports only lower ones. Base modules import no layer.

use super::{Source, assert_none, rust_files};

/// Base modules. Any module may import them, and they import only each other.
const BASE: &[&str] = &[
    "auth",
    "clock",
    "cluster",
    "config",
    "counter",
    "durations",
    "faults",
    "heavy",
    "memory",
    "network",
    "outbox",
    "pacer",
    "row_list",
    "trace",
];

/// Each layer and the layers that it may import, all of which are listed below it.
const LAYERS: &[(&str, &[&str])] = &[
    (
        "admin",
        &[
            "front",
            "backup",
            "upkeep",
            "membership",
            "serial",
            "coord",
            "register",
            "reports",
            "peer",
            "replica",
            "store",
        ],
    ),
    // Schema changes go through the register.
    ("front", &["coord", "register", "reports", "serial"]),
    // A backup copies the store directly. A restore sends rows as another replica would.
    ("backup", &["coord", "peer", "replica", "register", "reports", "store"]),
    // Moves and the recovery of a store establish Paxos terms.
    ("upkeep", &["membership", "peer", "replica", "register", "reports", "serial", "store"]),
    ("membership", &["peer", "replica", "register", "reports", "store"]),
    ("serial", &["coord", "peer", "register", "replica"]),
    ("coord", &["peer", "replica", "register"]),
    ("register", &["peer", "store"]),
    ("reports", &["peer"]),
    ("peer", &[]),
    ("replica", &["store"]),
    ("store", &[]),
];

/// These modules may import every layer. `fixture` is compiled only for tests.
const WIRING: &[&str] = &["fixture", "lib", "node"];

/// The shell's modules. Each imports only those after it.
const SHELL: &[&str] = &[
    "lib",
    "playground",
    "repl",
    "execute",
    "input",
    "complete",
    "help",
    "command",
    "catalog",
    "causal",
    "copy",
    "caret",
    "common",
];

/// Returns the top-level module of a file in `server/src` or `shell/src`.
fn layer(source: &Source) -> String {
    let first = source.path.components().nth(2).expect("the file is in src");
    first.as_os_str().to_string_lossy().trim_end_matches(".rs").to_owned()
}

/// Returns the paths that start with `root`, with their offsets. Groups are expanded.
pub(super) fn imports(code: &str, root: &str) -> Vec<(usize, String)> {
    let starts = code.match_indices(root).map(|(at, found)| at + found.len());
    let mut found = Vec::new();
    for at in starts {
        let mut paths = Vec::new();
        read_path(&code[at..], "", &mut paths);
        found.extend(paths.into_iter().map(|path| (at, path)));
    }
    found
}

/// Parses `a::b` or `a::{b, c::d}` at the start of the text, and returns the rest.
fn read_path<'a>(text: &'a str, before: &str, found: &mut Vec<String>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut members) = text.strip_prefix('{') {
        while !members.trim_start().starts_with('}') && !members.trim().is_empty() {
            members = read_path(members, before, found).trim_start();
            members = members.strip_prefix(',').unwrap_or(members);
        }
        return members.trim_start().strip_prefix('}').unwrap_or_default();
    }
    let end = text.find(|it: char| !it.is_alphanumeric() && it != '_').unwrap_or(text.len());
    let (name, rest) = text.split_at(end);
    let path = if before.is_empty() { name.to_owned() } else { format!("{before}::{name}") };
    match rest.strip_prefix("::") {
        Some(below) if !below.starts_with('<') => read_path(below, &path, found),
        _ => {
            found.push(path);
            let is_word = |it: char| it.is_alphanumeric() || it == '_';
            let rest = rest.strip_prefix(" as ").map_or(rest, |it| it.trim_start_matches(is_word));
            // Skip a non-identifier, so that the parser always advances.
            rest.strip_prefix(['*', '#', '(']).unwrap_or(rest)
        }
    }
}

/// Whether `from` may import `path`.
fn may_import(from: &str, path: &str) -> bool {
    let to = path.split("::").next().unwrap_or_default();
    let is_of_the_crate = to.starts_with(char::is_uppercase) || to.is_empty() || to == "version";
    let row = LAYERS.iter().find(|(layer, _)| *layer == from);
    is_of_the_crate
        || from == to
        || WIRING.contains(&from)
        || BASE.contains(&to)
        // The compiler admits this import only in tests.
        || to == "fixture"
        || row.is_some_and(|(_, layers)| layers.contains(&to))
}

fn check_imports(folder: &str, may_import: impl Fn(&str, &str) -> bool) {
    let mut findings = Vec::new();
    for source in rust_files(&[folder]).iter().filter(|source| !source.is_test()) {
        let from = layer(source);
        let code = source.program().map(|(_, line)| line).collect::<Vec<_>>().join("\n");
        for (at, path) in
            imports(&code, "crate::").into_iter().filter(|(_, path)| !may_import(&from, path))
        {
            let line = code[..at].lines().count();
            findings
                .push(format!("{}:{line}: {from} may not import {path}", source.path.display()));
        }
    }
    assert_none(&findings);
}

#[test]
fn imports_inside_the_server_run_one_way() {
    check_imports("server/src", may_import);
}

#[test]
fn imports_inside_the_shell_run_one_way() {
    let place = |path: &str| SHELL.iter().position(|it| path.split("::").next() == Some(it));
    check_imports("shell/src", |from, path| {
        // The playground opens a shell, whose `\node` commands control its nodes.
        let controls_nodes = from == "execute" && path.starts_with("playground::control::");
        controls_nodes
            || path == "Exit"
            || place(from).is_some_and(|from| Some(from) <= place(path))
    });
}

#[test]
fn only_client_facing_modules_use_the_planner() {
    // The proposer of a conditional statement evaluates its plan. `memory` fills rows of a view.
    const PLANNERS: &[&str] = &["admin", "auth", "config", "front", "memory", "node", "serial"];
    let plans = |source: &Source| {
        let names =
            |line: &str| line.trim_start().starts_with("use plan::") || line.contains(" plan::");
        source.program().any(|(_, line)| names(line)) && !PLANNERS.contains(&layer(source).as_str())
    };
    let sources = rust_files(&["server/src"]);
    let strays = sources.iter().filter(|source| !source.is_test() && plans(source));
    assert_none(&strays.map(|source| source.path.display().to_string()).collect::<Vec<_>>());
}

#[test]
fn every_file_of_the_server_is_in_a_known_module() {
    let known = |layer: &str| {
        let is_layer = LAYERS.iter().any(|(name, _)| *name == layer);
        is_layer || BASE.contains(&layer) || WIRING.contains(&layer)
    };
    let sources = rust_files(&["server/src"]);
    let strays = sources.iter().filter(|source| !known(&layer(source)));
    assert_none(&strays.map(|source| source.path.display().to_string()).collect::<Vec<_>>());
}

#[test]
fn a_module_is_listed_above_all_that_it_imports() {
    let place = |layer: &str| LAYERS.iter().position(|(name, _)| *name == layer);
    for (at, (layer, imports)) in LAYERS.iter().enumerate() {
        for import in *imports {
            let import = place(import);
            assert!(import > Some(at), "{layer} may not import upwards: {imports:?}");
        }
    }
}

#[test]
fn grouped_and_single_imports_are_read() {
    let read =
        |code| imports(code, "crate::").into_iter().map(|(_, path)| path).collect::<Vec<_>>();
    assert_eq!(read("use crate::store::Engine;"), ["store::Engine"]);
    let group = "use crate::{\n    clock,\n    store::{Engine, keys::{A, B}},\n};";
    assert_eq!(read(group), ["clock", "store::Engine", "store::keys::A", "store::keys::B"]);
    assert_eq!(read("crate::peer::send(crate::Node)"), ["peer::send", "Node"]);
    assert_eq!(read("use crate::plan::*;"), ["plan::"]);
}

#[test]
fn imports_run_down_and_not_up() {
    assert!(may_import("replica", "store::Engine") && !may_import("store", "replica"));
    assert!(may_import("peer", "config::Config") && !may_import("config", "peer"));
    assert!(may_import("front", "coord::ReadError") && !may_import("front", "store::Engine"));
    assert!(!may_import("coord", "front") && !may_import("admin", "node"));
}
