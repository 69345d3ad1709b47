//! Looks up file contents by path, stores them by digest and derives the command for a script.

use std::collections::BTreeMap;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::draft::{FileDraft, Program};
use crate::error::{SpecCause, SpecError, quoted};
use crate::job::FileSpec;
use crate::limits;
use crate::lines::Lines;

/// What has been read, and what of it is used.
pub(crate) struct Store {
    contents: BTreeMap<String, (u32, Vec<u8>)>,
    blobs: BTreeMap<String, Arc<[u8]>>,
    /// Files that were read once and named more often.
    digests: BTreeMap<String, String>,
    total: u64,
}

impl Store {
    pub(crate) fn new(contents: BTreeMap<String, (u32, Vec<u8>)>) -> Self {
        Self {
            contents,
            blobs: BTreeMap::new(),
            digests: BTreeMap::new(),
            total: 0,
        }
    }

    /// The contents that are used, by digest.
    pub(crate) fn into_blobs(self) -> BTreeMap<String, Arc<[u8]>> {
        self.blobs
    }

    pub(crate) fn all(&mut self, files: &[FileDraft]) -> Result<Vec<FileSpec>, SpecError> {
        files.iter().map(|file| self.take(file)).collect()
    }

    fn take(&mut self, file: &FileDraft) -> Result<FileSpec, SpecError> {
        let (disk_mode, bytes) = match (&file.content, self.contents.get(&file.path)) {
            (Some(content), _) => (0o644, content.as_slice()),
            (None, Some((mode, bytes))) => (*mode, bytes.as_slice()),
            (None, None) => {
                return Err(file
                    .at
                    .error(format!("{} was not read", quoted(&file.path))));
            }
        };
        // Only whether it may be run, and whether it is nobody else's, as some programs ask of a key: the rest of the bits depends on the
        // umask of the one who made the file.
        let usual = match (disk_mode & 0o077, disk_mode & 0o111) {
            (0, _) => disk_mode & 0o700,
            (_, 0) => 0o644,
            _ => 0o755,
        };
        let size = bytes.len() as u64;
        let known = self
            .digests
            .get(&file.path)
            .filter(|_| file.content.is_none());
        let sha256 = known.cloned().unwrap_or_else(|| digest(bytes));
        if !self.blobs.contains_key(&sha256) {
            self.total += size;
            if self.total > limits::CONTENTS_MAX {
                return Err(file.at.error(format!(
                    "adding {} makes the files larger than {} MiB: mount large data with `volumes`, or put it in the image",
                    quoted(&file.path),
                    limits::CONTENTS_MAX >> 20
                )));
            }
            self.blobs.insert(sha256.clone(), bytes.into());
        }
        if file.content.is_none() {
            self.digests.insert(file.path.clone(), sha256.clone());
        }
        Ok(FileSpec {
            path: file.path.clone(),
            mode: file.mode.unwrap_or(usual),
            sha256,
            size,
        })
    }

    /// The command of a program; its script joins `files`.
    pub(crate) fn command(
        &mut self,
        program: &Program,
        files: &mut Vec<FileSpec>,
    ) -> Result<Vec<String>, SpecError> {
        let Some(script) = &program.script else {
            let missing = || program.at.error("expected a command or a script");
            return program.command.clone().ok_or_else(missing);
        };
        let clean = self.cleaned(script);
        let mut file = self.take(clean.as_ref().unwrap_or(script))?;
        if clean.is_some() {
            // Named among the files as well, it is still one file.
            files.retain(|f| f.path != file.path);
        }
        let command = match &program.command {
            Some(command) => command.clone(),
            None => self.script_command(script, &mut file)?,
        };
        match files.iter().find(|f| f.path == file.path) {
            // Named as a script and once more among the files.
            Some(same) if same.sha256 == file.sha256 => {}
            _ => files.push(file),
        }
        Ok(command)
    }

