//! Prepares `outputs` directories: tasks get the directories that scripts expect, without files from earlier
//! manual runs.

use std::path::Path;

use prism_spec::{Manifest, ManifestEntry};

fn folder(path: &str) -> ManifestEntry {
    ManifestEntry {
        path: path.to_owned(),
        ..ManifestEntry::default()
    }
}

/// A folder with those in it, but for numbered ones such as `checkpoint-500`, which a run has made.
pub(super) fn folders(root: &Path, path: &str) -> Vec<ManifestEntry> {
    let is_prepared =
        |at: &Path| at.join(".gitkeep").exists() || prism_fs::entries(at).next().is_none();
    let whole = root.join(path);
    let inner = prism_fs::entries(&whole).filter(|(name, at)| {
        (!name.contains(char::is_numeric) || is_prepared(at)) && !at.is_symlink()
    });
    let inner = inner.flat_map(|(name, _)| folders(root, &format!("{path}/{name}")));
    whole
        .is_dir()
        .then(|| folder(path))
        .into_iter()
        .chain(inner)
        .collect()
}

/// Adds the ignored folders that outputs are written to, and tells of outputs that are sent: they may be inputs too.
pub(super) fn prepare(root: &Path, outputs: &[String], manifest: &mut Manifest) {
    let as_in_shells = glob::MatchOptions {
        require_literal_separator: true,
        ..glob::MatchOptions::new()
    };
    for output in outputs {
        let above = output.match_indices('/').map(|(at, _)| &output[..at]);
        for path in above.take_while(|path| root.join(path).is_dir()) {
            match manifest
                .entries
                .binary_search_by(|entry| entry.path.as_str().cmp(path))
            {
                // What is written through a link out of the project would not be kept.
                Ok(at)
                    if !root
                        .join(path)
                        .canonicalize()
                        .is_ok_and(|real| real.starts_with(root)) =>
                {
                    manifest.entries[at] = folder(path)
                }
                Ok(at) if manifest.entries[at].link.is_some() => break,
                Ok(_) => {}
                Err(at) => manifest.entries.insert(at, folder(path)),
            }
        }
        if prism_fs::entries(&root.join(output)).any(|(name, _)| name.ends_with(".py")) {
            super::note(&format!(
                "{output} is an output directory, so tasks start without the code in it: use a pattern in `outputs`, such as {output}/*.pt"
            ));
        }
        let pattern = glob::Pattern::new(output).unwrap_or_default();
        let is_it = |path: &&String| {
            Path::new(path)
                .ancestors()
                .any(|path| pattern.matches_path_with(path, as_in_shells))
        };
        if let Some(path) = manifest.files().map(|(_, file)| &file.path).find(is_it) {
            super::note(&format!(
                "{path} matches `outputs`, and each task starts with a copy of it; add it to .prismignore if it is left over from an earlier run"
            ));
        }
    }
}
