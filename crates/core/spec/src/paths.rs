//! Normalises paths of uploaded files, which must be relative and inside the working directory.

use crate::error::quoted;
use crate::limits::PATH_MAX;

/// Removes `./` and repeated slashes from a path.
///
/// Rejects absolute paths, `..`, control characters, backslashes, a trailing `/.` and components
/// longer than 255 bytes.
pub fn clean(path: &str) -> Result<String, String> {
    let bad = |why: &str| {
        Err(format!(
            "{} {why}: expected a relative path to a file, such as data/train.csv",
            quoted(path)
        ))
    };
    if path.is_empty() {
        return bad("is empty");
    }
    if path.len() > PATH_MAX {
        return bad("is too long");
    }
    if path.starts_with('/') {
        return bad("is absolute");
    }
    if path.chars().any(char::is_control) {
        return bad("has a control character");
    }
    if path.contains('\\') {
        return bad("has a backslash");
    }
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => return bad("points outside its directory"),
            long if long.len() > 255 => return bad("is too long"),
            part => parts.push(part),
        }
    }
    if parts.is_empty() && !path.is_empty() {
        return bad("is the spec's own directory (list its files and subdirectories individually)");
    }
    if parts.is_empty() || path.ends_with("/.") {
        return bad("names a directory");
    }
    Ok(parts.join("/"))
}

/// The last component of a path.
pub(crate) fn basename(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether the normalised `path` is `directory` or lies below it.
pub(crate) fn is_within(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
