//! Decides which changes to a project start a new run.

use std::path::Path;

use prism_spec::{JobSpec, Manifest, ManifestEntry, Submission};

/// Whether it says what to run or to send, and so is nothing that tasks compute with.
fn is_about_runs(root: &Path, file: &ManifestEntry) -> bool {
    let ends = |endings: &[&str]| endings.iter().any(|ending| file.path.ends_with(ending));
    let is_job = || {
        std::fs::read(root.join(&file.path))
            .is_ok_and(|text| prism_spec::parse_file(&file.path, &text).is_ok())
    };
    ends(&[".gitignore", ".prismignore"])
        || ends(&[".yaml", ".yml", ".toml"]) && (1..64 << 10).contains(&file.size) && is_job()
}

/// A tree's `version` and `beam_version`.
pub(super) fn of(root: &Path, manifest: &Manifest, spec: &JobSpec) -> (String, Option<String>) {
    let mut counted = manifest.clone();
    counted.entries.retain(|file| !is_about_runs(root, file));
    let whole = counted.version();
    let apart =
        Vec::from_iter(aggregate_scripts(spec).filter(|script| !is_used(root, &counted, script)));
    counted.entries.retain(|file| !apart.contains(&&*file.path));
    (whole, (!apart.is_empty()).then(|| counted.version()))
}

/// Whether another file may load or run a script: it has its name as a word, other than in a call such as `sum(x)`.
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

/// What a sweep's aggregate brings and runs, and no beam does.
fn aggregate_scripts(spec: &JobSpec) -> impl Iterator<Item = &str> {
    let names = |command: &[String], path: &str| command.iter().any(|word| word.contains(path));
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
                    .any(|ending| path.ends_with(ending))
            });
        scripts.filter(move |path| {
            names(&aggregate.command, path)
                && !runners.iter().any(|runner| names(&runner.command, path))
        })
    })
}

/// Where it is the project that differs from an earlier one, names its likeliest file.
pub fn note_newest(submission: &Submission, project_changed: bool) {
    let files = submission
        .local
        .uploads
        .iter()
        .filter(|_| project_changed)
        .flat_map(|(root, manifest)| {
            manifest
                .files()
                .filter(|(_, file)| !is_about_runs(root.as_ref(), file))
        });
    if let Some((_, file)) = files.max_by_key(|(_, file)| file.modified) {
        super::note(&format!(
            "the project's newest file is {}; changes to files listed in .prismignore are ignored",
            file.path
        ));
    }
}
