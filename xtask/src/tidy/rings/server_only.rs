//! Checks that `prismctl` links no server-only crate, and that its remote-only build links only portable ones.

use std::collections::{BTreeSet, VecDeque};

use serde_json::Value;

/// The crates outside the core that the remote-only `prismctl` may link. They must build for macOS.
const PORTABLE: &[&str] = &[
    "prism",
    "prism-api",
    "prism-background",
    "prism-backup",
    "prism-charts",
    "prism-checkout",
    "prism-cli",
    "prism-client",
    "prism-faults",
    "prism-frontend",
    "prism-fs",
    "prism-http",
    "prism-local",
    "prism-mcp",
    "prism-objects",
    "prism-pki",
    "prism-runtime",
    "prism-secrets",
    "prism-spawn",
    "prism-ssh",
    "prism-sys",
    "prism-transfer",
];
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

/// Reports the shortest path to each forbidden crate in `cargo metadata`.
pub(super) fn check(metadata: &Value) -> Vec<String> {
    let is_unportable = |name: &str| {
        let mut packages = metadata["packages"].as_array().into_iter().flatten();
        !PORTABLE.contains(&name)
            && packages.any(|package| {
                let manifest = package["manifest_path"].as_str().unwrap_or_default();
                package["name"] == name && !manifest.contains("/crates/core/")
            })
    };
    let mut problems = Vec::new();
    for path in paths(metadata, "prism-embedded", &|name| {
        SERVER_ONLY.contains(&name)
    }) {
        problems.push(format!(
            "{path}: prismctl must not link this crate; use it from prism-server"
        ));
    }
    for path in paths(metadata, "prism", &is_unportable) {
        problems.push(format!(
            "{path}: the remote-only prismctl must not link this crate; use it through LocalBackend"
        ));
    }
    problems
}

fn paths(metadata: &Value, root: &str, is_forbidden: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut problems = Vec::new();
    let mut seen = BTreeSet::from([root]);
    let mut queue = VecDeque::from([(root, root.to_owned())]);
    while let Some((name, path)) = queue.pop_front() {
        if is_forbidden(name) {
            problems.push(path);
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
        .filter(|dependency| dependency["kind"] != "dev" && dependency["optional"] != true)
        .filter_map(|dependency| dependency["name"].as_str())
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn problems(kind: Option<&str>) -> Vec<String> {
        check(&json!({"packages": [
            {"name": "prism-embedded", "dependencies": [{"name": "prism-daemon", "kind": null}]},
            {"name": "prism-daemon", "dependencies": [{"name": "prism-e2b", "kind": kind}]},
            {"name": "prism-server", "dependencies": [{"name": "prism-grpc", "kind": null}]},
        ]}))
    }

    #[test]
    fn an_indirect_dependency_is_reported_with_its_path() {
        let found = problems(None);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("prism-embedded -> prism-daemon -> prism-e2b:"));
    }

    #[test]
    fn only_a_feature_may_link_the_sandbox_engine() {
        let found = |optional: bool| {
            check(&json!({"packages": [
                {"name": "prism", "dependencies": [{"name": "prism-sandbox", "optional": optional}]},
                {"name": "prism-sandbox", "manifest_path": "/crates/engine/sandbox/Cargo.toml"},
            ]}))
        };
        assert!(found(true).is_empty());
        assert!(found(false)[0].starts_with("prism -> prism-sandbox:"));
    }

    #[test]
    fn tests_may_use_server_only_crates() {
        assert!(problems(Some("dev")).is_empty());
    }
}
