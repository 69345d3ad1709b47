//! Notices local files that a command names, but that its work does not get. Every kind of work
//! finds them with [`named_files`]. This is a warning, because the node or image may have them too.

use std::path::{Path, PathBuf};

use prism_compose::{ComposeNode, ComposeProject};
use prism_spec::{ImageRef, Submission, TASK_DIR, Work};

use crate::missing_files::enclosing_venv;
use crate::output::text::quoted;
use crate::script_file::{is_script, relative_to_cwd};
use crate::volumes;

/// Official images that hold only an operating system or a language, and so none of the user's files.
const STOCK_IMAGES: &[&str] = &[
    "alpine", "bash", "busybox", "debian", "fedora", "golang", "julia", "node", "perl", "php",
    "python", "r-base", "ruby", "rust", "ubuntu",
];

fn is_stock_image(image: &str) -> bool {
    let name = image
        .trim_start_matches("docker.io/")
        .trim_start_matches("library/");
    name.split([':', '@'])
        .next()
        .is_some_and(|it| STOCK_IMAGES.contains(&it))
        && !name.contains('/')
}

/// Returns the files in `directory` that a command names by relative path. An absolute path would
/// not refer to an upload.
pub fn named_files<'a>(
    command: impl IntoIterator<Item = &'a String>,
    directory: &Path,
) -> Vec<String> {
    let is_separator = |c: char| c.is_whitespace() || "='\";".contains(c);
    let words = command
        .into_iter()
        .flat_map(|word| word.split(is_separator).chain([word.as_str()]))
        .filter(|word| !word.starts_with('/'));
    let mut files = Vec::new();
    for path in words.filter_map(|word| relative_to_cwd(Path::new(word))) {
        if !files.contains(&path) && directory.join(&path).is_file() {
            files.push(path);
        }
    }
    files
}

/// The scripts among [`named_files`]. A command that changes its directory means other files.
pub fn named_scripts(command: &[String], directory: &Path) -> Vec<String> {
    if command
        .iter()
        .any(|it| it.split([' ', '\n', ';', '(']).any(|word| word == "cd"))
    {
        return Vec::new();
    }
    let mut files = named_files(command, directory);
    files.retain(|path| is_script(&directory.join(path)));
    files
}

/// Whether the work gets the file, by upload or through a mount.
fn is_provided(submission: &Submission, directory: &Path, path: &str) -> bool {
    let (spec, inside) = (&submission.spec, Path::new(TASK_DIR).join(path));
    let aggregate = spec.sweep().and_then(|it| it.aggregate.as_ref());
    let of_runners = spec
        .sweep()
        .into_iter()
        .flat_map(|it| &it.runners)
        .flat_map(|it| &it.files);
    let mut inline = spec
        .files
        .iter()
        .chain(of_runners)
        .chain(aggregate.into_iter().flat_map(|it| &it.files));
    let mut in_trees = submission
        .local
        .uploads
        .iter()
        .flat_map(|(_, tree)| &tree.entries);
    let inputs = spec.attached.job_inputs.iter().map(|it| &*it.at);
    inline.any(|file| file.path == path)
        || in_trees
            .any(|it| it.path == path || it.link.is_some() && Path::new(path).starts_with(&it.path))
        || spec
            .volume_mount_paths()
            .chain(inputs)
            .any(|at| inside.starts_with(at))
        || volumes::is_mounted(spec, &directory.join(path))
        || spec
            .volumes
            .iter()
            .any(|it| Path::new(&it.path).join(path).exists())
}

