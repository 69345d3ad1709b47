//! Collects a project's directory and environment for upload to a server.

mod activation;
pub mod environment;
mod job_words;
mod outputs;
mod packages;
pub mod scan;
pub mod search_paths;
pub mod upload;
mod uv;
mod uv_lock;
pub mod version;

use std::path::Path;
use std::sync::Arc;

use prism_spec::{JobSpec, Manifest, ManifestEntry, Submission, TASK_DIR};

const OWN_PARAMS: &str = "project: each beam's parameters are written to params.json, which would replace your file: rename it, or add it to .prismignore";

/// A line for people.
pub fn note(text: &str) {
    use std::io::Write;
    let _nobody_reads_it = writeln!(
        crate::stdio::stderr(),
        "{}",
        text.replace(char::is_control, "?")
    );
}

/// Says how far a long transfer is: each second on a terminal, seldom into a log.
pub struct Progress(std::time::Instant);

impl Progress {
    pub fn new() -> Self {
        Self(std::time::Instant::now() + std::time::Duration::from_millis(700))
    }

    pub fn tell(&mut self, what: &str, done: u64, total: u64) {
        use crate::output::human::size;
        let (now, is_terminal) = (
            std::time::Instant::now(),
            std::io::IsTerminal::is_terminal(&std::io::stderr()),
        );
        if now >= self.0 && total > 0 {
            self.0 = now + std::time::Duration::from_secs(if is_terminal { 1 } else { 10 });
            note(&format!("{what}: {} of {}", size(done), size(total)));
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

/// Reads what a job names beside `directory`: its environments, the `files` that are too large for a request, and its project, which is
/// without the job's own file.
///
/// # Errors
/// With the field that names what cannot be read.
pub fn read(
    submission: &mut Submission,
    directory: &Path,
    files: &[String],
    own_file: Option<&Path>,
) -> Result<(), String> {
    let folder = |name: &String| {
        directory
            .join(crate::volumes::with_home(name))
            .canonicalize()
            .ok()
            .filter(|path| path.is_dir())
            .ok_or_else(|| format!("project: there is no directory {name}"))
    };
    let root = submission.local.project.as_ref().map(folder).transpose()?;
    environment::find(submission, directory, root.as_deref())?;
    submission.local.project = root.as_ref().map(|root| root.display().to_string());
    search_paths::adapt(submission, |_| true);
    if !files.is_empty() {
        add_tree(
            submission,
            directory,
            scan::files(directory, files).map_err(|e| format!("files: {e}"))?,
            TASK_DIR,
        );
    }
    root.map_or(Ok(()), |root| {
        add_project(submission, root, directory, own_file)
    })
}

fn add_project(
    submission: &mut Submission,
    root: std::path::PathBuf,
    directory: &Path,
    own_file: Option<&Path>,
) -> Result<(), String> {
    refuse_moved_script(&submission.spec, directory, &root)?;
    let spec = &submission.spec;
    let places = spec
        .volume_mount_paths()
        .filter_map(|at| Some(root.join(Path::new(at).strip_prefix(TASK_DIR).ok()?)));
    let folders = spec
        .volumes
        .iter()
        .map(|volume| &volume.path)
        .chain(&submission.local.environments)
        .map(Into::into);
    let skipped = places
        .chain(folders)
        .chain(own_file.and_then(|file| file.canonicalize().ok()))
        .collect();
    let mut added = Vec::new();
    for environment in &submission.local.environments {
        let within = Path::new(environment)
            .strip_prefix(&root)
            .ok()
            .and_then(Path::to_str)
            .filter(|path| !path.is_empty());
        added.extend(within.map(|path| ManifestEntry {
            path: path.to_owned(),
            link: Some(environment.clone()),
            ..ManifestEntry::default()
        }));
    }
    let outputs = &spec.project.outputs.paths;
    // Empty, or a task would go on from the checkpoint of a run by hand.
    added.extend(
        outputs
            .iter()
            .flat_map(|path| outputs::folders(&root, path)),
    );
    let mut manifest = scan::project(&root, skipped, added).map_err(|e| format!("project: {e}"))?;
    if spec.sweep().is_some()
        && manifest
            .entries
            .iter()
            .any(|entry| entry.path == "params.json")
    {
        return Err(OWN_PARAMS.to_owned());
    }
    outputs::prepare(&root, outputs, &mut manifest);
    let versions = version::of(&root, &manifest, spec);
    add_tree(submission, &root, manifest, TASK_DIR);
    if let Some(tree) = submission.spec.project.trees.last_mut() {
        (tree.version, tree.beam_version) = versions;
    }
    Ok(())
}

/// A script of the project that would run at another place in it would import other modules.
fn refuse_moved_script(spec: &JobSpec, directory: &Path, root: &Path) -> Result<(), String> {
    let is_run = |file: &&prism_spec::FileSpec| {
        let is_script = file.mode & 0o100 != 0
            || [".py", ".sh", ".R", ".js"]
                .iter()
                .any(|ending| file.path.ends_with(ending));
        is_script
            && crate::lints::texts(spec).any(|word| word.trim_start_matches("./") == file.path)
    };
    let directory = directory.join(".").canonicalize().unwrap_or_default();
    for file in spec.files.iter().filter(is_run) {
        let whole = directory.join(&file.path);
        if let Ok(within) = whole.strip_prefix(root)
            && within != Path::new(&file.path)
            && whole.exists()
        {
            return Err(format!(
                "project: tasks start in {}, where the script's path is {}: submit from that directory, or use that path in `command`",
                root.display(),
                within.display()
            ));
        }
    }
    Ok(())
}
