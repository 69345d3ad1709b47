//! Checks dependency layers: a crate may use its own layer and lower ones, apart from the forbidden edges.

mod forbidden;
mod linking;

use anyhow::Result;
use serde_json::Value;

use crate::repo::Repo;

/// The values of `layer` in `[package.metadata.prism]`, from lowest to highest.
const LAYERS: &[&str] = &["core", "interface", "engine", "driver", "service", "client"];

/// Third-party crates that the core may use, none of which performs I/O for it.
const PURE: &[&str] = &[
    "base64",
    "croner",
    "csv",
    "elsa",
    "encoding_rs",
    "granit-parser",
    "hex",
    "jiff",
    "memchr",
    "percent-encoding",
    "postcard",
    "proptest",
    "regex",
    "rmp",
    "rmp-serde",
    "serde",
    "serde_json",
    "sha2",
    "thiserror",
    "toml",
];

/// A crate of the workspace.
#[derive(Clone, Copy)]
struct Member<'a> {
    name: &'a str,
    /// The binaries, tools and tests have none, and may use every layer.
    layer: Option<&'a str>,
}

impl<'a> Member<'a> {
    fn of(package: &'a Value) -> Self {
        Self {
            name: package["name"].as_str().unwrap_or_default(),
            layer: package["metadata"]["prism"]["layer"].as_str(),
        }
    }

    fn height(self) -> usize {
        let position = LAYERS.iter().position(|it| Some(*it) == self.layer);
        position.unwrap_or(LAYERS.len())
    }
}

/// Checks the manifest and every dependency of every crate.
pub fn check(repo: &Repo) -> Result<Vec<String>> {
    let metadata = repo.metadata(&["--no-deps", "--offline"])?;
    let packages = Vec::from_iter(metadata["packages"].as_array().into_iter().flatten());
    let members = Vec::from_iter(packages.iter().copied().map(Member::of));
    let mut problems = linking::check(&metadata);
    problems.extend(forbidden::unknown_names(&members));
    for (package, &member) in packages.iter().zip(&members) {
        let path = super::crates::manifest_of(repo, package);
        problems.extend(check_declaration(&path, package).map(|it| format!("{path}: {it}")));
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let (name, other) = (member.name, dependency["name"].as_str().unwrap_or_default());
            let is_dev = dependency["kind"] == "dev";
            let problem = match members.iter().find(|it| it.name == other) {
                Some(&other) => check_internal(member, other, is_dev),
                None => check_external(member, other, is_dev),
            };
            problems.extend(problem.map(|reason| format!("{path}: {name} uses {other}: {reason}")));
        }
    }
    Ok(problems)
}

/// Returns the problem with `[package.metadata.prism]`, which every crate in `crates/` must have.
fn check_declaration(path: &str, package: &Value) -> Option<String> {
    let member = Member::of(package);
    let builds = package["metadata"]["prism"]["builds"].as_str();
    let is_valid =
        member.height() < LAYERS.len() && builds.is_some_and(|it| linking::BUILDS.contains(&it));
    if path.starts_with("crates/") && !is_valid {
        let builds = linking::BUILDS;
        return Some(format!(
            "expected [package.metadata.prism] with a `layer` from {LAYERS:?} and `builds` from {builds:?}"
        ));
    }
    let is_misplaced = path.starts_with("crates/core/") != (member.layer == Some("core"));
    (is_misplaced && !path.starts_with("test/kits/"))
        .then(|| "the layer `core` is the directory crates/core".to_owned())
}

/// Returns the reason if a dependency between workspace crates is forbidden.
fn check_internal(member: Member, other: Member, is_dev: bool) -> Option<String> {
    // Tests in every layer use the test kit to declare their tools and report skips.
    if is_dev && other.name == "prism-test-kit" {
        return None;
    }
    if other.height() > member.height() {
        return Some("it is in a higher layer".to_owned());
    }
    let reason = forbidden::reason(member, other).filter(|_| !is_dev);
    reason.map(str::to_owned)
}

/// Returns the reason if a dependency on a third-party crate is forbidden.
fn check_external(member: Member, other: &str, is_dev: bool) -> Option<String> {
    let is_allowed =
        member.height() > 0 || PURE.contains(&other) || (is_dev && other == "tempfile");
    (!is_allowed).then(|| {
        format!(
            "the core uses only crates without I/O (PURE in {})",
            file!()
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const fn member(name: &'static str, layer: &'static str) -> Member<'static> {
        let layer = Some(layer);
        Member { name, layer }
    }

    const STATE: Member = member("prism-state", "core");
    const SANDBOX: Member = member("prism-sandbox", "engine");
    const CONTROL: Member = member("prism-control", "service");
    const WORKER: Member = member("prism-worker", "service");

    #[test]
    fn a_crate_cannot_use_a_higher_layer_even_in_tests() {
        assert_eq!(check_internal(CONTROL, STATE, false), None);
        assert!(check_internal(STATE, CONTROL, true).is_some());
    }

    #[test]
    fn only_tests_may_have_a_forbidden_edge() {
        for (from, to) in [(CONTROL, WORKER), (WORKER, SANDBOX), (SANDBOX, STATE)] {
            assert!(check_internal(from, to, false).is_some());
            assert_eq!(check_internal(from, to, true), None);
        }
    }

    #[test]
    fn only_the_core_is_limited_to_pure_libraries() {
        assert!(check_external(STATE, "tokio", false).is_some());
        assert_eq!(check_external(CONTROL, "tokio", false), None);
    }

    #[test]
    fn a_crate_must_declare_its_layer_and_builds() {
        let problem = |prism: Value| {
            check_declaration(
                "crates/a/b/Cargo.toml",
                &json!({"metadata": {"prism": prism}}),
            )
        };
        assert_eq!(problem(json!({"layer": "engine", "builds": "local"})), None);
        assert!(problem(json!({"layer": "engine"})).is_some());
        assert!(problem(json!({"layer": "plane", "builds": "local"})).is_some());
    }
}
