//! Decides which changes to a project start a new run.

use std::path::Path;

use prism_spec::{JobSpec, Manifest, ManifestEntry, Submission};

/// Whether a file is a job spec or an ignore file, and therefore not an input to tasks.
fn is_run_config(root: &Path, file: &ManifestEntry) -> bool {
    let has_suffix = |suffixes: &[&str]| suffixes.iter().any(|suffix| file.path.ends_with(suffix));
    let is_job = || {
        std::fs::read(root.join(&file.path)).is_ok_and(|text| {
            prism_spec::parse_file(&file.path, &text).is_ok()
                || prism_spec::parse_pipeline_file(&file.path, &text).is_ok()
        })
    };
    has_suffix(&[".gitignore", ".prismignore"])
        || has_suffix(&[".yaml", ".yml", ".toml"]) && (1..64 << 10).contains(&file.size) && is_job()
}

/// A tree's `version` and `beam_version`.
pub(super) fn compute(
    root: &Path,
    manifest: &Manifest,
    spec: &JobSpec,
) -> (String, Option<String>) {
    let mut counted = manifest.clone();
    counted.entries.retain(|file| !is_run_config(root, file));
    let version = counted.version();
    let aggregate_only =
        Vec::from_iter(aggregate_scripts(spec).filter(|script| !is_used(root, &counted, script)));
    counted
        .entries
        .retain(|file| !aggregate_only.contains(&&*file.path));
    (
        version,
        (!aggregate_only.is_empty()).then(|| counted.version()),
    )
}

/// Whether another file may import or run `script`: it mentions the script's stem as a word, other
/// than in a call such as `sum(x)`.
fn is_used(root: &Path, manifest: &Manifest, script: &str) -> bool {
    let stem = Path::new(script).file_stem().unwrap_or_default();
    let others = manifest.files().filter(|(_, file)| {
        file.path != script && file.size < 1 << 20 && !file.path.ends_with(".md")
    });
    others
        .flat_map(|(_, file)| std::fs::read(root.join(&file.path)))
        .any(|bytes| {
            let text = String::from_utf8_lossy(&bytes);
            text.split(|c: char| !c.is_alphanumeric() && !"_-(".contains(c))
                .any(|word| stem == word.trim_start_matches('('))
        })
}

/// Returns the scripts that only a sweep's aggregate step uploads and runs.
fn aggregate_scripts(spec: &JobSpec) -> impl Iterator<Item = &str> {
    let mentions = |command: &[String], path: &str| command.iter().any(|word| word.contains(path));
    let both = spec
        .sweep()
        .and_then(|sweep| Some((&sweep.runners, sweep.aggregate.as_ref()?)));
    both.into_iter().flat_map(move |(runners, aggregate)| {
        let scripts = aggregate
            .files
            .iter()
            .map(|file| file.path.as_str())
            .filter(|path| {
                [".py", ".sh", ".R", ".js", ".jl"]
                    .iter()
                    .any(|suffix| path.ends_with(suffix))
            });
        scripts.filter(move |path| {
            mentions(&aggregate.command, path)
                && !runners.iter().any(|runner| mentions(&runner.command, path))
        })
    })
}

/// If the project has changed since an earlier run, names its newest file as the likely cause.
pub fn note_newest(submission: &Submission, project_changed: bool) {
    let files = submission
        .local
        .uploads
        .iter()
        .filter(|_| project_changed)
        .flat_map(|(root, manifest)| {
            manifest
                .files()
                .filter(|(_, file)| !is_run_config(root.as_ref(), file))
        });
    if let Some((_, file)) = files.max_by_key(|(_, file)| file.modified) {
        super::note(&format!(
            "the project's newest file is {}; changes to files listed in .prismignore are ignored",
            file.path
        ));
    }
}
