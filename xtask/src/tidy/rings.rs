//! Checks dependency layers (rings): a crate may use any lower ring, its own ring only where listed, and never a higher one.

mod server_only;

use anyhow::Result;
use serde_json::Value;

use crate::repo::Repo;

/// The directory of each ring, from lowest to highest.
const RINGS: &[&str] = &[
    "crates/core/",
    "crates/contract/",
    "crates/engine/",
    "crates/driver/",
    "crates/plane/",
    "crates/surface/",
];

/// Dependencies allowed within a ring. Only `prism-daemon` and `prism-server` wire components together.
const SAME_RING_ALLOWED: &[(&str, &[&str])] = &[
    ("prism-agents", &["prism-types"]),
    (
        "prism-app",
        &[
            "prism-types",
            "prism-spec",
            "prism-detect",
            "prism-dockerfile",
            "prism-stack",
        ],
    ),
    ("prism-diagnostics", &["prism-types"]),
    ("prism-detect", &["prism-dockerfile"]),
    ("prism-dockerfile", &["prism-compose"]),
    ("prism-spec", &["prism-types", "prism-dockerfile"]),
    (
        "prism-state",
        &[
            "prism-types",
            "prism-agents",
            "prism-spec",
            "prism-services",
        ],
    ),
    (
        "prism-lifecycle",
        &["prism-types", "prism-spec", "prism-services"],
    ),
    (
        "prism-controllers",
        &["prism-types", "prism-agents", "prism-spec", "prism-state"],
    ),
    (
        "prism-scheduler",
        &["prism-types", "prism-agents", "prism-spec", "prism-state"],
    ),
    ("prism-services", &["prism-types", "prism-spec"]),
    (
        "prism-stack",
        &["prism-types", "prism-spec", "prism-compose"],
    ),
    (
        "prism-checkpoint",
        &["prism-fs", "prism-objects", "prism-sys"],
    ),
    (
        "prism-repository",
        &["prism-content", "prism-file-tree", "prism-fs", "prism-http"],
    ),
    ("prism-router", &["prism-sys"]),
    (
        "prism-proxy",
        &[
            "prism-fs",
            "prism-dns",
            "prism-sys",
            "prism-router",
            "prism-tunnel",
        ],
    ),
    ("prism-control", &["prism-logs"]),
    ("prism-history", &["prism-control"]),
    ("prism-backups", &["prism-control", "prism-gateway"]),
    ("prism-acme", &["prism-control"]),
    ("prism-providers", &["prism-fs", "prism-http"]),
    ("prism-pools", &["prism-control", "prism-pki"]),
    (
        "prism-federation",
        &["prism-control", "prism-gateway", "prism-pki"],
    ),
    (
        "prism-protocol",
        &["prism-api", "prism-blobs", "prism-spawn"],
    ),
    ("prism-worker", &["prism-logs", "prism-agent-host"]),
    ("prism-frontend", &["prism-api"]),
    ("prism-charts", &["prism-api"]),
    ("prism-runtime-kit", &["prism-runtime"]),
    ("prism-driver", &["prism-runtime"]),
    ("prism-driver-kit", &["prism-driver", "prism-test-kit"]),
    ("prism-store-kit", &["prism-store"]),
    ("prism-test-kit", &["prism-test-macros"]),
    (
        "prism-image",
        &["prism-fs", "prism-objects", "prism-sys", "prism-faults"],
    ),
    (
        "prism-sandbox",
        &[
            "prism-transfer",
            "prism-fs",
            "prism-sys",
            "prism-faults",
            "prism-image",
            "prism-router",
        ],
    ),
    (
        "prism-content",
        &["prism-fs", "prism-objects", "prism-http", "prism-image"],
    ),
    (
        "prism-network",
        &[
            "prism-fs",
            "prism-dns",
            "prism-http",
            "prism-sys",
            "prism-router",
        ],
    ),
    ("prism-guest", &["prism-vm-protocol"]),
    (
        "prism-jail",
        &["prism-driver-native", "prism-vm-protocol", "prism-vmm"],
    ),
    (
        "prism-driver-microvm",
        &[
            "prism-driver-native",
            "prism-jail",
            "prism-vm-protocol",
            "prism-vmm",
        ],
    ),
    (
        "prism-shim",
        &[
            "prism-guest",
            "prism-virtiofs",
            "prism-vm-protocol",
            "prism-vmm",
        ],
    ),
    (
        "prism-driver-vm",
        &["prism-jail", "prism-vm-protocol", "prism-vmm"],
    ),
    ("prism-vmm", &["prism-driver-microvm", "prism-vm-protocol"]),
    ("prism-etcd", &["prism-http"]),
    ("prism-vault", &["prism-http"]),
    ("prism-oidc", &["prism-http"]),
    ("prism-telemetry", &["prism-http"]),
    ("prism-fs", &["prism-faults"]),
    ("prism-objects", &["prism-fs", "prism-sys"]),
    ("prism-checkout", &["prism-fs"]),
    ("prism-raft", &["prism-faults"]),
    ("prism-builds", &["prism-control"]),
    ("prism-agent-service", &["prism-control"]),
    (
        "prism-gateway",
        &[
            "prism-logs",
            "prism-agent-service",
            "prism-builds",
            "prism-control",
            // Only in tests.
            "prism-federation",
            "prism-backups",
            "prism-pki",
        ],
    ),
    (
        "prism-cluster",
        &["prism-control", "prism-pki", "prism-transport"],
    ),
    (
        "prism-daemon",
        &[
            // Only in tests, which `server_only` ensures.
            "prism-data-task",
            "prism-control",
            "prism-worker",
            "prism-gateway",
            "prism-pki",
            "prism-cluster",
            "prism-gossip",
            "prism-transport",
        ],
    ),
    (
        "prism-server",
        &[
            "prism-acme",
            "prism-control",
            "prism-daemon",
            "prism-dashboard",
            "prism-data-task",
            "prism-e2b",
            "prism-federation",
            "prism-backups",
            "prism-gateway",
            "prism-grpc",
            "prism-history",
            "prism-mcp",
            "prism-pools",
        ],
    ),
    ("prism-local", &["prism-client"]),
    ("prism-embedded", &["prism-local"]),
    ("prism-ssh", &["prism-client"]),
    ("prism-cli", &["prism-client", "prism-local", "prism-ssh"]),
];