    /// The script for Linux, if it was written on Windows.
    fn cleaned(&self, script: &FileDraft) -> Option<FileDraft> {
        let (mode, content) = match (&script.content, self.contents.get(&script.path)) {
            (Some(content), _) => (None, content),
            (None, Some((mode, content))) => (Some(*mode), content),
            (None, None) => return None,
        };
        let content = crate::script::for_linux(&script.path, content)?;
        let may_run = mode.filter(|mode| mode & 0o111 != 0).map(|_| 0o755);
        Some(FileDraft {
            path: script.path.clone(),
            mode: script.mode.or(may_run),
            content: Some(content),
            at: script.at.clone(),
        })
    }

    /// How a script runs: by its ending, else by its first line, else as the program that it is.
    fn script_command(
        &self,
        script: &FileDraft,
        file: &mut FileSpec,
    ) -> Result<Vec<String>, SpecError> {
        let path = file.path.clone();
        let content = self.blobs.get(&file.sha256).map_or(&[][..], |b| b);
        match crate::script::runner(&path, content) {
            Ok(Some(mut command)) => {
                command.push(path);
                Ok(command)
            }
            Ok(None) => {
                file.mode |= 0o111;
                Ok(vec![format!("./{path}")])
            }
            Err(()) => Err(script.at.error(format!(
                "cannot determine how to run {}: expected a .py or .sh extension, a #! line, or a command",
                quoted(&path)
            ))),
        }
    }
}

/// SHA-256 in hexadecimal.
pub(crate) fn digest(bytes: &[u8]) -> String {
    use std::fmt::Write;
    let mut text = String::with_capacity(64);
    for byte in Sha256::digest(bytes) {
        write!(text, "{byte:02x}").expect("writing to a string cannot fail");
    }
    text
}

/// The lines of a map file. The end of the last line does not begin another.
pub(crate) fn map_lines(
    file: &FileDraft,
    contents: &BTreeMap<String, (u32, Vec<u8>)>,
) -> Result<Lines, SpecError> {
    let fail = |line: usize, why: String| {
        let name = quoted(&file.path);
        Err(file.at.error(match line {
            0 => format!("{name}: {why}"),
            n => format!("{name}, line {n}: {why}"),
        }))
    };
    let Some((_, bytes)) = contents.get(&file.path) else {
        return fail(0, "was not read".to_owned());
    };
    if bytes.len() > limits::LINES_BYTES_MAX {
        let most = limits::LINES_BYTES_MAX >> 20;
        return fail(0, format!("larger than {most} MiB"));
    }
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text.strip_prefix('\u{feff}').unwrap_or(text),
        Err(e) => {
            let before = &bytes[..e.valid_up_to()];
            let line = before.iter().filter(|b| **b == b'\n').count() + 1;
            return fail(line, "not UTF-8".to_owned());
        }
    };
    let mut lines = Lines::default();
    for (i, line) in items_of(text).enumerate() {
        if i == limits::LISTED_MAX {
            return fail(0, format!("more than {i} lines"));
        }
        if line.len() > limits::LINE_MAX {
            return fail(i + 1, format!("longer than {} KiB", limits::LINE_MAX >> 10));
        }
        if line.contains('\0') {
            return fail(i + 1, "contains a NUL byte".to_owned());
        }
        lines.push(line);
    }
    if lines.is_empty() {
        let why = format!(
            "{}: has no lines: expected at least one",
            quoted(&file.path)
        );
        return Err(file.at.error(why).with_cause(Some(SpecCause::EmptyList)));
    }
    Ok(lines.fit())
}

/// The items of a list: its lines, or what `find -print0` wrote. None if all are blank, as `echo "$list"` prints an empty list.
pub fn items_of(text: &str) -> Box<dyn Iterator<Item = &str> + '_> {
    // That ends with a NUL too, and is not to be taken for a list of letters.
    let is_utf16 = text.contains("\0\n\0");
    if text.chars().all(|c| c.is_whitespace() || c == '\0') {
        Box::new(std::iter::empty())
    } else if text.ends_with('\0') && !is_utf16 {
        Box::new(text.split_terminator('\0'))
    } else {
        Box::new(text.lines())
    }
}
