//! Expands glob and brace patterns in sandbox paths.

use std::path::{Path, PathBuf};
use std::{fs, io};

use glob::{MatchOptions, Pattern};

/// So many paths one with braces may stand for.
const ALTERNATIVES_MAX: usize = 1_000;

/// What paths name. One that names nothing stands for itself, and is told of as it is packed, unless all do.
pub(crate) fn expand_all(paths: &[String]) -> io::Result<Vec<PathBuf>> {
    let mut todo: Vec<String> = paths.iter().rev().cloned().collect();
    let (mut found, mut missing, mut any, mut made) = (Vec::new(), None, false, 0);
    while let Some(path) = todo.pop() {
        if let Some(each) = alternatives(&path).filter(|_| fs::metadata(&path).is_err()) {
            made += each.len();
            if made > ALTERNATIVES_MAX {
                return Err(io::Error::other(format!(
                    "the braces expand to more than {ALTERNATIVES_MAX} paths"
                )));
            }
            todo.extend(each.into_iter().rev());
            continue;
        }
        match expand(&path) {
            Ok(named) => {
                found.extend(named);
                any = true;
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                found.push(path.into());
                missing.get_or_insert(e);
            }
            Err(e) => return Err(e),
        }
    }
    missing.filter(|_| !any).map_or(Ok(found), Err)
}

/// A path with each of what stands between its innermost braces, as in `*.{csv,png}`.
fn alternatives(path: &str) -> Option<Vec<String>> {
    let (head, after) = path.split_once('}')?;
    let (before, list) = head
        .rsplit_once('{')
        .filter(|(_, list)| list.contains(','))?;
    Some(
        list.split(',')
            .map(|one| format!("{before}{one}{after}"))
            .collect(),
    )
}

/// What a path names: itself if it is there, else all that it matches, by name. Walks by itself, since `glob` passes over names that are
/// not UTF-8.
fn expand(path: &str) -> io::Result<Vec<PathBuf>> {
    if fs::metadata(path).is_ok() {
        return Ok(vec![path.into()]);
    }
    if path.split('/').any(|part| part == "**") {
        return Err(io::Error::other(format!(
            "{path}: ** is not supported; specify the directory, or use * for each level"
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
