//! Read-only access to the checkout's location, files and cargo metadata.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// Directories that contain no source files of this project.
const SKIPPED_DIRS: &[&str] = &["target", ".git", "__pycache__", "node_modules"];

/// The checkout that this xtask was built from.
pub struct Repo {
    /// Absolute path of the repository root.
    pub root: PathBuf,
}

/// A text file of the checkout.
pub struct TextFile {
    /// Path relative to the root, with `/` separators.
    pub path: String,
    /// The file's contents.
    pub text: String,
}

/// Whether builds compile the workspace's crates with clippy.
pub fn lints_in_build() -> bool {
    std::env::var_os("PRISM_LINT_IN_BUILD").is_some_and(|value| value == "1")
}

fn cargo_program() -> std::ffi::OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

impl Repo {
    /// Locates the repository from xtask's manifest directory.
    pub fn find() -> Result<Self> {
        let package = std::env::var_os("CARGO_MANIFEST_DIR")
            .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
        let root = package.parent().context("xtask has no parent directory")?;
        Ok(Self {
            root: root.to_owned(),
        })
    }

    /// Builds a `cargo` command that runs in the repository root.
    pub fn cargo(&self) -> Command {
        self.at_root(Command::new(cargo_program()))
    }

    /// Like [`Self::cargo`], at the lowest CPU priority.
    pub fn cargo_low_priority(&self) -> Command {
        let mut command = Command::new("nice");
        command.args(["-n", "19"]).arg(cargo_program());
        self.at_root(command)
    }

    fn at_root(&self, mut command: Command) -> Command {
        command
            .current_dir(&self.root)
            .env("CARGO_TERM_COLOR", "never");
        if lints_in_build() {
            command.env(
                "RUSTC_WORKSPACE_WRAPPER",
                self.root.join("scripts/rustc-clippy"),
            );
        }
        // Set by `cargo run` for xtask itself; a nested cargo and the tests must not see xtask's.
        for name in [
            "CARGO_MANIFEST_DIR",
            "CARGO_PKG_NAME",
            "CARGO_MANIFEST_PATH",
        ] {
            command.env_remove(name);
        }
        command
    }

    /// Runs `cargo metadata` and parses its output.
    pub fn metadata(&self, args: &[&str]) -> Result<Value> {
        let output = self
            .cargo()
            .args(["metadata", "--format-version=1"])
            .args(args)
            .stdin(Stdio::null())
            .output()
            .context("cargo metadata could not be started")?;
        if !output.status.success() {
            bail!(
                "cargo metadata failed: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        serde_json::from_slice(&output.stdout).context("cargo metadata printed no JSON")
    }

    /// Reads all UTF-8 files that end in one of `suffixes`, or all of them if it is empty. Sorted by path.
    pub fn texts(&self, suffixes: &[&str]) -> Result<Vec<TextFile>> {
        let mut paths = Vec::new();
        walk(&self.root, &mut paths)?;
        paths.sort();
        let mut texts = Vec::new();
        for path in paths {
            let name = path.to_string_lossy();
            if !suffixes.is_empty() && !suffixes.iter().any(|e| name.ends_with(e)) {
                continue;
            }
            let bytes = fs::read(&path).with_context(|| format!("reading {name}"))?;
            if let Ok(text) = String::from_utf8(bytes) {
                let path = path.strip_prefix(&self.root).unwrap_or(&path);
                texts.push(TextFile {
                    path: path.to_string_lossy().into_owned(),
                    text,
                });
            }
        }
        Ok(texts)
    }

    /// Reads a file, given its path relative to the root.
    pub fn read(&self, path: &str) -> Result<String> {
        fs::read_to_string(self.root.join(path)).with_context(|| format!("reading {path}"))
    }
}

/// Collects the files under a directory.
pub fn walk(directory: &Path, into: &mut Vec<PathBuf>) -> Result<()> {
    let entries = fs::read_dir(directory).with_context(|| format!("listing {directory:?}"))?;
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        let kind = entry.file_type()?;
        if kind.is_dir() && !SKIPPED_DIRS.iter().any(|s| name == *s) {
            walk(&entry.path(), into)?;
        } else if kind.is_file() {
            into.push(entry.path());
        }
    }
    Ok(())
}
