//! Which crate may depend on which.

use toml::{Table, Value};

use super::{CRATES, Source, assert_none};

/// The workspace crates that each crate may depend on.
const OURS: &[(&str, &[&str])] = &[
    ("cql/types", &[]),
    ("ring", &["types"]),
    ("cql/wire", &["types"]),
    ("cql/sql", &["types"]),
    ("repair", &["ring", "types"]),
    ("cql/schema", &["repair", "ring", "types"]),
    ("cql/plan", &["repair", "ring", "schema", "sql", "types", "wire"]),
    ("security", &[]),
    ("backup-store", &[]),
    ("server/api", &[]),
    (
        "server",
        &[
            "api",
            "backup-store",
            "plan",
            "repair",
            "ring",
            "schema",
            "security",
            "sql",
            "types",
            "wire",
        ],
    ),
    ("driver", &["types"]),
    ("shell", &["api", "driver", "security", "sql", "types"]),
    ("tools", &["api", "backup-store", "driver", "security", "shell", "sql", "types"]),
    ("starling", &["schema", "server", "shell", "tools"]),
    ("tests/harness", &["driver", "repair", "ring", "security", "sql", "types"]),
    (
        "tests",
        &["driver", "harness", "repair", "ring", "schema", "security", "sql", "types", "wire"],
    ),
    ("tests/sim", &["harness", "ring", "schema", "security", "server", "types"]),
];

/// Third-party crates that only the listed crates may depend on.
const THEIRS: &[(&str, &[&str])] = &[
    ("axum", &["server"]),
    ("rocksdb", &["server"]),
    ("librocksdb-sys", &["server"]),
    ("chitchat", &["server"]),
    ("object_store", &["backup-store"]),
    ("scylla", &["driver", "tests", "tests/harness"]),
    (
        "tokio",
        &[
            "server",
            "driver",
            "backup-store",
            "shell",
            "tools",
            "starling",
            "tests",
            "tests/harness",
            "tests/sim",
        ],
    ),
    ("turmoil", &["tests/sim"]),
    ("rand", &["server"]),
    // Applications that use the driver get the locks of `std`.
    ("parking_lot", &["server", "shell", "tools", "tests", "tests/harness", "tests/sim"]),
    ("tracing", &["server", "starling"]),
    ("anyhow", &["server", "starling", "tests", "tests/harness", "tests/sim"]),
];

/// A manifest.
fn manifest(folder: &str) -> Table {
    let name =
        if folder.is_empty() { "Cargo.toml".to_owned() } else { format!("{folder}/Cargo.toml") };
    Source::read(name.as_ref()).text.parse().unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// The keys of a section.
fn keys(manifest: &Table, section: &str) -> Vec<String> {
    let table = manifest.get(section).and_then(Value::as_table);
    table.map(|table| table.keys().cloned().collect()).unwrap_or_default()
}

/// Whether a dependency's key is the folder name of a workspace crate.
fn is_ours(key: &str) -> bool {
    CRATES.iter().any(|folder| folder.rsplit('/').next() == Some(key))
}

#[test]
fn every_member_of_the_workspace_is_known_here() {
    let root = manifest("");
    let members = root["workspace"]["members"].as_array().unwrap();
    let mut members: Vec<_> = members.iter().map(|member| member.as_str().unwrap()).collect();
    let mut known = CRATES.to_vec();
    members.sort_unstable();
    known.sort_unstable();
    assert_eq!(members, known);
    assert_eq!(OURS.len(), CRATES.len());
}

#[test]
fn our_crates_import_each_other_in_one_direction() {
    let mut findings = Vec::new();
    for (krate, allowed) in OURS {
        let manifest = manifest(krate);
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let ours = keys(&manifest, section).into_iter().filter(|key| is_ours(key));
            findings.extend(
                ours.filter(|key| !allowed.contains(&key.as_str()))
                    .map(|key| format!("{krate} may not import {key} ([{section}])")),
            );
        }
    }
    assert_none(&findings);
}

#[test]
fn crates_with_side_effects_are_imported_where_they_belong() {
    let mut findings = Vec::new();
    for krate in CRATES {
        let imports = keys(&manifest(krate), "dependencies");
        for (theirs, users) in THEIRS {
            if imports.iter().any(|key| key == theirs) && !users.contains(krate) {
                findings.push(format!("{krate} may not import {theirs}"));
            }
        }
    }
    assert_none(&findings);
}

#[test]
fn every_crate_takes_the_lints_and_the_versions_of_the_workspace() {
    let mut findings = Vec::new();
    for krate in CRATES {
        let manifest = manifest(krate);
        let lints = manifest.get("lints").and_then(|lints| lints.get("workspace"));
        if lints != Some(&Value::Boolean(true)) {
            findings.push(format!("{krate} does not inherit the workspace lints"));
        }
        for section in ["dependencies", "dev-dependencies"] {
            for key in keys(&manifest, section) {
                if manifest[section][&key].get("workspace") != Some(&Value::Boolean(true)) {
                    findings.push(format!("{krate}: {key} must use the workspace version"));
                }
            }
        }
    }
    assert_none(&findings);
}
