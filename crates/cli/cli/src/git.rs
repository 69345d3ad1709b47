//! Reads the commit of a Git checkout. Remotes are never read, because their URLs can hold credentials.

use std::path::Path;
use std::process::Command;

use prism_spec::GitState;

/// The commit of the checkout around `directory`, and whether the files that `pathspecs` select differ
/// from it. `None` without Git, a checkout or a commit.
pub fn checkout_state(directory: &Path, pathspecs: &[&str]) -> Option<GitState> {
    // A repository's `core.fsmonitor` names a program that `status` would run.
    let output = Command::new("git")
        .args(["--no-optional-locks", "-c", "core.fsmonitor=", "status"])
        .args(["--porcelain=v2", "--branch", "--no-ahead-behind", "--"])
        .args(pathspecs)
        .current_dir(directory)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    parse_status(&String::from_utf8_lossy(&output.stdout))
}

fn parse_status(status: &str) -> Option<GitState> {
    let mut lines = status.lines();
    let commit = lines.find_map(|line| line.strip_prefix("# branch.oid "))?;
    let is_commit = commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_commit.then(|| GitState {
        commit: commit.to_owned(),
        dirty: lines.any(|line| !line.starts_with('#')),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_entry_after_the_headers_makes_the_tree_dirty() {
        let clean = "# branch.oid 0a1b\n# branch.head main\n";
        for (status, dirty) in [(clean.to_owned(), false), (format!("{clean}? new\n"), true)] {
            let state = parse_status(&status).unwrap();
            assert_eq!((&*state.commit, state.dirty), ("0a1b", dirty));
        }
    }

    #[test]
    fn a_repository_without_commits_has_no_state() {
        assert!(parse_status("# branch.oid (initial)\n? new\n").is_none());
    }
}
