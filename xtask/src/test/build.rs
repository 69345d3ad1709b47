//! Builds the binaries and test programs, and finds them in cargo's output.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use super::options::TestOptions;
use crate::repo::Repo;

/// The name of each crate's one integration test program.
pub const INTEGRATION: &str = "integration";
/// The targets to build and lint. `--all-targets` would add a benchmark harness for each library and binary.
pub const TARGETS: [&str; 5] = ["--workspace", "--lib", "--bins", "--tests", "--examples"];
/// Crates whose tests start Prism's programs.
const NEED_BINARIES: &[&str] = &[
    "prism-bench",
    "prism-driver-microvm",
    "prism-driver-vm",
    "prism-shim",
    "prism-e2e",
    "prism-fuzz",
];

/// A test program that cargo built.
#[derive(Clone)]
pub struct TestProgram {
    /// The package name, such as `prism-raft`.
    pub package_name: String,
    /// The target name: the library's, or [`INTEGRATION`].
    pub target: String,
    /// Path of the executable.
    pub path: PathBuf,
    /// Directory of the package, where its tests run.
    pub directory: PathBuf,
}

/// The outputs of a build.
#[derive(Default)]
pub struct BuildArtifacts {
    /// Every test program, in order of package and target.
    pub tests: Vec<TestProgram>,
    /// Directory of `prismd` and `prismctl`.
    pub binaries: PathBuf,
    /// The compiler's warnings and errors. Cargo repeats those of crates that were already built.
    pub diagnostics: Vec<String>,
}

/// The cargo commands that build what the options select.
pub fn commands(repo: &Repo, options: &TestOptions) -> Result<Vec<Command>> {
    let cargo = |args: &[&str]| {
        let mut command = repo.cargo();
        command.args(args).args([
            options.profile.flag(),
            "--quiet",
            // Tests only check that the benchmarks run; `cargo xtask bench` optimises them.
            "--config=profile.release.package.prism-bench.opt-level=0",
            "--message-format=json",
        ]);
        command
    };
    let Some(name) = &options.package else {
        let mut command = cargo(&["build"]);
        command.args(TARGETS);
        return Ok(vec![command]);
    };
    let metadata = repo.metadata(&["--no-deps"])?;
    let package = metadata["packages"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|p| p["name"] == *name || p["name"] == format!("prism-{name}"))
        .with_context(|| format!("the workspace has no crate {name} or prism-{name}"))?;
    let name = package["name"].as_str().unwrap_or_default();
    let targets = test_targets(package);
    anyhow::ensure!(!targets.is_empty(), "{name} has no tests");
    // Selecting the root package builds nothing more, but gives every dependency the features
    // it has in a full build, so that switching between crates recompiles nothing.
    let mut commands = vec![cargo(&["test", "--no-run", "-p", "prism", "-p", name])];
    commands[0].args(targets);
    if NEED_BINARIES.contains(&name) {
        commands.push(cargo(&["build", "--bins"]));
    }
    Ok(commands)
}

/// The cargo flags that select a package's targets with tests.
fn test_targets(package: &Value) -> Vec<String> {
    let targets = package["targets"].as_array().into_iter().flatten();
    let flag = |target: &Value| match target["kind"][0].as_str()? {
        "lib" => Some("--lib".to_owned()),
        kind => Some(format!("--{kind}={}", target["name"].as_str()?)),
    };
    targets
        .filter(|target| target["test"] == true)
        .filter_map(flag)
        .collect()
}

/// Parses cargo's JSON messages.
pub fn parse_output(output: &str) -> Result<BuildArtifacts> {
    let mut built = BuildArtifacts::default();
    for line in output.lines().filter(|l| l.starts_with('{')) {
        let message: Value = serde_json::from_str(line).context("cargo printed broken JSON")?;
        // A library and its unit tests report the same problems.
        if let Some(text) = message["message"]["rendered"].as_str()
            && !built.diagnostics.iter().any(|known| known == text)
        {
            built.diagnostics.push(text.to_owned());
        }
        let Some(path) = message["executable"].as_str().map(PathBuf::from) else {
            continue;
        };
        let target = message["target"]["name"].as_str().unwrap_or_default();
        let manifest = Path::new(message["manifest_path"].as_str().unwrap_or_default());
        let directory = manifest.parent().unwrap_or(manifest).to_owned();
        if message["profile"]["test"] == Value::Bool(true) {
            built.tests.push(TestProgram {
                package_name: package_name(message["package_id"].as_str().unwrap_or_default()),
                target: target.to_owned(),
                path,
                directory,
            });
        } else if target == "prismd" {
            built.binaries = path.parent().unwrap_or(&path).to_owned();
        }
    }
    built
        .tests
        .sort_by(|a, b| (&a.package_name, &a.target).cmp(&(&b.package_name, &b.target)));
    Ok(built)
}

/// The name in a package id: `path+file:///x/prism-raft#0.1.0` or `path+file:///x/raft#prism-raft@0.1.0`.
fn package_name(id: &str) -> String {
    let (path, version) = id.rsplit_once('#').unwrap_or((id, ""));
    match version.split_once('@') {
        Some((name, _)) => name.to_owned(),
        None => path.rsplit('/').next().unwrap_or(path).to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_diagnostic_is_kept_once() {
        let warning = r#"{"reason":"compiler-message","message":{"rendered":"warning: unused"}}"#;
        let finished = r#"{"reason":"build-finished","success":true}"#;
        let built = parse_output(&[warning, warning, finished].join("\n")).unwrap();
        assert_eq!(built.diagnostics, ["warning: unused"]);
    }

    #[test]
    fn names_are_read_from_both_forms_of_a_package_id() {
        assert_eq!(
            package_name("path+file:///x/raft#prism-raft@0.1.0"),
            "prism-raft"
        );
        assert_eq!(
            package_name("path+file:///x/prism-raft#0.1.0"),
            "prism-raft"
        );
    }
}
