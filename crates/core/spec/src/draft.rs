//! Turns a validated spec into a [`Submission`] once the caller has read its files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::Name;

use crate::contents::{BlobCollector, map_lines, map_table};
use crate::error::{FieldLocation, SpecError, quoted};
use crate::job::{FileSpec, JobSpec, TaskSpec, Work};
use crate::lines::Lines;
use crate::sweep::{Aggregate, Dimension, Runner, SweepWork};
use crate::{limits, placeholder, table};

/// Maximum length of a formatted number, in bytes.
const NUMBER_MAX: usize = 32;

/// A validated job or sweep with its file contents.
#[derive(Clone, Debug, PartialEq)]
pub struct Submission {
    /// The spec, whose files refer to their contents by digest.
    pub spec: JobSpec,
    /// The contents, by SHA-256 in hexadecimal.
    pub blobs: BTreeMap<String, Arc<[u8]>>,
    /// Inputs that the submitting client has yet to read.
    pub local: crate::LocalInputs,
    /// The job's schedule. `None` runs it once, immediately.
    pub schedule: Option<crate::ScheduleSpec>,
}

/// A file that the spec references and the caller must read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredFile {
    /// Path relative to the spec's directory, without `..`. Symbolic links must not escape that directory.
    pub path: String,
    /// The field that references the file, for error messages.
    pub field: String,
    /// Maximum size in bytes.
    pub max_bytes: u64,
}

/// A validated job or sweep whose files have not been read yet.
#[derive(Debug)]
pub struct UnresolvedJob {
    pub(crate) spec: JobSpec,
    pub(crate) local: crate::LocalInputs,
    pub(crate) schedule: Option<crate::ScheduleSpec>,
    pub(crate) files: Vec<FileDraft>,
    pub(crate) program: Program,
    pub(crate) work: WorkDraft,
}

#[derive(Debug)]
pub(crate) enum WorkDraft {
    Array { count: u32 },
    List { tasks: Vec<ListedTask> },
    Map(MapDraft),
    Sweep(Box<SweepDraft>),
}

#[derive(Debug)]
pub(crate) struct ListedTask {
    pub(crate) name: Option<Name>,
    pub(crate) command: Option<Vec<String>>,
    pub(crate) env: BTreeMap<String, String>,
}

#[derive(Debug)]
pub(crate) enum MapDraft {
    Lines(Lines),
    File(FileDraft),
    /// A CSV or TSV file with a header.
    Table(FileDraft),
}

#[derive(Debug)]
pub(crate) struct SweepDraft {
    /// Empty if the sweep's own program is the only runner.
    pub(crate) runners: Vec<(String, Program)>,
    pub(crate) aggregate: Option<Program>,
    /// The sweep, with its runners and aggregate not yet filled in.
    pub(crate) work: SweepWork,
    pub(crate) at: FieldLocation,
}

/// Something that can be run: a command, a script, or both.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) command: Option<Vec<String>>,
    pub(crate) script: Option<FileDraft>,
    pub(crate) files: Vec<FileDraft>,
    pub(crate) at: FieldLocation,
}

#[derive(Debug)]
pub(crate) struct FileDraft {
    pub(crate) path: String,
    pub(crate) mode: Option<u32>,
    /// Inline content, or `None` if the caller must read the file.
    pub(crate) content: Option<Vec<u8>>,
    pub(crate) at: FieldLocation,
}

impl FileDraft {
    fn is_plain(&self) -> bool {
        self.content.is_none() && self.mode.is_none()
    }
}

impl Program {
    pub(crate) fn is_empty(&self) -> bool {
        self.command.is_none() && self.script.is_none()
    }

    fn all_files(&self) -> impl Iterator<Item = &FileDraft> {
        self.script.iter().chain(&self.files)
    }
}

impl UnresolvedJob {
    /// The distinct files that the caller must read before [`UnresolvedJob::resolve`].
    pub fn required_files(&self) -> Vec<RequiredFile> {
        let mut referenced: Vec<(&FileDraft, u64)> = Vec::new();
        let mut add = |file| referenced.push((file, limits::CONTENTS_MAX));
        self.program
            .all_files()
            .chain(&self.files)
            .for_each(&mut add);
        if let WorkDraft::Sweep(sweep) = &self.work {
            let programs = sweep.runners.iter().map(|(_, p)| p).chain(&sweep.aggregate);
            programs.flat_map(Program::all_files).for_each(&mut add);
        }
        if let WorkDraft::Map(MapDraft::File(file) | MapDraft::Table(file)) = &self.work {
            referenced.push((file, limits::LINES_BYTES_MAX as u64));
        }
        let mut seen = BTreeSet::new();
        referenced
            .into_iter()
            .filter(|(file, _)| file.content.is_none() && seen.insert(&file.path))
            .map(|(file, max_bytes)| RequiredFile {
                path: file.path.clone(),
                field: file.at.field.clone(),
                max_bytes,
            })
            .collect()
    }

