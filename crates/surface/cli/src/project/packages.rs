//! Lists the packages installed in an environment and locates editable ones.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

/// What pip, conda, R, npm and Julia write of the packages that they install.
const RECORDS: &[&str] = &[
    "lib/*/site-packages/*-info/RECORD",
    "*-info/RECORD",
    "conda-meta/history",
    "*/DESCRIPTION",
    "*-library/*/*/DESCRIPTION",
    ".package-lock.json",
    "lib/node_modules/*/package.json",
    "environments/*/Manifest.toml",
];

fn matching(folder: &Path, pattern: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let folder = glob::Pattern::escape(&folder.to_string_lossy());
    glob::glob(&format!("{folder}/{pattern}"))
        .into_iter()
        .flatten()
        .flatten()
}

/// Where the packages of Python lie beneath a prefix.
pub(super) fn sites(prefix: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    matching(prefix, "lib/python*/site-packages")
}

/// Differs once a package was installed, replaced or removed.
pub(super) fn digest(folders: &[PathBuf]) -> String {
    let records = folders
        .iter()
        .flat_map(|folder| RECORDS.iter().flat_map(|pattern| matching(folder, pattern)));
    format!(
        "{:x}",
        records
            .flat_map(fs::read)
            .fold(Sha256::new(), Digest::chain_update)
            .finalize()
    )
}

/// Source code that an environment imports from elsewhere.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EditablePackage {
    pub folder: PathBuf,
    /// The package that the folder itself is, as a path; empty where it is one that packages are looked for in.
    pub package: String,
}

/// By path files, and by the finders that setuptools writes.
pub(super) fn editable(prefix: &Path) -> BTreeSet<EditablePackage> {
    let texts = |name: &str| {
        matching(prefix, &format!("lib/*/site-packages/{name}")).flat_map(fs::read_to_string)
    };
    let mut found = Vec::new();
    for text in texts("*.pth") {
        // Another environment's packages are no source code.
        let paths = text
            .lines()
            .filter(|line| line.starts_with('/') && !line.ends_with("-packages"));
        found.extend(paths.map(|path| (PathBuf::from(path), String::new())));
    }
    for text in texts("__editable__*_finder.py") {
        let mapping = text
            .lines()
            .find(|line| line.starts_with("MAPPING"))
            .unwrap_or_default();
        for [name, path] in Vec::from_iter(mapping.split('\'').skip(1).step_by(2))
            .as_chunks()
            .0
        {
            let package = name.replace('.', "/");
            found.push(match path.strip_suffix(&format!("/{package}")) {
                Some(above) => (above.into(), String::new()),
                None => (path.into(), package),
            });
        }
    }
    let all = found.into_iter().filter_map(|(folder, package)| {
        Some(EditablePackage {
            folder: folder.canonicalize().ok()?,
            package,
        })
    });
    all.filter(|it| {
        it.folder.is_dir() && !it.folder.starts_with(prefix) && !it.folder.starts_with("/usr")
    })
    .collect()
}

/// The paths by which the first lines of its scripts name an environment; they may lead through links.
pub(super) fn named_by_scripts(prefix: &Path) -> BTreeSet<PathBuf> {
    let named = |script: PathBuf| {
        let mut begin = [0; 512];
        let length = std::io::Read::read(&mut fs::File::open(script).ok()?, &mut begin).ok()?;
        let text = String::from_utf8_lossy(begin[..length].strip_prefix(b"#!")?);
        Some(PathBuf::from(
            text.split_once("/bin/python")?
                .0
                .rsplit(['"', '\''])
                .next()?
                .trim(),
        ))
    };
    matching(prefix, "bin/*").filter_map(named).collect()
}
