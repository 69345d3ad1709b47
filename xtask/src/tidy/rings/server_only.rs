//! Checks that the CLI does not depend on server-only crates, even indirectly.

use std::collections::{BTreeSet, VecDeque};

use serde_json::Value;

const CLI: &str = "prism-cli";
const SERVER_ONLY: &[&str] = &[
    "prism-acme",
    "prism-oidc",
    "prism-dashboard",
    "prism-data-task",
    "prism-driver-docker",
    "prism-e2b",
    "prism-backups",
    "prism-federation",
    "prism-file-tree",
    "prism-grpc",
    "prism-history",
    "prism-pools",
    "prism-providers",
    "prism-repository",
    "prism-server",
];

/// Reports the shortest path from the CLI to each server-only crate in `cargo metadata`.
pub(super) fn check(metadata: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    let mut seen = BTreeSet::from([CLI]);
    let mut queue = VecDeque::from([(CLI, CLI.to_owned())]);
    while let Some((name, path)) = queue.pop_front() {
        if SERVER_ONLY.contains(&name) {
            problems.push(format!(
                "{path}: prismctl must not link {name}; use it from prism-server"
            ));
            continue;
        }
        for next in dependencies(metadata, name) {
            if seen.insert(next) {
                queue.push_back((next, format!("{path} -> {next}")));
            }
        }
    }
    problems
}

fn dependencies<'a>(metadata: &'a Value, name: &str) -> Vec<&'a str> {
    let packages = metadata["packages"].as_array().into_iter().flatten();
    packages
        .filter(|package| package["name"] == name)
        .filter_map(|package| package["dependencies"].as_array())
        .flatten()
        .filter(|dependency| dependency["kind"] != "dev")
        .filter_map(|dependency| dependency["name"].as_str())
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn problems(kind: Option<&str>) -> Vec<String> {
        check(&json!({"packages": [
            {"name": "prism-cli", "dependencies": [{"name": "prism-daemon", "kind": null}]},
            {"name": "prism-daemon", "dependencies": [{"name": "prism-e2b", "kind": kind}]},
            {"name": "prism-server", "dependencies": [{"name": "prism-grpc", "kind": null}]},
        ]}))
    }

    #[test]
    fn an_indirect_dependency_is_reported_with_its_path() {
        let found = problems(None);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("prism-cli -> prism-daemon -> prism-e2b:"));
    }

    #[test]
    fn tests_may_use_server_only_crates() {
        assert!(problems(Some("dev")).is_empty());
    }
}
