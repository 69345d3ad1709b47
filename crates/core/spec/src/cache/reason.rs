//! The reasons that users see for a stage that runs or is cached.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::TASK_DIR;

/// Maximum number of causes in the text of a reason.
const SHOWN_MAX: usize = 5;

prism_types::named_enum! {
    /// The kind of a [`RunCause`].
    CauseKind {
        /// No earlier run has a job of the stage.
        FirstRun = "first_run",
        /// The cache is switched off.
        Disabled = "disabled",
        /// The subject is a field that gives tasks access to data outside the key.
        External = "external",
        /// The subject is an image or an input whose version is unknown.
        Unpinned = "unpinned",
        /// The command changed.
        Command = "command",
        /// The subject is a variable that changed.
        Variable = "variable",
        /// The subject is a file that changed, or the working directory if the file is unknown.
        File = "file",
        /// The subject is the mount path of an input that changed.
        Input = "input",
        /// The image changed.
        Image = "image",
        /// A node that ran the earlier job has installed programs since.
        HostPrograms = "host_programs",
        /// The subject is another field that changed.
        Setting = "setting",
        /// A job in `after` ran again, and the stage can see its side effects.
        Upstream = "upstream",
        /// The list of tasks changed. The subject is the number of new tasks, if known.
        Tasks = "tasks",
        /// The earlier job did not complete. The subject is the number of such tasks, if known.
        Incomplete = "incomplete",
        /// The subject is the number of tasks whose saved outputs are gone.
        OutputsMissing = "outputs_missing",
        /// The jobs of the earlier runs were removed.
        JobRemoved = "job_removed",
        /// In a dry run, the subject is an upstream stage whose results are not known yet.
        Pending = "pending",
    }
}

/// One cause for running a stage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RunCause {
    /// The kind of the cause.
    pub kind: CauseKind,
    /// The name or number that [`CauseKind`] describes. Empty if there is none.
    pub subject: String,
}

impl RunCause {
    /// Creates a cause with a subject.
    pub fn new(kind: CauseKind, subject: impl ToString) -> Self {
        let subject = subject.to_string();
        Self { kind, subject }
    }
}

impl From<CauseKind> for RunCause {
    fn from(kind: CauseKind) -> Self {
        Self::new(kind, "")
    }
}

impl fmt::Display for RunCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use CauseKind as Kind;
        match (self.kind, self.subject.as_str()) {
            (Kind::FirstRun, _) => f.write_str("first run"),
            (Kind::Disabled, _) => f.write_str("the cache is off"),
            (Kind::External, field) => {
                write!(f, "a stage with {field} is cached only with `cache: true`")
            }
            (Kind::Unpinned, source) => write!(f, "the version of {source} is unknown"),
            (Kind::Command, _) => f.write_str("the command changed"),
            (Kind::Variable, name) => write!(f, "variable {name} changed"),
            (Kind::File, TASK_DIR) => f.write_str("the uploaded files changed"),
            (Kind::File, path) => write!(f, "file {path} changed"),
            (Kind::Input, at) => write!(f, "input {at} changed"),
            (Kind::Image, _) => f.write_str("the image changed"),
            (Kind::HostPrograms, _) => f.write_str("the programs on the host changed"),
            (Kind::Setting, field) => write!(f, "{field} changed"),
            (Kind::Upstream, _) => f.write_str("a stage in `after` ran again"),
            (Kind::Tasks, "") => f.write_str("the list of tasks changed"),
            (Kind::Tasks, "1") => f.write_str("1 task is new or changed"),
            (Kind::Tasks, count) => write!(f, "{count} tasks are new or changed"),
            (Kind::Incomplete, "") => f.write_str("the earlier job did not complete"),
            (Kind::Incomplete, "1") => f.write_str("1 task did not complete earlier"),
            (Kind::Incomplete, count) => write!(f, "{count} tasks did not complete earlier"),
            (Kind::OutputsMissing, "1") => f.write_str("the outputs of 1 task are gone"),
            (Kind::OutputsMissing, count) => write!(f, "the outputs of {count} tasks are gone"),
            (Kind::JobRemoved, _) => f.write_str("the earlier job was removed"),
            (Kind::Pending, stage) => write!(f, "runs if the results of {stage} change"),
        }
    }
}

/// Why a stage runs, and how much of it comes from the cache.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StageReason {
    /// The causes. A cached stage has none.
    pub causes: Vec<RunCause>,
    /// The number of tasks whose results come from earlier jobs.
    pub reused: u32,
    /// The number of tasks.
    pub tasks: u32,
}

impl StageReason {
    /// Whether the stage is an earlier job.
    pub fn is_cached(&self) -> bool {
        self.causes.is_empty()
    }
}

impl fmt::Display for StageReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((first, others)) = self.causes.split_first() else {
            return f.write_str("cached");
        };
        write!(f, "{first}")?;
        for cause in others.iter().take(SHOWN_MAX - 1) {
            write!(f, "; {cause}")?;
        }
        if let hidden @ 1.. = self.causes.len().saturating_sub(SHOWN_MAX) {
            write!(f, "; and {hidden} more")?;
        }
        match self.reused {
            0 => Ok(()),
            reused => write!(f, "; {reused} of {} tasks reused", self.tasks),
        }
    }
}
