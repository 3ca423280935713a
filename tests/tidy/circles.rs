//! Checks that the planner's top-level modules have no import cycles.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::imports;
use super::{Source, assert_none, rust_files};

/// Returns the top-level module of a file.
fn part(source: &Source) -> String {
    let name = source.path.components().nth(3).expect("the file is in src");
    name.as_os_str().to_string_lossy().trim_end_matches(".rs").to_owned()
}

/// Returns the other top-level modules that a file imports.
fn wanted(source: &Source) -> impl Iterator<Item = String> {
    let code = source.program().map(|(_, line)| line).collect::<Vec<_>>().join("\n");
    let mut found = imports(&code, "crate::");
    // Directly below `src` the parent is the crate.
    if source.path.components().count() == 4 {
        found.extend(imports(&code, "super::"));
    }
    let own = part(source);
    let firsts =
        found.into_iter().map(|(_, path)| path.split("::").next().unwrap_or("").to_owned());
    firsts.filter(move |first| *first != own)
}

/// Returns the modules that are in or depend on an import cycle, with their imports among them.
fn circles(mut imports: BTreeMap<String, BTreeSet<String>>) -> BTreeMap<String, BTreeSet<String>> {
    loop {
        let left: BTreeSet<_> = imports.keys().cloned().collect();
        for wanted in imports.values_mut() {
            wanted.retain(|part| left.contains(part));
        }
        imports.retain(|_, wanted| !wanted.is_empty());
        if imports.len() == left.len() {
            return imports;
        }
    }
}

#[test]
fn parts_of_the_planner_import_one_way() {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let sources = rust_files(&["cql/plan/src"]);
    let is_program = |source: &&Source| {
        !source.is_test() && !["lib", "fixture"].contains(&part(source).as_str())
    };
    for source in sources.iter().filter(is_program) {
        found.entry(part(source)).or_default().extend(wanted(source));
    }
    assert!(found["prepared"].contains("bind"), "imports are found");
    let through_root =
        found.iter().flat_map(|(part, wanted)| wanted.iter().map(move |it| (part, it)));
    let through_root = through_root.filter(|(_, wanted)| !found.contains_key(*wanted));
    assert_none(
        &through_root
            .map(|(part, it)| format!("{part}: import {it} from its module"))
            .collect::<Vec<_>>(),
    );
    let circles = circles(found.clone());
    assert_none(&circles.iter().map(|(part, it)| format!("{part} -> {it:?}")).collect::<Vec<_>>());
}

#[test]
fn only_the_members_of_an_import_cycle_are_reported() {
    let of = |wanted: &[&str]| wanted.iter().map(|it| (*it).to_owned()).collect();
    let ground = ("a".to_owned(), of(&[]));
    let circle = [("b".to_owned(), of(&["a", "c"])), ("c".to_owned(), of(&["b"]))];
    let left = circles([ground].into_iter().chain(circle).collect());
    assert_eq!(left.into_keys().collect::<Vec<_>>(), ["b", "c"]);
}
