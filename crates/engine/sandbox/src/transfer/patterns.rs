//! Patterns in the paths of a sandbox, which no shell has seen.

use std::path::{Path, PathBuf};
use std::{fs, io};

use glob::{MatchOptions, Pattern};

/// What a path names: itself if it is there, else all that it matches, by name. Walks by itself, since `glob` passes over names that are
/// not UTF-8.
pub(crate) fn expand(path: &str) -> io::Result<Vec<PathBuf>> {
    if fs::metadata(path).is_ok() {
        return Ok(vec![path.into()]);
    }
    if path.split('/').any(|part| part == "**") {
        return Err(io::Error::other(format!(
            "{path}: ** is not known here; name the folder, or each level with *"
        )));
    }
    let mut found = vec![PathBuf::from("/")];
    for part in path.split('/').filter(|part| !part.is_empty()) {
        found = found.iter().flat_map(|dir| matches(dir, part)).collect();
    }
    found.retain(|found| !path.ends_with('/') || found.is_dir());
    if found.is_empty() {
        let why = format!("{path}: no such file or directory in the sandbox");
        return Err(io::Error::new(io::ErrorKind::NotFound, why));
    }
    found.sort();
    Ok(found)
}

fn matches(dir: &Path, part: &str) -> Vec<PathBuf> {
    if fs::symlink_metadata(dir.join(part)).is_ok() {
        return vec![dir.join(part)];
    }
    let Ok(pattern) = Pattern::new(part) else {
        return Vec::new();
    };
    let as_shells = MatchOptions {
        require_literal_leading_dot: true,
        ..MatchOptions::new()
    };
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(|entry| pattern.matches_with(&entry.file_name().to_string_lossy(), as_shells))
        .map(|entry| entry.path())
        .collect()
}
