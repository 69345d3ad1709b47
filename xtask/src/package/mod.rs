//! `cargo xtask package`: builds a Debian package and an archive with the same files, for Linux with glibc 2.31 or later.

mod deb;
mod licences;
mod link;
mod sysroot;
mod tree;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::profile::Profile;
use crate::repo::Repo;

/// Makes both and prints where they are.
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    let out = match args {
        [] => None,
        [flag, directory] if flag == "--out" => Some(std::path::absolute(directory)?),
        _ => bail!("usage: cargo xtask package [--out DIRECTORY]"),
    };
    for path in create(repo, Profile::Release, out)? {
        println!("{}", path.display());
    }
    Ok(ExitCode::SUCCESS)
}

/// Creates the Debian package and the archive in `out`, by default `target/package`.
///
/// An unoptimised build is only for the test VM. It gets no archive, and no compression, which is slow to emulate.
pub fn create(repo: &Repo, profile: Profile, out: Option<PathBuf>) -> Result<Vec<PathBuf>> {
    let home = repo.root.join("target/package");
    let out = out.unwrap_or_else(|| home.clone());
    for directory in [&home, &out] {
        fs::create_dir_all(directory).with_context(|| format!("making {directory:?}"))?;
    }
    let programs = link::programs(repo, profile, &home)?;
    let files = tree::files(repo, &programs)?;
    let version = version(repo)?;
    let level = match profile {
        Profile::Dev => Compression::none(),
        Profile::Release => Compression::default(),
    };
    let (name, content) = deb::package(repo, &version, &files, level)?;
    let package = out.join(name);
    put(&package, &content)?;
    if profile == Profile::Dev {
        return Ok(vec![package]);
    }
    let architecture = std::env::consts::ARCH;
    let archive = out.join(format!("prism-{version}-{architecture}-linux.tar.gz"));
    put(&archive, &tar(&files, DirEntries::Implied, level)?)?;
    Ok(vec![package, archive])
}

/// The version that all crates have.
fn version(repo: &Repo) -> Result<String> {
    let metadata = repo.metadata(&["--no-deps", "--offline"])?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let root = packages.into_iter().find(|p| p["name"] == "prism");
    let version = root.and_then(|p| p["version"].as_str());
    Ok(version.context("cargo knows no package prism")?.to_owned())
}

/// Whole or not at all: whoever installs the one that is there is not disturbed.
fn put(path: &Path, content: &[u8]) -> Result<()> {
    let part = path.with_extension("part");
    let written = File::create(&part).and_then(|mut file| file.write_all(content));
    written
        .and_then(|()| fs::rename(&part, path))
        .with_context(|| format!("writing {path:?}"))
}

/// Compresses one file, the same each time.
fn gzip(content: &[u8]) -> Result<Vec<u8>> {
    let mut file = GzEncoder::new(Vec::new(), Compression::default());
    file.write_all(content)?;
    Ok(file.finish()?)
}

/// A file of the packages.
#[derive(Clone, Debug)]
pub struct PackageFile {
    /// Where it lies, from the root of the system, without the first slash.
    pub path: PathBuf,
    /// Its permissions.
    pub mode: u32,
    /// What is in it.
    pub content: Vec<u8>,
}

impl PackageFile {
    /// One that everybody reads.
    pub fn new(path: impl Into<PathBuf>, content: impl Into<Vec<u8>>) -> Self {
        Self {
            path: path.into(),
            mode: 0o644,
            content: content.into(),
        }
    }

    /// The same as a program.
    pub fn program(mut self) -> Self {
        self.mode = 0o755;
        self
    }
}

/// Whether an archive has entries for the folders that its files lie in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirEntries {
    /// dpkg makes none that is not there.
    Told,
    /// Unpacked over a system, those that are there stay as they are.
    Implied,
}

/// A compressed archive in which all belongs to root.
pub fn tar(files: &[PackageFile], folders: DirEntries, level: Compression) -> Result<Vec<u8>> {
    let now = std::time::SystemTime::now();
    let now = now.duration_since(std::time::UNIX_EPOCH)?.as_secs();
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), level));
    let mut add = |path: PathBuf, kind, mode, content: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_username("root")?;
        header.set_groupname("root")?;
        header.set_mtime(now);
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, path, content)
    };
    let mut told: Vec<&Path> = Vec::new();
    for file in files {
        let mut above: Vec<&Path> = file.path.ancestors().skip(1).collect();
        above.retain(|a| {
            folders == DirEntries::Told && !a.as_os_str().is_empty() && !told.contains(a)
        });
        for folder in above.into_iter().rev() {
            add(folder.join(""), tar::EntryType::Directory, 0o755, &[])?;
            told.push(folder);
        }
        let kind = tar::EntryType::Regular;
        add(file.path.clone(), kind, file.mode, &file.content)?;
    }
    Ok(archive.into_inner()?.finish()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_come_once_and_before_what_is_in_them_or_not_at_all() {
        let files = [
            PackageFile::new("etc/prism/a", "1"),
            PackageFile::new("etc/prism/b", "2").program(),
        ];
        let names = |folders| -> Vec<(String, u32)> {
            let bytes = tar(&files, folders, Compression::default()).expect("it is written");
            let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&bytes[..]));
            let entries = archive.entries().expect("it is an archive");
            let read = |e: std::io::Result<tar::Entry<'_, _>>| {
                let e = e.expect("an entry");
                let path = String::from_utf8_lossy(&e.path_bytes()).into_owned();
                (path, e.header().mode().expect("a mode"))
            };
            entries.map(read).collect()
        };
        let own = [("etc/prism/a".into(), 0o644), ("etc/prism/b".into(), 0o755)];
        assert_eq!(names(DirEntries::Implied), own);
        let told = names(DirEntries::Told);
        assert_eq!(
            told[..2],
            [("etc/".into(), 0o755), ("etc/prism/".into(), 0o755)]
        );
        assert_eq!(told[2..], own);
    }
}