/// Forbidden dependencies on lower rings: (path prefix of the dependent, dependencies, reason).
const FORBIDDEN: &[(&str, &[&str], &str)] = &[
    (
        "crates/driver/",
        &["prism-state", "prism-scheduler", "prism-protocol"],
        "a driver knows neither decisions nor the wire",
    ),
    (
        "crates/contract/",
        &["prism-state", "prism-scheduler"],
        "an interface knows words and specs, not decisions",
    ),
    (
        "crates/engine/",
        &[
            "prism-state",
            "prism-scheduler",
            "prism-protocol",
            "prism-api",
        ],
        "an engine knows neither decisions nor the wire",
    ),
    (
        "crates/plane/worker",
        &[
            "prism-state",
            "prism-scheduler",
            "prism-image",
            "prism-sandbox",
            "prism-driver-docker",
            "prism-driver-native",
            "prism-raft",
            "prism-etcd",
            "prism-vault",
            "prism-sys",
            "prism-store",
        ],
        "a worker never decides and knows engines only as a Runtime",
    ),
    (
        "crates/plane/gateway",
        &[
            "prism-image",
            "prism-sandbox",
            "prism-driver-docker",
            "prism-driver-native",
            "prism-raft",
            "prism-etcd",
            "prism-vault",
            "prism-sys",
        ],
        "the gateway reaches engines through control",
    ),
    (
        "crates/plane/control",
        &[
            "prism-image",
            "prism-sandbox",
            "prism-driver-docker",
            "prism-driver-native",
            "prism-raft",
            "prism-etcd",
            "prism-vault",
            "prism-sys",
        ],
        "control knows the store only as a trait",
    ),
    (
        "crates/surface/client",
        &[
            "prism-state",
            "prism-scheduler",
            "prism-control",
            "prism-worker",
            "prism-gateway",
            "prism-daemon",
        ],
        "a client knows only the wire",
    ),
];

/// Third-party crates that the core may use, none of which performs I/O for it.
const PURE: &[&str] = &[
    "base64",
    "croner",
    "granit-parser",
    "hex",
    "jiff",
    "postcard",
    "proptest",
    "rmp",
    "rmp-serde",
    "serde",
    "serde_json",
    "sha2",
    "thiserror",
    "toml",
];