    /// Replaces each `files` entry for a directory with the files in that directory.
    pub fn expand_dir(&mut self, dir: &str, files: &[String]) {
        let mut lists = vec![&mut self.files, &mut self.program.files];
        if let WorkDraft::Sweep(sweep) = &mut self.work {
            let programs = sweep.runners.iter_mut().map(|(_, program)| program);
            lists.extend(programs.chain(&mut sweep.aggregate).map(|p| &mut p.files));
        }
        for list in lists {
            let Some(at) = list
                .iter()
                .position(|f| f.path == dir && f.content.is_none())
            else {
                continue;
            };
            let dir_entry = list.remove(at);
            let known: BTreeSet<String> = list.iter().map(|f| f.path.clone()).collect();
            let more = files.iter().filter(|path| !known.contains(*path));
            list.extend(more.map(|path| FileDraft {
                path: path.clone(),
                mode: None,
                content: None,
                at: dir_entry.at.clone(),
            }));
        }
    }

    /// Returns the paths that [`Self::take_shared_files`] would take, and those of all other files.
    pub fn partition_paths(&self) -> (BTreeSet<String>, BTreeSet<String>) {
        let (shared, mut others): (Vec<&FileDraft>, Vec<&FileDraft>) =
            self.files.iter().partition(|file| file.is_plain());
        others.extend(self.program.all_files());
        if let WorkDraft::Sweep(sweep) = &self.work {
            let programs = sweep.runners.iter().map(|(_, p)| p).chain(&sweep.aggregate);
            others.extend(programs.flat_map(Program::all_files));
        }
        (
            shared.iter().map(|file| file.path.clone()).collect(),
            others.iter().map(|file| file.path.clone()).collect(),
        )
    }

    /// Removes and returns the shared files that have no inline content or explicit mode, so that
    /// the caller can upload them.
    pub fn take_shared_files(&mut self) -> Vec<String> {
        self.files
            .extract_if(.., |file| file.is_plain())
            .map(|file| file.path)
            .collect()
    }

    /// Builds the submission from the permission bits and contents of each required file, keyed by path.
    ///
    /// # Errors
    /// Fails if a file is missing or too large, two files of a task share a path, a script's type
    /// is unknown, a map file is empty, or a placeholder matches no parameter.
    pub fn resolve(
        self,
        contents: BTreeMap<String, (u32, Vec<u8>)>,
    ) -> Result<Submission, SpecError> {
        let mut spec = self.spec;
        let lines = match self.work {
            WorkDraft::Map(MapDraft::File(ref file)) => Some(map_lines(file, &contents)?),
            WorkDraft::Map(MapDraft::Table(ref file)) => {
                let table = map_table(file, &contents)?;
                spec.project.0.columns = table.columns;
                Some(table.rows)
            }
            _ => None,
        };
        let mut store = BlobCollector::new(contents);
        let mut files = store.add_all(&self.files)?;
        spec.work = match self.work {
            WorkDraft::Array { count } => {
                let command = store.command(&self.program, &mut files)?;
                Work::Array { command, count }
            }
            WorkDraft::List { tasks } => {
                let default_command = match self.program.is_empty() {
                    true => Vec::new(),
                    false => store.command(&self.program, &mut files)?,
                };
                let tasks = tasks.into_iter().map(|t| TaskSpec {
                    name: t.name,
                    command: t.command.unwrap_or_else(|| default_command.clone()),
                    env: t.env,
                });
                Work::List {
                    tasks: tasks.collect(),
                }
            }
            WorkDraft::Map(map) => {
                let command = store.command(&self.program, &mut files)?;
                let lines = match map {
                    MapDraft::Lines(lines) => lines,
                    MapDraft::File(_) | MapDraft::Table(_) => lines.unwrap_or_default(),
                };
                check_map(&command, &lines, &spec.project.columns, &self.program.at)?;
                Work::Map { command, lines }
            }
            WorkDraft::Sweep(draft) => Work::Sweep(sweep(
                *draft,
                &self.program,
                &mut store,
                &files,
                &spec.project.flags,
            )?),
        };
        check_path_conflicts(&files, &[], &self.program.at)?;
        spec.files = files;
        Ok(Submission {
            schedule: self.schedule,
            spec,
            blobs: store.into_blobs(),
            local: self.local,
        })
    }
}

fn check_map(
    command: &[String],
    lines: &Lines,
    columns: &[String],
    at: &FieldLocation,
) -> Result<(), SpecError> {
    if !columns.is_empty() {
        table::check_placeholders(command, columns, at)?;
    }
    let longest = lines.iter().map(str::len).max().unwrap_or(0);
    // The values of a row share its length.
    let share = longest / columns.len().max(1);
    check_command_size(command, at, |name| {
        match table::find_column(columns, name) {
            Some(_) => Some(share),
            None => (name == "item").then_some(longest),
        }
    })
}

