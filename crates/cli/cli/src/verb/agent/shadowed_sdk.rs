//! Finds an uploaded module that `import prism` would load instead of the Python SDK.
//!
//! The node's SDK precedes installed packages in Python's search path, but not the script's
//! directory or the entries of `PYTHONPATH`.

use std::path::{Path, PathBuf};

use prism_spec::{Submission, TASK_DIR};

use crate::missing_files::script_dirs;

/// Every release of the SDK starts with these bytes, so a project may contain a copy of it.
const SDK_MARK: &[u8] = b"\"\"\"Python SDK for Prism.";

/// Returns a warning that names the module.
pub(super) fn warning(inputs: &Submission) -> Option<String> {
    let own = script_dirs(&inputs.spec).into_iter();
    let added = inputs.local.search_paths.iter();
    let added = added
        .filter(|it| it.0 == "PYTHONPATH")
        .map(|it| it.1.clone());
    let mut modules = own.chain(added).flat_map(|directory| {
        ["prism/__init__.py", "prism.py"].map(|it| Path::new(TASK_DIR).join(&directory).join(it))
    });
    let is_foreign =
        |path: &PathBuf| read(inputs, path).is_some_and(|it| !it.starts_with(SDK_MARK));
    let module = modules.find(is_foreign)?;
    Some(format!(
        "warning: `import prism` will load {}, which is not Prism's SDK; rename that module if the agent uses the SDK",
        module.strip_prefix(TASK_DIR).unwrap_or(&module).display()
    ))
}

/// The content of the uploaded file that the agent sees at `path`.
fn read(inputs: &Submission, path: &Path) -> Option<Vec<u8>> {
    let inline = |digest: &str| inputs.blobs.get(digest).map(|it| it.to_vec());
    let mut files = inputs.spec.files.iter();
    if let Some(file) = files.find(|it| Path::new(TASK_DIR).join(&it.path) == path) {
        return inline(&file.sha256);
    }
    let mut trees = inputs.spec.project.trees.iter().zip(&inputs.local.uploads);
    trees.find_map(|(tree, (root, manifest))| {
        let relative = path.strip_prefix(&tree.at).ok()?;
        let mut entries = manifest.entries.iter();
        let entry = entries.find(|it| Path::new(&it.path) == relative)?;
        inline(entry.sha256.as_ref()?)
            .or_else(|| std::fs::read(Path::new(root).join(relative)).ok())
    })
}
