//! Finds a stage's references to other stages, with their lines, before its files are read.

use crate::cursor::Cursor;
use crate::draft::{Program, UnresolvedJob, WorkDraft};
use crate::error::{FieldLocation, SpecError};
use crate::job::{JobSpec, TaskSpec, Work};
use crate::sweep::Runner;
use crate::{BestRef, JobInput, after_target};

/// The way in which a stage refers to another.
pub(super) enum ReferenceKind {
    After,
    Input(JobInput),
    Best(BestRef),
}

pub(super) struct StageReference {
    pub target: String,
    pub kind: ReferenceKind,
    pub at: FieldLocation,
}

/// The parts of a stage that the checks of the graph need.
pub(super) struct StageOutline {
    /// The spec with its commands and search space, but without files.
    pub spec: JobSpec,
    pub name_at: FieldLocation,
    pub references: Vec<StageReference>,
}

impl StageOutline {
    pub fn new(root: &Cursor<'_>, noun: &str, draft: &UnresolvedJob) -> Result<Self, SpecError> {
        let spec = JobSpec {
            work: commands(draft),
            ..draft.spec.clone()
        };
        if let Some(reference) = spec.best_ref_in_space() {
            let message = format!(
                "{reference} is not substituted in the space; use it in the command or in env"
            );
            return Err(root.error_below("space", message));
        }
        let locate = |field: &str, matches: &dyn Fn(&str) -> bool| {
            let start = root.get(field).unwrap_or(*root);
            find_text(&start, matches).unwrap_or_else(|| start.location())
        };
        let after = spec.after.iter().map(|entry| StageReference {
            target: after_target(entry).to_owned(),
            kind: ReferenceKind::After,
            at: locate("after", &|text| text == entry),
        });
        let inputs = spec.attached.job_inputs.iter().map(|input| StageReference {
            target: input.source.clone(),
            kind: ReferenceKind::Input(input.clone()),
            at: locate("inputs", &|text| text == input.source),
        });
        let best = spec.best_refs().into_iter().map(|reference| {
            let placeholder = reference.to_string();
            StageReference {
                target: reference.sweep.clone(),
                at: locate("", &|text| text.contains(&placeholder)),
                kind: ReferenceKind::Best(reference),
            }
        });
        let references = after.chain(inputs).chain(best).collect();
        Ok(Self {
            spec,
            name_at: root.require(noun)?.location(),
            references,
        })
    }
}

/// Work that has every command of the draft, though not in the form in which they run.
fn commands(draft: &UnresolvedJob) -> Work {
    let words = |program: &Program| program.command.clone().unwrap_or_default();
    match &draft.work {
        WorkDraft::Array { .. } | WorkDraft::Map(_) => Work::Array {
            command: words(&draft.program),
            count: 1,
        },
        WorkDraft::List { tasks } => Work::List {
            tasks: Vec::from_iter(tasks.iter().map(|task| TaskSpec {
                name: None,
                command: (task.command.clone()).unwrap_or_else(|| words(&draft.program)),
                env: task.env.clone(),
            })),
        },
        WorkDraft::Sweep(sweep) => {
            let runners = sweep.runners.iter().map(|(_, program)| program);
            let programs = runners.chain([&draft.program]).chain(&sweep.aggregate);
            let mut work = sweep.work.clone();
            work.runners = Vec::from_iter(programs.map(|program| Runner {
                name: String::new(),
                command: words(program),
                files: Vec::new(),
            }));
            Work::Sweep(work)
        }
    }
}

/// The location of the first matching string at or below `cursor`.
fn find_text(cursor: &Cursor<'_>, matches: &dyn Fn(&str) -> bool) -> Option<FieldLocation> {
    if let Some(text) = cursor.as_text() {
        return matches(text).then(|| cursor.location());
    }
    if cursor.is_table() {
        let mut entries = cursor.entries("a table").ok()?.iter();
        return entries.find_map(|entry| find_text(&cursor.enter(entry), matches));
    }
    if !cursor.is_list() {
        return None;
    }
    let mut items = cursor.items("a list", usize::MAX).ok()?;
    items.find_map(|item| find_text(&item, matches))
}
