//! Builds a sysroot with the oldest supported glibc from Debian or Ubuntu packages, downloaded once with apt.
//!
//! Installs nothing and leaves the host's apt lists and settings unchanged.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

/// The release that ships glibc 2.31, for each supported host distribution.
const RELEASES: [(&str, &str); 2] = [("Debian", "bullseye"), ("Ubuntu", "focal")];
/// The packages to link against.
const PACKAGES: [&str; 3] = ["libc6", "libc6-dev", "libgcc-s1"];

/// Returns the sysroot directory, building it if necessary.
pub fn ensure(work_dir: &Path) -> Result<PathBuf> {
    let root = work_dir.join("sysroot");
    if root.exists() {
        return Ok(root);
    }
    let scratch = work_dir.join("sysroot.new");
    if scratch.exists() {
        fs::remove_dir_all(&scratch)?;
    }
    let new = scratch.join("root");
    for name in ["root", "lists/partial", "cache/archives/partial"] {
        fs::create_dir_all(scratch.join(name))?;
    }
    fs::write(scratch.join("sources.list"), apt_source()?)?;
    fs::write(scratch.join("status"), "")?;
    run(apt(&scratch).arg("update"))?;
    run(apt(&scratch).arg("download").args(PACKAGES))?;
    for entry in fs::read_dir(&scratch)? {
        let path = entry?.path();
        if path.extension().is_some_and(|e| e == "deb") {
            run(Command::new("dpkg-deb").arg("-x").arg(&path).arg(&new))?;
        }
    }
    relativize_symlinks(&new, &new)?;
    fs::rename(&new, &root)?;
    fs::remove_dir_all(&scratch)?;
    Ok(root)
}

/// Returns a `sources.list` line for the old release on the host's configured mirror.
fn apt_source() -> Result<String> {
    let listed = Command::new("apt-get")
        .args(["indextargets", "--format", "$(LABEL) $(REPO_URI)"])
        .arg("Created-By: Packages")
        .output()
        .context("apt-get, which fetches the C library to link against, could not be started")?;
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    for line in listed.lines() {
        for (label, release) in RELEASES {
            if let Some(mirror) = line.strip_prefix(label).and_then(|l| l.strip_prefix(' ')) {
                return Ok(format!("deb {mirror} {release} main\n"));
            }
        }
    }
    bail!("apt here knows no mirror of Debian or Ubuntu; run `apt-get update` first")
}

/// Builds an `apt-get` command with private lists, state and cache.
fn apt(scratch: &Path) -> Command {
    let mut command = Command::new("apt-get");
    command.current_dir(scratch).arg("-qq");
    for (setting, name) in [
        ("Dir::Etc::SourceList", "sources.list"),
        ("Dir::Etc::SourceParts", "none"),
        ("Dir::State::Lists", "lists"),
        ("Dir::State::Status", "status"),
        ("Dir::Cache", "cache"),
    ] {
        let path = scratch.join(name);
        command.arg(format!("-o{setting}={}", path.display()));
    }
    // By default apt downloads as another user, who may lack access to this directory.
    command.arg("-oAPT::Sandbox::User=root");
    command
}

fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().to_owned();
    let output = command
        .output()
        .with_context(|| format!("{program:?} could not be started"))?;
    if !output.status.success() {
        bail!(
            "{program:?}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(())
}

/// Rewrites absolute symlinks as relative ones, because they would otherwise point to the host's files.
fn relativize_symlinks(root: &Path, directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_symlink() {
            if let Ok(target) = fs::read_link(&path)?.strip_prefix("/") {
                fs::remove_file(&path)?;
                symlink(path_to_root(root, directory)?.join(target), &path)?;
            }
        } else if path.is_dir() {
            relativize_symlinks(root, &path)?;
        }
    }
    Ok(())
}

/// Returns the relative path from `directory` up to `root`.
fn path_to_root(root: &Path, directory: &Path) -> Result<PathBuf> {
    Ok(directory.strip_prefix(root)?.iter().map(|_| "..").collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_to_root_has_one_parent_step_per_level() {
        let path = path_to_root(Path::new("/s"), Path::new("/s/usr/lib")).expect("it is beneath");
        assert_eq!(path, Path::new("../.."));
    }
}
