//! Provides the released binaries that the upgrade test starts from.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::session::{BUILD_LIMIT, Session};

/// Names a directory with the released `prismd` and `prismctl`.
pub const VARIABLE: &str = "PRISM_RELEASED_BIN_DIR";
const COMMIT: &str = "2cf3f6e3e0d0991aa9bfdbf69a891bae064962eb";

/// The directory in [`VARIABLE`], or else a cached build of the released commit.
pub fn binaries(session: &Session<'_>) -> Result<PathBuf> {
    if let Some(directory) = std::env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
        return fs::canonicalize(&directory).with_context(|| format!("{VARIABLE}={directory:?}"));
    }
    let cache = session.repo.root.join("target/released").join(COMMIT);
    if cache.is_dir() {
        return Ok(cache);
    }
    let built = build(session).with_context(|| {
        format!("building commit {COMMIT}; set {VARIABLE} to use existing binaries")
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
fn build(session: &Session<'_>) -> Result<PathBuf> {
    let run = |command: &mut Command| -> Result<()> {
        let ended = session.run_within(command, BUILD_LIMIT)?;
        ensure!(ended.ok, "{:?}: {}", command.get_program(), ended.output);
        Ok(())
    };
    let source = session.directory()?;
    run(Command::new("git")
        .current_dir(&session.repo.root)
        .args(["archive", COMMIT, "--output"])
        .arg(source.join("source.tar")))?;
    run(Command::new("tar")
        .current_dir(&source)
        .args(["-xf", "source.tar"]))?;
    let mut cargo = session.repo.cargo();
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
