//! Looks up file contents by path, stores them by digest and derives the command for a script.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::draft::{FileDraft, Program};
use crate::error::{SpecCause, SpecError, quoted};
use crate::job::FileSpec;
use crate::limits;
use crate::lines::Lines;
use crate::table::MapTable;

/// The file contents that were read, and the blobs that the spec uses.
pub(crate) struct BlobCollector {
    contents: BTreeMap<String, (u32, Vec<u8>)>,
    blobs: BTreeMap<String, Arc<[u8]>>,
    /// Cached digests by path, for files that are referenced more than once.
    digests: BTreeMap<String, String>,
    total: u64,
}

impl BlobCollector {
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

    pub(crate) fn add_all(&mut self, files: &[FileDraft]) -> Result<Vec<FileSpec>, SpecError> {
        files.iter().map(|file| self.add(file)).collect()
    }

    fn add(&mut self, file: &FileDraft) -> Result<FileSpec, SpecError> {
        let (disk_mode, bytes) = match (&file.content, self.contents.get(&file.path)) {
            (Some(content), _) => (0o644, content.as_slice()),
            (None, Some((mode, bytes))) => (*mode, bytes.as_slice()),
            (None, None) => {
                return Err(file
                    .at
                    .error(format!("{} was not read", quoted(&file.path))));
            }
        };
        // Preserve only whether the file is executable and whether it is owner-only, which some
        // programs require of keys. The other bits depend on the author's umask.
        let default_mode = match (disk_mode & 0o077, disk_mode & 0o111) {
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
            mode: file.mode.unwrap_or(default_mode),
            sha256,
            size,
        })
    }

    /// Returns a program's command, and adds its script to `files`.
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
        let mut file = self.add(clean.as_ref().unwrap_or(script))?;
        if clean.is_some() {
            // If the script is also listed in `files`, the converted copy replaces it.
            files.retain(|f| f.path != file.path);
        }
        let command = match &program.command {
            Some(command) => command.clone(),
            None => self.script_command(script, &mut file)?,
        };
        match files.iter().find(|f| f.path == file.path) {
            // The script is already listed in `files`.
            Some(same) if same.sha256 == file.sha256 => {}
            _ => files.push(file),
        }
        Ok(command)
    }

    /// Converts a script written on Windows for Linux. Returns `None` if no conversion is needed.
    fn cleaned(&self, script: &FileDraft) -> Option<FileDraft> {
        let (mode, content) = match (&script.content, self.contents.get(&script.path)) {
            (Some(content), _) => (None, content),
            (None, Some((mode, content))) => (Some(*mode), content),
            (None, None) => return None,
        };
        let content = crate::script::to_unix_format(&script.path, content)?;
        let executable_mode = mode.filter(|mode| mode & 0o111 != 0).map(|_| 0o755);
        Some(FileDraft {
            path: script.path.clone(),
            mode: script.mode.or(executable_mode),
            content: Some(content),
            at: script.at.clone(),
        })
    }

    /// Chooses a script's interpreter by extension, then by shebang line. A binary runs directly.
    fn script_command(
        &self,
        script: &FileDraft,
        file: &mut FileSpec,
    ) -> Result<Vec<String>, SpecError> {
        let path = file.path.clone();
        let content = self.blobs.get(&file.sha256).map_or(&[][..], |b| b);
        match crate::script::interpreter(&path, content) {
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
    prism_types::Digest::of(bytes).to_string()
}

/// Parses the lines of a map file. A trailing newline does not add an empty line.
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
        let max_mib = limits::LINES_BYTES_MAX >> 20;
        return fail(0, format!("larger than {max_mib} MiB"));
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
    Ok(lines.shrunk())
}

/// Parses a map file by column.
pub(crate) fn map_table(
    file: &FileDraft,
    contents: &BTreeMap<String, (u32, Vec<u8>)>,
) -> Result<MapTable, SpecError> {
    let name = quoted(&file.path);
    let Some((_, bytes)) = contents.get(&file.path) else {
        return Err(file.at.error(format!("{name}: was not read")));
    };
    let table = MapTable::read(bytes).map_err(|why| file.at.error(format!("{name}, {why}")))?;
    if table.rows.is_empty() {
        let why = format!("{name}: has no rows: expected a header and at least one row");
        return Err(file.at.error(why).with_cause(Some(SpecCause::EmptyList)));
    }
    Ok(table)
}

/// Splits a list into lines, or at NULs for the output of `find -print0`. Blank text has no items,
/// because `echo "$list"` prints a newline for an empty list.
pub fn items_of(text: &str) -> Box<dyn Iterator<Item = &str> + '_> {
    // UTF-16 text also ends with a NUL, and must not be split into single letters.
    let is_utf16 = text.contains("\0\n\0");
    if text.chars().all(|c| c.is_whitespace() || c == '\0') {
        Box::new(std::iter::empty())
    } else if text.ends_with('\0') && !is_utf16 {
        Box::new(text.split_terminator('\0'))
    } else {
        Box::new(text.lines())
    }
}
