//! Finds the files of a tool. A tool names each as a program, such as `curl`, or as an absolute path. `*` matches within one name.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

/// Where distributions install programs.
pub const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The system's directories, and then the caller's own.
pub fn search_path() -> OsString {
    let mut path = OsString::from(SYSTEM_PATH);
    if let Some(own) = std::env::var_os("PATH").filter(|own| !own.is_empty()) {
        path.extend([":".into(), own]);
    }
    path
}

/// Whether a program or path is on this host.
pub fn exists(name: &str) -> bool {
    !find(name).is_empty()
}

/// The existing files that a name stands for. Programs are in the order of [`search_path`].
pub fn find(name: &str) -> Vec<PathBuf> {
    let path = search_path();
    let mut found = match name.starts_with('/') {
        true => vec![PathBuf::from("/")],
        false => Vec::from_iter(std::env::split_paths(&path).filter(|d| d.is_absolute())),
    };
    for part in name.split('/').filter(|part| !part.is_empty()) {
        found = found.iter().flat_map(|d| matching(d, part)).collect();
    }
    found.retain(|path| path.exists());
    found
}

fn matching(directory: &Path, pattern: &str) -> Vec<PathBuf> {
    let Some((start, end)) = pattern.split_once('*') else {
        return vec![directory.join(pattern)];
    };
    let mut paths = entries(directory);
    paths.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.strip_prefix(start).is_some_and(|r| r.ends_with(end))
    });
    paths
}

/// The entries of a directory, or none if it cannot be read.
pub fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// The path without symbolic links in its parents, so that `/bin/sh` and `/usr/bin/sh` compare equal.
pub fn in_real_directory(path: &Path) -> Option<PathBuf> {
    Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?))
}

/// Adds a file, the symbolic links that it passes through, and all their parent directories.
pub fn add_with_links(path: &Path, into: &mut BTreeSet<PathBuf>) {
    let Some(path) = in_real_directory(path).filter(|path| !into.contains(path)) else {
        return;
    };
    into.extend(path.ancestors().map(Path::to_owned));
    if let Ok(target) = fs::read_link(&path) {
        add_with_links(&path.with_file_name(target), into);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_star_matches_within_one_name() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["python3.11/venv", "python3.12/other", "perl/venv"] {
            fs::create_dir_all(dir.path().join(name)).unwrap();
        }
        let found = find(&format!("{}/python3*/venv", dir.path().display()));
        assert_eq!(found, [dir.path().join("python3.11/venv")]);
    }

    #[test]
    fn a_program_keeps_every_link_on_the_way_to_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        fs::create_dir(root.join("bin")).unwrap();
        fs::write(root.join("bin/gcc-12"), "").unwrap();
        symlink("../alternative", root.join("bin/cc")).unwrap();
        symlink(root.join("bin/gcc-12"), root.join("alternative")).unwrap();
        let mut kept = BTreeSet::new();
        add_with_links(&root.join("bin/cc"), &mut kept);
        kept.retain(|path| path.starts_with(&root));
        let expected = ["", "alternative", "bin", "bin/cc", "bin/gcc-12"];
        assert_eq!(Vec::from_iter(kept), expected.map(|name| root.join(name)));
    }
}
