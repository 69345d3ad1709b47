//! Collects a project's directory and environment for upload to a server.

mod activation;
mod base_packages;
mod bytecode;
pub mod environment;
mod hashing;
pub mod hidden_uploads;
mod job_words;
mod outputs;
mod packages;
mod portability;
pub mod scan;
pub mod search_paths;
pub mod upload;
mod uv;
mod uv_lock;
pub mod version;

use std::path::Path;
use std::sync::Arc;

use prism_spec::{JobSpec, Manifest, ManifestEntry, Submission, TASK_DIR};

pub use scan::ProjectScans;

const PARAMS_CONFLICT: &str = "project: each beam's parameters are written to params.json, which would replace your file: rename it, or add it to .prismignore";

/// Prints a line to stderr, replacing control characters.
pub fn note(text: &str) {
    use std::io::Write;
    let _ = writeln!(
        crate::stdio::stderr(),
        "{}",
        crate::hide_secrets(text).replace(char::is_control, "?")
    );
}

/// Reports the progress of a long transfer: every second on a terminal, otherwise every ten seconds.
pub struct Progress(std::time::Instant);

impl Progress {
    pub fn new() -> Self {
        Self(std::time::Instant::now() + std::time::Duration::from_millis(700))
    }

    pub fn report(&mut self, label: &str, done: u64, total: u64) {
        use crate::output::human::size;
        let (now, is_terminal) = (
            std::time::Instant::now(),
            std::io::IsTerminal::is_terminal(&std::io::stderr()),
        );
        if now >= self.0 && total > 0 {
            self.0 = now + std::time::Duration::from_secs(if is_terminal { 1 } else { 10 });
            note(&format!("{label}: {} of {}", size(done), size(total)));
        }
    }
}

fn add_tree(submission: &mut Submission, root: &Path, manifest: Manifest, at: &str) {
    submission.spec.project.trees.push(manifest.tree_at(at));
    submission
        .local
        .uploads
        .push((root.display().to_string(), Arc::new(manifest)));
}

/// Turns the inline files into the topmost tree. Their contents stay in `blobs` for the upload.
///
/// # Errors
/// If two paths conflict, or one is also among the `uploaded` files.
pub fn move_files_to_tree(
    submission: &mut Submission,
    directory: &Path,
    uploaded: &[String],
) -> Result<(), String> {
    let files = std::mem::take(&mut submission.spec.files);
    if let Some(file) = files.iter().find(|file| uploaded.contains(&file.path)) {
        return Err(format!("{} is listed twice", file.path));
    }
    if !files.is_empty() {
        add_tree(submission, directory, Manifest::of_files(files)?, TASK_DIR);
        submission.spec.project.trees.rotate_right(1);
    }
    Ok(())
}

/// Collects a job's local inputs relative to `directory`: environments, `files` too large to
/// inline, the `links` among the files, and the project without the job file.
///
/// # Errors
/// Fails if an input cannot be read. The message names the field.
pub fn read(
    submission: &mut Submission,
    directory: &Path,
    files: &[String],
    links: Vec<ManifestEntry>,
    job_file: Option<&Path>,
    scans: &mut ProjectScans,
) -> Result<(), String> {
    let resolve_dir = |name: &String| {
        directory
            .join(crate::volumes::expand_home(name))
            .canonicalize()
            .ok()
            .filter(|path| path.is_dir())
            .ok_or_else(|| format!("project: there is no directory {name}"))
    };
    let root = submission
        .local
        .project
        .as_ref()
        .map(resolve_dir)
        .transpose()?;
    environment::find(submission, directory, root.as_deref())?;
    portability::check(std::env::consts::OS, &submission.local.environments)?;
    submission.local.project = root.as_ref().map(|root| root.display().to_string());
    search_paths::adapt(submission, |_| true);
    // Only a tree can hold links, even if their targets are inline.
    if !files.is_empty() || !links.is_empty() {
        let mut manifest = scan::files(directory, files).map_err(|e| format!("files: {e}"))?;
        manifest.entries.extend(links);
        manifest.entries.sort_by(|a, b| a.path.cmp(&b.path));
        add_tree(submission, directory, manifest, TASK_DIR);
    }
    root.map_or(Ok(()), |root| {
        add_project(submission, root, directory, job_file, scans)
    })
}

fn add_project(
    submission: &mut Submission,
    root: std::path::PathBuf,
    directory: &Path,
    job_file: Option<&Path>,
    scans: &mut ProjectScans,
) -> Result<(), String> {
    reject_moved_script(&submission.spec, directory, &root)?;
    let spec = &submission.spec;
    let mount_points = spec
        .volume_mount_paths()
        .filter_map(|at| Some(root.join(Path::new(at).strip_prefix(TASK_DIR).ok()?)));
    let mounted_dirs = spec
        .volumes
        .iter()
        .map(|volume| &volume.path)
        .chain(&submission.local.environments)
        .map(Into::into);
    let skipped = mount_points
        .chain(mounted_dirs)
        .chain(job_file.and_then(|file| file.canonicalize().ok()))
        .collect();
    let mut added = Vec::new();
    for environment in &submission.local.environments {
        let relative = Path::new(environment)
            .strip_prefix(&root)
            .ok()
            .and_then(Path::to_str)
            .filter(|path| !path.is_empty());
        added.extend(relative.map(|path| ManifestEntry {
            path: path.to_owned(),
            link: Some(environment.clone()),
            ..ManifestEntry::default()
        }));
    }
    let outputs = &spec.project.outputs.paths;
    // Output directories start empty, so that a task does not resume from a manual run's checkpoint.
    added.extend(
        outputs
            .iter()
            .flat_map(|path| outputs::dir_skeleton(&root, path)),
    );
    let mut manifest = scans
        .project(&root, skipped, added)
        .map_err(|e| format!("project: {e}"))?;
    if spec.sweep().is_some()
        && manifest
            .entries
            .iter()
            .any(|entry| entry.path == "params.json")
    {
        return Err(PARAMS_CONFLICT.to_owned());
    }
    outputs::prepare(&root, outputs, &mut manifest);
    let versions = version::compute(&root, &manifest, spec);
    add_tree(submission, &root, manifest, TASK_DIR);
    if let Some(tree) = submission.spec.project.trees.last_mut() {
        (tree.version, tree.beam_version) = versions;
    }
    Ok(())
}

/// Rejects a script that would run from a different path in the project, where it would import different modules.
fn reject_moved_script(spec: &JobSpec, directory: &Path, root: &Path) -> Result<(), String> {
    let is_run = |file: &&prism_spec::FileSpec| {
        let is_script = file.mode & 0o100 != 0
            || [".py", ".sh", ".R", ".js"]
                .iter()
                .any(|extension| file.path.ends_with(extension));
        is_script
            && crate::lints::command_and_env_texts(spec)
                .any(|word| word.trim_start_matches("./") == file.path)
    };
    let directory = directory.join(".").canonicalize().unwrap_or_default();
    for file in spec.files.iter().filter(is_run) {
        let absolute = directory.join(&file.path);
        if let Ok(relative) = absolute.strip_prefix(root)
            && relative != Path::new(&file.path)
            && absolute.exists()
        {
            return Err(format!(
                "project: tasks start in {}, where the script's path is {}: submit from that directory, or use that path in `command`",
                root.display(),
                relative.display()
            ));
        }
    }
    Ok(())
}