/// Checks every dependency of every crate.
pub fn check(repo: &Repo) -> Result<Vec<String>> {
    let metadata = repo.metadata(&["--no-deps", "--offline"])?;
    let packages: Vec<(&str, String, &Value)> = metadata["packages"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|p| {
            let path = p["manifest_path"].as_str().unwrap_or_default();
            let path = path
                .strip_prefix(&*repo.root.to_string_lossy())
                .unwrap_or(path);
            let name = p["name"].as_str().unwrap_or_default();
            (
                name,
                path.trim_start_matches('/').to_owned(),
                &p["dependencies"],
            )
        })
        .collect();
    let manifest_of = |name: &str| {
        packages
            .iter()
            .find(|(n, ..)| *n == name)
            .map(|(_, path, _)| path)
    };
    let mut problems = server_only::check(&metadata);
    for (name, path, dependencies) in &packages {
        for dependency in dependencies.as_array().into_iter().flatten() {
            let other = dependency["name"].as_str().unwrap_or_default();
            let dev = dependency["kind"] == "dev";
            let problem = match manifest_of(other) {
                _ if other == *name => None,
                Some(other_path) => check_internal((name, path), (other, other_path), dev),
                None => check_external(path, other, dev),
            };
            problems.extend(problem.map(|reason| format!("{path}: {name} uses {other}: {reason}")));
        }
    }
    Ok(problems)
}

fn ring(path: &str) -> usize {
    RINGS
        .iter()
        .position(|r| path.starts_with(r))
        .unwrap_or(RINGS.len())
}

/// Returns the reason if a dependency between workspace crates is forbidden. Tests may use any lower ring.
fn check_internal(
    (name, path): (&str, &str),
    (other, other_path): (&str, &str),
    dev: bool,
) -> Option<String> {
    // Tests in every ring use the test kit to declare their tools and report skips.
    if dev && other == "prism-test-kit" {
        return None;
    }
    let forbidden = FORBIDDEN
        .iter()
        .find(|(prefix, banned, _)| !dev && path.starts_with(prefix) && banned.contains(&other));
    if let Some((_, _, reason)) = forbidden {
        return Some((*reason).to_owned());
    }
    match ring(path).cmp(&ring(other_path)) {
        std::cmp::Ordering::Greater => None,
        std::cmp::Ordering::Less => Some(format!("{other_path} is in a higher ring")),
        std::cmp::Ordering::Equal if ring(path) == RINGS.len() => None,
        std::cmp::Ordering::Equal => {
            let listed = SAME_RING_ALLOWED
                .iter()
                .any(|(n, allowed)| *n == name && allowed.contains(&other));
            (!listed).then(|| "the same ring, and not listed in xtask/src/tidy/rings.rs".to_owned())
        }
    }
}

/// Returns the reason if a dependency on a third-party crate is forbidden.
fn check_external(path: &str, other: &str, dev: bool) -> Option<String> {
    let pure = ring(path) > 0 || PURE.contains(&other) || (dev && other == "tempfile");
    (!pure).then(|| {
        "the core uses only crates that touch nothing (PURE in xtask/src/tidy/rings.rs)".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_uses_lower_rings_and_what_is_listed() {
        let state = ("prism-state", "crates/core/state/Cargo.toml");
        let spec = ("prism-spec", "crates/core/spec/Cargo.toml");
        let control = ("prism-control", "crates/plane/control/Cargo.toml");
        let worker = ("prism-worker", "crates/plane/worker/Cargo.toml");
        let sandbox = ("prism-sandbox", "crates/engine/sandbox/Cargo.toml");
        assert_eq!(check_internal(state, spec, false), None);
        assert_eq!(check_internal(control, state, false), None);
        assert!(check_internal(spec, state, false).is_some());
        assert!(check_internal(state, control, false).is_some());
        assert!(check_internal(control, worker, false).is_some());
        assert!(check_internal(worker, sandbox, false).is_some());
        assert_eq!(check_internal(worker, sandbox, true), None);
        assert!(check_external("crates/core/state/Cargo.toml", "tokio", false).is_some());
        assert_eq!(
            check_external("crates/plane/control/Cargo.toml", "tokio", false),
            None
        );
    }
}
