//! Explains why a program was not found when it was not uploaded or is not visible in the sandbox.

use std::path::{Path, PathBuf};

use prism_runtime::{Image, Isolation, Program};

use super::shortage::PendingStart;

/// The working directory of runs, where files that are sent lie.
const WORK: &str = "/work";

/// Extends `why`, the message for an absent program, with advice if the program was not uploaded or
/// is not visible in the sandbox.
pub fn explained(asked: &PendingStart, why: &str) -> Option<String> {
    let (program, isolation, has_image) = match asked {
        PendingStart::Launch(launch) => {
            let has_image = launch.image != Image::Host;
            (launch.program.as_ref()?, launch.isolation, has_image)
        }
        PendingStart::Exec(exec, _) => (&exec.program, Isolation::Sandboxed, false),
        PendingStart::Stopped | PendingStart::Returned => return None,
    };
    let (_, command) = prism_types::split_user(&program.argv);
    let name = prism_types::Login::split(command).1.first()?;
    let is_task = matches!(asked, PendingStart::Launch(_));
    if is_sent(program, name) {
        let sent = match is_task {
            true => "a task has only the files listed in its job: add it to `files:`",
            false => "a sandbox has only the files that were copied into it: `prismctl sandbox cp`",
        };
        return Some(format!("{why}; {sent}"));
    }
    if isolation != Isolation::Sandboxed {
        return None;
    }
    let place = on_machine(program, name)?;
    // Without an image it would have been seen.
    let has_image = has_image
        || !is_task
            && place
                .canonicalize()
                .is_ok_and(|real| real.starts_with("/usr"))
            && place.starts_with("/usr");
    let place = match place.as_path() == Path::new(name) {
        true => "it".to_owned(),
        false => place.display().to_string(),
    };
    let seen = match has_image {
        true => "its image",
        false => "the host's /usr",
    };
    let (files, advice) = match is_task {
        true => (
            "the files listed in its job",
            "add the required files to `files:`, or run with `isolation: none`",
        ),
        false => ("the files copied into it", "copy it: `prismctl sandbox cp`"),
    };
    Some(format!(
        "{why}; {place} exists on the host, but a sandbox sees only {seen} and {files}: {advice}"
    ))
}

/// Whether a program is looked for among the files that were sent. One with blanks is rather a whole line than the name of a file.
fn is_sent(program: &Program, name: &str) -> bool {
    let is_work = |path: &Path| path.starts_with(WORK);
    let cwd = Path::new(&program.cwd);
    let is_name = name.contains('/') && !name.contains(char::is_whitespace);
    is_name && is_work(&Path::new(WORK).join(cwd).join(name))
}

/// Where the machine has it.
fn on_machine(program: &Program, name: &str) -> Option<PathBuf> {
    let dirs = match name.contains('/') {
        true => "/",
        false => program.env.get("PATH").unwrap_or_default(),
    };
    let mut places = dirs.split(':').map(|dir| Path::new(dir).join(name));
    places.find(|place| place.is_absolute() && place.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_line_is_not_taken_for_a_file_that_was_not_sent() {
        let program = Program {
            argv: Vec::new(),
            env: prism_types::Env::default(),
            cwd: WORK.to_owned(),
            stdin: false,
            tty: None,
        };
        assert!(is_sent(&program, "./fit"));
        assert!(!is_sent(&program, "sort data/a.csv"));
    }
}
