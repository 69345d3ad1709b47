//! Follows the symlinks among a task's outputs that lead into its inputs from other jobs.

use std::path::{Component, Path, PathBuf};

use prism_spec::TASK_DIR;
use serde::{Deserialize, Serialize};

/// An input from another job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InputMount {
    /// The absolute path at which tasks see it.
    pub at: String,
    /// Its directory on the node, which no task can change.
    pub dir: PathBuf,
}

/// Returns the file or directory of an input that `target` names. `root` is the node's path of the
/// task's working directory, and `target` is either below it or a path as the task sees it.
pub(super) fn find(root: &Path, inputs: &[InputMount], target: &Path) -> Option<PathBuf> {
    let seen = task_path(root, target);
    inputs.iter().find_map(|input| {
        let rest = seen.strip_prefix(&input.at).ok()?;
        let path = input.dir.canonicalize().ok()?.join(rest);
        // Another node listed the input's entries, and a symlink among them would resolve on the host.
        path.canonicalize().ok().filter(|real| *real == path)
    })
}

/// The absolute path, without `..`, by which the task knows `target`.
pub(super) fn task_path(root: &Path, target: &Path) -> PathBuf {
    let mut seen = PathBuf::from(TASK_DIR);
    for part in target.strip_prefix(root).unwrap_or(target).components() {
        match part {
            Component::ParentDir => drop(seen.pop()),
            other => seen.push(other),
        }
    }
    seen
}
