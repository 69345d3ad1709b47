//! Provides the released binaries that the upgrade tests start from and that benchmarks compare with.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::catalog::TestRun;
use super::session::{BUILD_TIMEOUT, Session};
use super::tools::missing_tools;
use crate::process;
use crate::repo::Repo;

/// An earlier release that tests upgrade from.
pub struct Release {
    /// Names a directory with the release's `prismd` and `prismctl`.
    pub variable: &'static str,
    /// The benchmarks that compare the checkout with this release.
    pub benches: &'static [&'static str],
    commit: &'static str,
    /// The tool that a test declares to get this release.
    tool: &'static str,
}

/// The releases that tests start.
pub const RELEASES: [Release; 3] = [
    Release {
        variable: "PRISM_RELEASED_BIN_DIR",
        benches: &["sandbox-start"],
        commit: "2cf3f6e3e0d0991aa9bfdbf69a891bae064962eb",
        tool: "release_2",
    },
    Release {
        variable: "PRISM_AGENTS_RELEASED_BIN_DIR",
        benches: &[],
        commit: "97f93f767db78b53eef9bc0031677425ddef0cb9",
        tool: "release_3",
    },
    Release {
        variable: "PRISM_FORMAT_4_BIN_DIR",
        benches: &[
            "agent-files",
            "agent-step",
            "image-layers",
            "python-start",
            "python-upload",
            "workload-growth",
            "workload-wake",
        ],
        commit: "ccc7a3d85f9f7ad93631e4b482fc3e7ed92c3e3a",
        tool: "release_4",
    },
];

impl Release {
    /// Whether a test that will run starts this release.
    pub fn is_needed(&self, session: &Session<'_>) -> bool {
        let starts_it = |run: &&TestRun| run.declared.needs.contains(self.tool);
        let mut runs = session.runs.iter().filter(starts_it);
        runs.any(|run| {
            session.options.has_group(run.group()) && missing_tools(&run.declared.needs).is_empty()
        })
    }
}

/// The directory in the release's variable, or else a cached build of its commit.
pub fn binaries(repo: &Repo, release: &Release) -> Result<PathBuf> {
    let (variable, commit) = (release.variable, release.commit);
    if let Some(directory) = std::env::var_os(variable).filter(|value| !value.is_empty()) {
        return fs::canonicalize(&directory).with_context(|| format!("{variable}={directory:?}"));
    }
    let cache = repo.root.join("target/released").join(commit);
    if cache.is_dir() {
        return Ok(cache);
    }
    let scratch = tempfile::tempdir()?;
    let built = build(repo, commit, scratch.path()).with_context(|| {
        format!("building commit {commit}; set {variable} to use existing binaries")
    })?;
    let partial = cache.with_extension("partial");
    fs::create_dir_all(&partial)?;
    for name in ["prismd", "prismctl"] {
        fs::copy(built.join(name), partial.join(name))?;
    }
    fs::rename(partial, &cache)?;
    Ok(cache)
}

/// Builds outside the checkout, whose cargo configuration would otherwise apply.
fn build(repo: &Repo, commit: &str, scratch: &Path) -> Result<PathBuf> {
    let run = |command: &mut Command| -> Result<()> {
        let ended = process::run(command, scratch, BUILD_TIMEOUT)?;
        ensure!(ended.ok, "{:?}: {}", command.get_program(), ended.output);
        Ok(())
    };
    let source = scratch.join("source");
    fs::create_dir(&source)?;
    run(Command::new("git")
        .current_dir(&repo.root)
        .args(["archive", commit, "--output"])
        .arg(source.join("source.tar")))?;
    run(Command::new("tar")
        .current_dir(&source)
        .args(["-xf", "source.tar"]))?;
    let mut cargo = repo.cargo();
    cargo
        .current_dir(&source)
        .env_remove("RUSTC_WORKSPACE_WRAPPER");
    run(cargo.args([
        "build",
        "--release",
        "--locked",
        "--quiet",
        "--target-dir=target",
    ]))?;
    Ok(source.join("target/release"))
}
