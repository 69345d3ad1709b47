//! Provides standard input to tasks with an uploaded file and a wrapper script, which also works on older servers and
//! workers.

use std::sync::Arc;

use crate::contents::digest;
use crate::draft::Submission;
use crate::job::{FileSpec, VolumeSpec, Work};
use crate::{TASK_DIR, limits, shell_line};

/// Holds the input and its wrapper.
pub(crate) const DIRECTORY: &str = ".stdin/";
/// The wrapper of a job with start settings. The worker puts it before the entrypoint.
pub(crate) const OUTER_WRAPPER: &str = ".stdin/outer";
/// Where the input lies beneath the working directory.
const INPUT: &str = ".stdin/input";
/// Where a file of the machine is shown instead.
pub const LARGE_INPUT: &str = ".stdin-data";

/// Makes a pipe of standard input. `cat | command` would turn the command's signal into an exit code, and a named pipe cannot be opened as
/// `/dev/stdin` once its writer is gone; so this takes the pipe that the shell makes for a here-document.
const AS_PIPE: &str = "exec 3<&0 4<<E

E
if [ -p /dev/fd/4 ] && command -v cat >/dev/null; then
    read -r _ <&4
    (cat <&3 4<&- 2>/dev/null &) >/dev/fd/4 && exec <&4
fi
exec 3<&- 4<&-
";

/// Names what is missing of the command: of a script without its interpreter the shell would say that the script is.
const IS_THERE: &str = r#"lacks() { echo "program not found: $1" >&2; exit 127; }
[ -e "$1" ] || command -v "$1" >/dev/null || lacks "$1"
case $1 in ./*) (
    IFS='#! 	' read -r _ _ program _ <"$1"
    case $program in /*) [ -e "$program" ] || [ "$(head -c 2 "$1")" != '#!' ] || lacks "$program, which the first line of $1 names" ;; esac
) || exit ;; esac
"#;

impl Submission {
    /// Gives each task these bytes as its standard input: as a file, or as a pipe if they came by one.
    ///
    /// # Errors
    /// When they are too large, or the job says itself what each task runs: in words that follow "standard input".
    pub fn with_stdin(mut self, input: Vec<u8>, is_pipe: bool) -> Result<Self, String> {
        self.add(INPUT, 0o644, input);
        self.reading(INPUT, is_pipe)
    }

    /// The same with a file of the machine that runs it, of any size.
    ///
    /// # Errors
    /// As [`Submission::with_stdin`].
    pub fn with_stdin_at(mut self, path: &str, is_pipe: bool) -> Result<Self, String> {
        // `has_stdin` goes by this file.
        self.add(INPUT, 0o644, Vec::new());
        self.spec.volumes.push(VolumeSpec {
            path: path.to_owned(),
            at: format!("{TASK_DIR}/{LARGE_INPUT}"),
            read_only: true,
        });
        self.reading(LARGE_INPUT, is_pipe)
    }

    fn reading(mut self, input: &str, is_pipe: bool) -> Result<Self, String> {
        let (Work::Array { command, .. } | Work::Map { command, .. }) = &mut self.spec.work else {
            return Err("can only be passed to a single command or script".to_owned());
        };
        let (program, root, shell) = if prism_types::is_default(&self.spec.attached.start) {
            // Values are put into a line for a shell by what the program is called, so that this one is called the same.
            let shell = shell_line::line_in(command).map(|_| command.remove(0));
            let name = shell.as_deref().and_then(|shell| shell.rsplit('/').next());
            let program = format!("{DIRECTORY}{}", name.unwrap_or("run"));
            command.insert(0, program.clone());
            (program, String::new(), shell)
        } else {
            (OUTER_WRAPPER.to_owned(), format!("{TASK_DIR}/"), None)
        };
        let shell = shell.map_or(String::new(), |shell| format!("set -- '{shell}' \"$@\"\n"));
        let pipe = if is_pipe { AS_PIPE } else { "" };
        let starts = format!(
            "#!/bin/sh\nexec <{root}{input}\nrm -rf {root}.stdin 2>/dev/null\n{shell}{IS_THERE}{pipe}exec \"$@\"\n"
        );
        self.add(&program, 0o755, starts.into_bytes());
        let total: u64 = self.blobs.values().map(|blob| blob.len() as u64).sum();
        match total > limits::CONTENTS_MAX {
            true => Err(too_large()),
            false => Ok(self),
        }
    }

    /// Whether its tasks were given some.
    pub fn has_stdin(&self) -> bool {
        self.spec.files.iter().any(|file| file.path == INPUT)
    }

    fn add(&mut self, path: &str, mode: u32, bytes: Vec<u8>) {
        let spec = &mut self.spec;
        let sha256 = digest(&bytes);
        spec.files.push(FileSpec {
            path: path.to_owned(),
            mode,
            sha256: sha256.clone(),
            size: bytes.len() as u64,
        });
        // Files have times all together or not at all.
        if let Some(newest) = spec.file_times.iter().max().copied() {
            spec.file_times.push(newest);
        }
        self.blobs.insert(sha256, Arc::from(bytes));
    }
}

/// What is said of input that is too large to be sent along, after "standard input".
fn too_large() -> String {
    let most = limits::CONTENTS_MAX >> 20;
    format!("is too large: the limit is {most} MiB, including uploaded files")
}
