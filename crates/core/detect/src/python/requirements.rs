//! Reads `requirements.txt` and the files that it includes.

use crate::{DetectError, SourceFiles};

/// Also ends a cycle of includes.
const REQUIREMENT_FILES_MAX: usize = 32;

/// Follows the `-r` lines of `requirements.txt`. Each is relative to its own file.
pub(super) fn included_lines(files: &dyn SourceFiles) -> Result<Vec<String>, DetectError> {
    let (mut paths, mut lines) = (vec!["requirements.txt".to_owned()], Vec::new());
    for index in 0..REQUIREMENT_FILES_MAX {
        let Some(path) = paths.get(index).cloned() else {
            break;
        };
        for line in files
            .text(&path)?
            .unwrap_or_default()
            .lines()
            .map(str::trim)
        {
            let included = line
                .strip_prefix("--requirement")
                .or(line.strip_prefix("-r"));
            let Some(file) =
                included.and_then(|it| it.trim_start_matches('=').split_whitespace().next())
            else {
                lines.push(line.to_owned());
                continue;
            };
            let mut parts = Vec::from_iter(path.split('/'));
            parts.pop();
            for part in file.split('/').filter(|part| *part != ".") {
                match part {
                    ".." => drop(parts.pop()),
                    _ => parts.push(part),
                }
            }
            paths.push(parts.join("/"));
        }
    }
    Ok(lines)
}

/// Turns a bare version into a version specifier.
pub(super) fn specifier(version: &str) -> String {
    match version.starts_with(|c: char| c.is_ascii_digit()) {
        true => format!("=={version}"),
        false => version.to_owned(),
    }
}