/// The warning for a spec file in `directory`, of a job, sweep, stage, schedule, workload or agent.
pub fn file_warning(submission: &Submission, directory: &Path) -> Option<String> {
    let spec = &submission.spec;
    if submission.local.build.is_some()
        || matches!(&spec.image, ImageRef::Named(it) if !is_stock_image(it))
    {
        return None;
    }
    let project = submission.local.project.as_ref();
    let directory = project.map_or(directory, Path::new);
    let commands: Vec<&Vec<String>> = match &spec.work {
        Work::Array { command, .. } | Work::Map { command, .. } => vec![command],
        Work::List { tasks } => tasks
            .iter()
            .take(LISTED_TASKS_MAX)
            .map(|it| &it.command)
            .collect(),
        Work::Sweep(sweep) => {
            let runners = sweep.runners.iter().map(|it| &it.command);
            runners
                .chain(sweep.aggregate.iter().map(|it| &it.command))
                .collect()
        }
    };
    let mut missing = Vec::from_iter(
        commands
            .into_iter()
            .flat_map(|it| named_scripts(it, directory)),
    );
    missing.sort_unstable();
    missing.dedup();
    missing.retain(|path| {
        !is_provided(submission, directory, path) && enclosing_venv(directory, path).is_none()
    });
    let files = (!missing.is_empty()).then(|| missing.join(", "))?;
    let fix = match project {
        Some(_) => format!("the project skips ignored files, so add `files: [{files}]`"),
        None => format!("add `files: [{files}]` or `project: .`"),
    };
    Some(warning(spec.name.as_str(), &files, &fix))
}

/// The tasks of a long list usually run the same script.
const LISTED_TASKS_MAX: usize = 100;

fn warning(subject: &str, files: &str, fix: &str) -> String {
    format!("warning: the command of {subject} names {files}, which is not uploaded; {fix}")
}

/// The warnings for a job from the command line, which also cover data files.
pub fn command_line_warnings(submission: &Submission) -> Vec<String> {
    let (spec, here) = (&submission.spec, Path::new("."));
    let (Work::Array { command, .. } | Work::Map { command, .. }) = &spec.work else {
        return Vec::new();
    };
    if spec.has_project() {
        return Vec::from_iter(file_warning(submission, here));
    }
    let is_local_only =
        |path: &str| Path::new(path).is_file() && !is_provided(submission, here, path);
    let mut warnings = Vec::new();
    // A command such as `rm -f {item}` would succeed even without the files.
    if let Work::Map { lines, .. } = &spec.work
        && let Some(item) = lines
            .get(0)
            .filter(|item| spec.volumes.is_empty() && !item.starts_with('/'))
        && relative_to_cwd(Path::new(item)).is_some_and(|path| is_local_only(&path))
    {
        warnings.push(format!(
            "items such as {} are local files that tasks cannot access: mount their directory with --volume",
            quoted(item)
        ));
    }
    let mut missing = named_files(command, here);
    missing.retain(|path| is_local_only(path));
    if !missing.is_empty() {
        let flag = |path: &String| match enclosing_venv(here, path) {
            Some(dir) => format!("--volume {}", quoted(dir)),
            None => format!("--file {}", quoted(path)),
        };
        warnings.push(format!(
            "the command mentions files that are not uploaded: {}; to include them, add {}",
            missing.join(", "),
            Vec::from_iter(missing.iter().map(flag)).join(" ")
        ));
    }
    warnings
}

/// The warnings for the services of a Compose project in `directory`.
pub fn stack_warnings(project: &ComposeProject, directory: &Path) -> Vec<String> {
    let of_service = |(name, service): (&str, &ComposeNode)| {
        let has_own_files = ["build", "configs", "volumes_from"]
            .iter()
            .any(|it| service.get(it).is_some());
        service
            .str_of("image")
            .filter(|it| is_stock_image(it) && !has_own_files)?;
        let words = ["entrypoint", "command"]
            .into_iter()
            .flat_map(|it| service.items_of(it));
        let sources = service
            .items_of("volumes")
            .iter()
            .filter_map(|it| it.str_of("source"));
        let sources: Vec<PathBuf> = sources.map(|it| directory.join(it)).collect();
        let is_mounted = |path: &str| {
            let covers =
                |it: &PathBuf| directory.join(path).starts_with(it) || it.join(path).exists();
            sources.iter().any(covers)
        };
        let scripts = named_scripts(
            &Vec::from_iter(words.filter_map(ComposeNode::to_text)),
            directory,
        );
        let path = scripts.into_iter().find(|it| !is_mounted(it))?;
        let target = Path::new(service.str_of("working_dir").unwrap_or("/")).join(&path);
        let fix = format!("mount it with `volumes: [./{path}:{}]`", target.display());
        Some(warning(&format!("service {name}"), &path, &fix))
    };
    project.services().filter_map(of_service).collect()
}

#[cfg(test)]
mod tests;
