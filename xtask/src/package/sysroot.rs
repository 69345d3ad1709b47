//! Builds a sysroot with the oldest supported glibc from Debian or Ubuntu packages, downloaded once with apt.
//!
//! Installs nothing and leaves the host's apt lists and settings unchanged.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

/// The release with glibc 2.31, by who this machine's packages are from.
const RELEASES: [(&str, &str); 2] = [("Debian", "bullseye"), ("Ubuntu", "focal")];
/// What is linked against.
const PACKAGES: [&str; 3] = ["libc6", "libc6-dev", "libgcc-s1"];

/// The directory, made if it is not there.
pub fn ready(home: &Path) -> Result<PathBuf> {
    let root = home.join("sysroot");
    if root.exists() {
        return Ok(root);
    }
    let scratch = home.join("sysroot.new");
    if scratch.exists() {
        fs::remove_dir_all(&scratch)?;
    }
    let new = scratch.join("root");
    for name in ["root", "lists/partial", "cache/archives/partial"] {
        fs::create_dir_all(scratch.join(name))?;
    }
    fs::write(scratch.join("sources.list"), source()?)?;
    fs::write(scratch.join("status"), "")?;
    run(apt(&scratch).arg("update"))?;
    run(apt(&scratch).arg("download").args(PACKAGES))?;
    for entry in fs::read_dir(&scratch)? {
        let path = entry?.path();
        if path.extension().is_some_and(|e| e == "deb") {
            run(Command::new("dpkg-deb").arg("-x").arg(&path).arg(&new))?;
        }
    }
    turn_inwards(&new, &new)?;
    fs::rename(&new, &root)?;
    fs::remove_dir_all(&scratch)?;
    Ok(root)
}

/// The line for apt: the mirror that it uses here, but another release.
fn source() -> Result<String> {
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

/// `apt-get` with lists, state and cache of its own.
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
        let place = scratch.join(name);
        command.arg(format!("-o{setting}={}", place.display()));
    }
    // It would use another account, which may not be let into this directory.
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

/// Links from the root of the system would lead to this machine's own files.
fn turn_inwards(root: &Path, directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_symlink() {
            if let Ok(target) = fs::read_link(&path)?.strip_prefix("/") {
                fs::remove_file(&path)?;
                symlink(root_from(root, directory)?.join(target), &path)?;
            }
        } else if path.is_dir() {
            turn_inwards(root, &path)?;
        }
    }
    Ok(())
}

/// The way from a directory up to the root.
fn root_from(root: &Path, directory: &Path) -> Result<PathBuf> {
    Ok(directory.strip_prefix(root)?.iter().map(|_| "..").collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_up_is_as_long_as_the_way_down() {
        let way = root_from(Path::new("/s"), Path::new("/s/usr/lib")).expect("it is beneath");
        assert_eq!(way, Path::new("../.."));
    }
}
