//! Refuses uploads that an input from another job would hide from the tasks.

use std::fmt;

use prism_spec::{JobInput, Submission, TASK_DIR};

/// An uploaded file below the mount path of an input.
#[derive(Debug)]
pub struct HiddenUpload {
    input: JobInput,
    path: String,
}

impl fmt::Display for HiddenUpload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { input, path } = self;
        write!(
            f,
            "inputs: the outputs of {} are mounted at {}, which would hide the uploaded file {path}: give that input a different `at`",
            input.source, input.at
        )
    }
}

impl std::error::Error for HiddenUpload {}

/// Checks the files of a job after its directories, patterns and project have been read.
///
/// # Errors
/// Returns the first file that a task could not see.
pub fn check(submission: &Submission) -> Result<(), HiddenUpload> {
    let spec = &submission.spec;
    if spec.attached.job_inputs.is_empty() {
        return Ok(());
    }
    let mut paths = Vec::from_iter(spec.files.iter().map(|file| &file.path));
    for (_, manifest) in &submission.local.uploads {
        let sha256 = manifest.tree_at(TASK_DIR).sha256;
        let mut trees = spec.project.trees.iter();
        if trees.any(|tree| tree.at == TASK_DIR && tree.sha256 == sha256) {
            let entries = manifest.entries.iter();
            let files = entries.filter(|it| it.sha256.is_some() || it.link.is_some());
            paths.extend(files.map(|it| &it.path));
        }
    }
    for input in &spec.attached.job_inputs {
        if let Some(path) = paths.iter().find(|path| input.hides(path)) {
            let (input, path) = (input.clone(), (*path).clone());
            return Err(HiddenUpload { input, path });
        }
    }
    Ok(())
}