fn sweep(
    draft: SweepDraft,
    sweep_program: &Program,
    store: &mut BlobCollector,
    shared: &[FileSpec],
    flags: &[String],
) -> Result<SweepWork, SpecError> {
    let mut work = draft.work;
    let single = [("main", sweep_program)];
    let named = draft.runners.iter().map(|(name, p)| (name.as_str(), p));
    let programs = named.chain(single.into_iter().filter(|_| draft.runners.is_empty()));
    for (name, program) in programs {
        let mut files = store.add_all(&program.files)?;
        let command = store.command(program, &mut files)?;
        check_placeholders(&command, &work, flags, &program.at)?;
        check_reserved_name(shared, &files, "params.json", &program.at)?;
        work.runners.push(Runner {
            name: name.to_owned(),
            command,
            files,
        });
    }
    if let Some(program) = &draft.aggregate {
        let mut files = store.add_all(&program.files)?;
        let command = store.command(program, &mut files)?;
        check_reserved_name(shared, &files, "results.json", &program.at)?;
        work.aggregate = Some(Aggregate { command, files });
    }
    if work.runners.is_empty() {
        return Err(draft
            .at
            .error("no runner: expected script, command or runners"));
    }
    Ok(work)
}

fn check_placeholders(
    command: &[String],
    work: &SweepWork,
    flags: &[String],
    at: &FieldLocation,
) -> Result<(), SpecError> {
    let parameters = work.parameters();
    let names: Vec<&str> = parameters.iter().map(String::as_str).collect();
    let optional = work
        .plan()
        .map(|plan| plan.optional(&work.space))
        .unwrap_or_default();
    let is_flag = |name: &str| flags.iter().any(|flag| flag == name);
    for arg in command {
        placeholder::check(arg, &names).map_err(|m| at.error(m))?;
        if let Some(name) =
            placeholder::names(arg).find(|name| optional.contains(name) && !is_flag(name))
        {
            return Err(at.error(format!(
                "the command uses {{{name}}}, which some points do not set: give it a default (`else` next to `when`, or in `space` for a list), or use {{args}} to pass each point's parameters"
            )));
        }
    }
    check_command_size(command, at, |name| {
        let (_, dimension) = work.space.iter().find(|(known, _)| known == name)?;
        Some(match dimension {
            Dimension::Choice(values) => values.iter().map(|v| v.len()).max().unwrap_or(0),
            _ => NUMBER_MAX,
        })
    })
}

/// Rejects a command that would exceed the argument size limit after substitution.
fn check_command_size(
    command: &[String],
    at: &FieldLocation,
    value: impl Fn(&str) -> Option<usize>,
) -> Result<(), SpecError> {
    let all = command
        .iter()
        .map(|arg| placeholder::length(arg, &value) + 1);
    let bytes: usize = all.sum();
    let limit = limits::ARGS_BYTES_MAX;
    match bytes > limit {
        true => Err(at.error(format!(
            "the command has {bytes} bytes of arguments after substituting the longest values; the limit is {limit}"
        ))),
        false => Ok(()),
    }
}

/// Rejects files that collide with the `reserved` file that Prism writes, or with each other.
fn check_reserved_name(
    shared: &[FileSpec],
    own: &[FileSpec],
    reserved: &str,
    at: &FieldLocation,
) -> Result<(), SpecError> {
    let mut all = shared.iter().chain(own);
    if all.any(|f| f.path == reserved || f.path.starts_with(&format!("{reserved}/"))) {
        return Err(at.error(format!(
            "{reserved} is reserved for a file that Prism writes: rename your file"
        )));
    }
    check_path_conflicts(shared, own, at)
}

/// Rejects duplicate paths within a list, and a path used as both a file and a directory. A
/// program's own file may override a shared one.
fn check_path_conflicts(
    shared: &[FileSpec],
    own: &[FileSpec],
    at: &FieldLocation,
) -> Result<(), SpecError> {
    for list in [shared, own] {
        let mut seen = BTreeSet::new();
        if let Some(duplicate) = list.iter().find(|f| !seen.insert(&f.path)) {
            return Err(at.error(format!(
                "the file {} is given twice",
                quoted(&duplicate.path)
            )));
        }
    }
    let all: BTreeSet<&str> = shared.iter().chain(own).map(|f| f.path.as_str()).collect();
    for path in &all {
        let parents = path.match_indices('/').map(|(i, _)| &path[..i]);
        if let Some(parent) = parents.into_iter().find(|p| all.contains(p)) {
            return Err(at.error(format!(
                "{} cannot be both a file and the directory of {}",
                quoted(parent),
                quoted(path)
            )));
        }
    }
    Ok(())
}
