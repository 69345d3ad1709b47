//! The file layout of the packages. The binaries generate their own man pages and shell completions.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::{PackageFile, licences, link};
use crate::repo::Repo;

/// Files copied from the repository, as (source, destination).
const STATIC_FILES: [(&str, &str); 14] = [
    (
        "packaging/prism-work.service",
        "usr/lib/systemd/system/prism-work.service",
    ),
    (
        "packaging/prism-work.user.service",
        "usr/lib/systemd/user/prism-work.service",
    ),
    (
        "packaging/prismd.service",
        "usr/lib/systemd/system/prismd.service",
    ),
    (
        "packaging/prismd.user.service",
        "usr/lib/systemd/user/prismd.service",
    ),
    ("packaging/prism.toml", "usr/share/prism/prism.toml"),
    (
        "packaging/sandbox-python/install",
        "usr/share/prism/sandbox-python/install",
    ),
    (
        "packaging/sandbox-python/prism_sandbox_site.py",
        "usr/share/prism/sandbox-python/prism_sandbox_site.py",
    ),
    (
        "packaging/sandbox-python/requirements.txt",
        "usr/share/prism/sandbox-python/requirements.txt",
    ),
    ("packaging/tmpfiles.conf", "usr/lib/tmpfiles.d/prism.conf"),
    ("packaging/apparmor", "usr/share/prism/apparmor"),
    (
        "packaging/monitoring/alerts.yml",
        "usr/share/prism/alerts.yml",
    ),
    (
        "packaging/monitoring/grafana.json",
        "usr/share/prism/grafana.json",
    ),
    (
        "packaging/debian/copyright",
        "usr/share/doc/prism/copyright",
    ),
    ("LICENSE", "usr/share/doc/prism/LICENSE"),
];

/// Completion paths by shell. zsh uses one path on Debian and another elsewhere.
const COMPLETIONS: [(&str, &str); 4] = [
    ("bash", "usr/share/bash-completion/completions/prismctl"),
    ("zsh", "usr/share/zsh/vendor-completions/_prismctl"),
    ("zsh", "usr/share/zsh/site-functions/_prismctl"),
    ("fish", "usr/share/fish/vendor_completions.d/prismctl.fish"),
];

/// Collects every file to be packaged.
pub fn files(repo: &Repo, programs: &Path) -> Result<Vec<PackageFile>> {
    let mut files = Vec::new();
    for name in link::PROGRAMS {
        let content = fs::read(programs.join(name))?;
        files.push(PackageFile::new(format!("usr/bin/{name}"), content).executable());
    }
    for (from, to) in STATIC_FILES {
        files.push(PackageFile::new(to, repo.read(from)?));
    }
    for (shell, to) in COMPLETIONS {
        let script = stdout_of(programs, "prismctl", &["completion", shell])?;
        files.push(PackageFile::new(to, script));
    }
    files.extend(man_pages(programs)?);
    let licences = super::gzip(licences::third_party_notice(repo)?.as_bytes())?;
    let to = "usr/share/doc/prism/LICENSES-OF-LIBRARIES.gz";
    files.push(PackageFile::new(to, licences));
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

/// The manual pages, compressed as `man` expects them.
fn man_pages(programs: &Path) -> Result<Vec<PackageFile>> {
    let man_dir = programs.with_file_name("man");
    if man_dir.exists() {
        fs::remove_dir_all(&man_dir)?;
    }
    fs::create_dir(&man_dir)?;
    let name = man_dir
        .to_str()
        .context("the path of the checkout is no text")?;
    stdout_of(programs, "prismd", &["manual", name])?;
    let mut pages = Vec::new();
    for entry in fs::read_dir(&man_dir)? {
        let path = entry?.path();
        let (Some(name), Some(section)) = (path.file_name(), path.extension()) else {
            continue;
        };
        let (name, section) = (name.to_string_lossy(), section.to_string_lossy());
        let to = format!("usr/share/man/man{section}/{name}.gz");
        pages.push(PackageFile::new(to, super::gzip(&fs::read(&path)?)?));
    }
    Ok(pages)
}

/// Runs a newly built binary and returns its standard output.
fn stdout_of(programs: &Path, name: &str, args: &[&str]) -> Result<Vec<u8>> {
    let output = Command::new(programs.join(name))
        .args(args)
        .output()
        .with_context(|| format!("the new {name} could not be started"))?;
    if !output.status.success() {
        bail!(
            "the new {name} {}: {}",
            args.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(output.stdout)
}
