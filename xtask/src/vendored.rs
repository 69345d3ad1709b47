//! The JavaScript libraries that are copied into `assets/vendor/NAME/` and built into the binaries.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::repo::Repo;

const VENDOR: &str = "/assets/vendor/";
const MANIFEST: &str = "vendor.json";
const LICENCE_FILE: &str = "LICENSE";

/// A library, as its `vendor.json` describes it.
pub struct Library {
    /// The npm package and its version.
    pub name: String,
    /// An SPDX expression.
    pub licence: String,
    /// The notice to distribute with the binaries.
    pub licence_text: String,
    directory: PathBuf,
    digests: BTreeMap<String, String>,
}

/// Returns the directory of the library that a file belongs to, if any.
pub fn directory_of(path: &str) -> Option<&str> {
    let (_, inside) = path.split_once(VENDOR)?;
    let (_, file) = inside.split_once('/')?;
    path.strip_suffix(file)
}

/// Reads every library. A missing manifest or licence is an error.
pub fn libraries(repo: &Repo) -> Result<Vec<Library>> {
    let files = repo.texts(&[".css", ".js", ".mjs", ".svg"])?;
    let directories: BTreeSet<&str> = files
        .iter()
        .filter_map(|file| directory_of(&file.path))
        .collect();
    directories
        .into_iter()
        .map(|directory| Library::read(repo, directory))
        .collect()
}

/// Reports vendored files that are modified, missing or not listed.
pub fn check(repo: &Repo) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for library in libraries(repo)? {
        let mut files = Vec::new();
        crate::repo::walk(&library.directory, &mut files)?;
        let mut expected = library.digests;
        for file in files.iter().filter(|file| !file.ends_with(MANIFEST)) {
            let name = file
                .strip_prefix(&library.directory)?
                .to_string_lossy()
                .into_owned();
            let digest = sha256(file)?;
            if expected.remove(&name).as_ref() != Some(&digest) {
                problems.push(format!(
                    "{}: {MANIFEST} does not list {name} with its SHA-256, {digest}",
                    library.name
                ));
            }
        }
        problems.extend(
            expected
                .keys()
                .map(|name| format!("{}: {name} is missing", library.name)),
        );
    }
    Ok(problems)
}

impl Library {
    fn read(repo: &Repo, directory: &str) -> Result<Self> {
        let path = format!("{directory}{MANIFEST}");
        let manifest: Value = serde_json::from_str(&repo.read(&path)?).context(path.clone())?;
        let field = |name: &str| {
            manifest[name]
                .as_str()
                .with_context(|| format!("{path} has no {name}"))
        };
        Ok(Self {
            name: format!("{} {}", field("package")?, field("version")?),
            licence: field("license")?.to_owned(),
            licence_text: repo.read(&format!("{directory}{LICENCE_FILE}"))?,
            directory: repo.root.join(directory),
            digests: serde_json::from_value(manifest["sha256"].clone()).context(path.clone())?,
        })
    }
}

fn sha256(file: &Path) -> Result<String> {
    let output = Command::new("sha256sum")
        .stdin(std::fs::File::open(file)?)
        .output()
        .context("cannot run sha256sum")?;
    ensure!(output.status.success(), "sha256sum failed for {file:?}");
    Ok(String::from_utf8_lossy(&output.stdout)
        .chars()
        .take(64)
        .collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_modified_file_is_reported() {
        let root = tempfile::tempdir().unwrap();
        let repo = Repo {
            root: root.path().to_owned(),
        };
        let directory = repo.root.join("crate/assets/vendor/plot");
        fs::create_dir_all(&directory).unwrap();
        let mut manifest = serde_json::json!({"package": "plot", "version": "1", "license": "MIT"});
        for name in [LICENCE_FILE, "plot.js"] {
            fs::write(directory.join(name), name).unwrap();
            manifest["sha256"][name] = sha256(&directory.join(name)).unwrap().into();
        }
        fs::write(directory.join(MANIFEST), manifest.to_string()).unwrap();
        assert!(check(&repo).unwrap().is_empty());

        fs::write(directory.join("plot.js"), "patched").unwrap();
        assert!(check(&repo).unwrap().concat().contains("plot.js"));
    }
}
