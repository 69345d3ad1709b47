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
/// Path of the input file, relative to the working directory.
const INPUT: &str = ".stdin/input";
/// Mount point of a host file that is used instead of uploaded input.
pub const LARGE_INPUT: &str = ".stdin-data";

/// Shell code that turns standard input into a pipe. `cat | command` would turn the command's
/// signal into an exit code, and a named pipe cannot be opened as `/dev/stdin` once its writer
/// exits. This reuses the pipe that the shell creates for a here-document.
const PIPE_SCRIPT: &str = "exec 3<&0 4<<E

E
if [ -p /dev/fd/4 ] && command -v cat >/dev/null; then
    read -r _ <&4
    (cat <&3 4<&- 2>/dev/null &) >/dev/fd/4 && exec <&4
fi
exec 3<&- 4<&-
";

/// Shell code that reports a missing program or interpreter. For a missing interpreter, the shell
/// itself would report the script as missing.
const CHECK_PROGRAM_SCRIPT: &str = r#"lacks() { echo "program not found: $1" >&2; exit 127; }
[ -e "$1" ] || command -v "$1" >/dev/null || lacks "$1"
case $1 in ./*) (
    IFS='#! 	' read -r _ _ program _ <"$1"
    case $program in /*) [ -e "$program" ] || [ "$(head -c 2 "$1")" != '#!' ] || lacks "$program, which the first line of $1 names" ;; esac
) || exit ;; esac
"#;

impl Submission {
    /// Gives each task `input` as standard input, through a pipe if `is_pipe` is set and otherwise as a file.
    ///
    /// # Errors
    /// Fails if the input is too large or the job has no single command. The caller prefixes the
    /// message with "standard input".
    pub fn with_stdin(mut self, input: Vec<u8>, is_pipe: bool) -> Result<Self, String> {
        self.add(INPUT, 0o644, input);
        self.wrap_command(INPUT, is_pipe)
    }

    /// Like [`Submission::with_stdin`], but mounts a file of any size from the node that runs the job.
    ///
    /// # Errors
    /// Fails if the uploads are too large or the job has no single command.
    pub fn with_stdin_at(mut self, path: &str, is_pipe: bool) -> Result<Self, String> {
        // `has_stdin` checks for this file.
        self.add(INPUT, 0o644, Vec::new());
        self.spec.volumes.push(VolumeSpec {
            path: path.to_owned(),
            at: format!("{TASK_DIR}/{LARGE_INPUT}"),
            read_only: true,
        });
        self.wrap_command(LARGE_INPUT, is_pipe)
    }

    fn wrap_command(mut self, input: &str, is_pipe: bool) -> Result<Self, String> {
        let (Work::Array { command, .. } | Work::Map { command, .. }) = &mut self.spec.work else {
            return Err("can only be passed to a single command or script".to_owned());
        };
        let (program, root, shell) = if prism_types::is_default(&self.spec.attached.start) {
            // Shell-aware substitution depends on the program's name, so name the wrapper after the shell.
            let shell = shell_line::script_index(command).map(|_| command.remove(0));
            let name = shell.as_deref().and_then(|shell| shell.rsplit('/').next());
            let program = format!("{DIRECTORY}{}", name.unwrap_or("run"));
            command.insert(0, program.clone());
            (program, String::new(), shell)
        } else {
            (OUTER_WRAPPER.to_owned(), format!("{TASK_DIR}/"), None)
        };
        let shell = shell.map_or(String::new(), |shell| format!("set -- '{shell}' \"$@\"\n"));
        let pipe = if is_pipe { PIPE_SCRIPT } else { "" };
        let wrapper = format!(
            "#!/bin/sh\nexec <{root}{input}\nrm -rf {root}.stdin 2>/dev/null\n{shell}{CHECK_PROGRAM_SCRIPT}{pipe}exec \"$@\"\n"
        );
        self.add(&program, 0o755, wrapper.into_bytes());
        let total: u64 = self.blobs.values().map(|blob| blob.len() as u64).sum();
        match total > limits::CONTENTS_MAX {
            true => Err(too_large()),
            false => Ok(self),
        }
    }

    /// Whether the job's tasks have standard input.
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
        // Either every file has a timestamp or none does.
        if let Some(newest) = spec.file_times.iter().max().copied() {
            spec.file_times.push(newest);
        }
        self.blobs.insert(sha256, Arc::from(bytes));
    }
}

/// Returns the error for input that is too large to upload. The caller prefixes it with "standard input".
fn too_large() -> String {
    let max_mib = limits::CONTENTS_MAX >> 20;
    format!("is too large: the limit is {max_mib} MiB, including uploaded files")
}
