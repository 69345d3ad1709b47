//! What a name can refer to, and the choice among several matches. Does no I/O.

use prism_api::WorkType;

use super::plan::Verb;
use crate::exit::Failure;
use crate::output::text::quoted;
use crate::work::find::{WorkName, ambiguous, is_indirect};

/// The kinds of work, and the two things that are deployed but are not work themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SubjectKind {
    Work(WorkType),
    App,
    AgentType,
}

impl SubjectKind {
    pub(super) fn named(word: &str) -> Option<Self> {
        match word {
            "app" => Some(Self::App),
            "type" | "agent-type" => Some(Self::AgentType),
            _ => WorkType::named(word).map(Self::Work),
        }
    }

    /// Splits `NAME` or `KIND/NAME`, as [`WorkName::parse`] does for kinds of work.
    pub(super) fn split(text: &str, only: Option<Self>) -> (Option<Self>, &str) {
        if let Some((word, name)) = text.split_once('/')
            && let Some(kind @ (Self::App | Self::AgentType)) = Self::named(word)
            && only.is_none_or(|only| only == kind)
            && !name.is_empty()
        {
            return (Some(kind), name);
        }
        let only = match only {
            Some(Self::Work(kind)) => Some(kind),
            Some(_) => return (only, text),
            None => None,
        };
        let WorkName { kind, name } = WorkName::parse(text, only);
        (kind.map(Self::Work), name)
    }

    /// The `KIND` of `KIND/NAME`.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Work(kind) => kind.as_str(),
            Self::App => "app",
            Self::AgentType => "type",
        }
    }

    pub(super) fn noun(self) -> &'static str {
        match self {
            Self::AgentType => "agent type",
            _ => self.word(),
        }
    }
}

/// The part of a subject's state that selects a subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    Running,
    /// Paused or parked.
    Paused,
    /// Cancelled, but some of its processes still run.
    Cancelling,
    Finished,
    /// Not looked up. The subcommand decides.
    Unknown,
}

/// The part of a stack or pipeline that a name selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SubjectPart {
    Service { name: String, workload: String },
    Stage { job: Option<String> },
}

/// One thing that a name matches.
#[derive(Clone, Debug)]
pub(super) struct Subject {
    pub(super) kind: SubjectKind,
    /// The name or ID as typed, without its kind.
    pub(super) name: String,
    pub(super) id: Option<String>,
    /// The state, for people to read.
    pub(super) status: String,
    pub(super) activity: Activity,
    pub(super) is_local: bool,
    pub(super) part: Option<SubjectPart>,
    /// An app's workloads, with the main one first.
    pub(super) workloads: Vec<String>,
}

impl Subject {
    pub(super) fn new(kind: SubjectKind, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            id: None,
            status: String::new(),
            activity: Activity::Unknown,
            is_local: false,
            part: None,
            workloads: Vec::new(),
        }
    }

    pub(super) fn is(&self, kind: WorkType) -> bool {
        self.kind == SubjectKind::Work(kind)
    }

    /// The subject in a sentence, such as `job train`.
    pub(super) fn label(&self) -> String {
        let noun = match (&self.part, self.is_local) {
            (Some(SubjectPart::Service { .. }), _) => "service",
            (Some(SubjectPart::Stage { .. }), _) => "stage",
            (None, true) => "local run",
            (None, false) => self.kind.noun(),
        };
        format!("{noun} {}", self.name)
    }

    /// `KIND/NAME`, quoted for a shell.
    pub(super) fn argument(&self) -> String {
        quoted(&format!("{}/{}", self.kind.word(), self.name))
    }

    /// An argument that selects this subject even if others have its name.
    pub(super) fn exact_argument(&self) -> String {
        match &self.id {
            Some(id) if self.is_local => id.clone(),
            _ => self.argument(),
        }
    }

    /// Whether the name was the subject's ID, which nothing else can have.
    pub(super) fn is_named_by_id(&self) -> bool {
        let typed = self.name.split(['.', '/']).next();
        self.id
            .as_deref()
            .zip(typed)
            .is_some_and(|(id, typed)| id.eq_ignore_ascii_case(typed))
    }

    /// Equal for two names of the same thing. A task or a part differs from the whole.
    pub(super) fn identity(&self) -> (&str, &str) {
        let whole = self.name.find(['.', '/']).unwrap_or(self.name.len());
        match &self.id {
            Some(id) => (id, &self.name[whole..]),
            None => (self.kind.word(), &self.name),
        }
    }
}

/// Everything that one name matches.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    pub(super) found: Vec<Subject>,
    /// Whether the token may not look up some kinds.
    pub(super) is_incomplete: bool,
}

impl Candidates {
    /// Removes the matches that `is_weak` selects, unless nothing else matches. Returns them.
    fn set_aside(&mut self, is_weak: impl Fn(&Subject) -> bool) -> Vec<Subject> {
        match self.found.iter().all(&is_weak) {
            true => Vec::new(),
            false => Vec::from_iter(self.found.extract_if(.., |it| is_weak(it))),
        }
    }

    /// Selects the subject of a command, and returns it with the matches that `get` passed over.
    ///
    /// # Errors
    /// If the name is ambiguous, or could be for a change.
    pub(super) fn choose(
        mut self,
        verb: Verb,
        name: &str,
    ) -> Result<Option<(Subject, Vec<Subject>)>, Failure> {
        // A build has the name of its image, and every deploy leaves one.
        self.set_aside(|it| {
            it.is(WorkType::Build) && (verb != Verb::Stop || it.activity == Activity::Finished)
        });
        let mut passed_over = Vec::new();
        if verb == Verb::Get {
            passed_over = self.set_aside(|it| it.is_local);
            let is_weak =
                |it: &Subject| matches!(it.kind, SubjectKind::Work(it) if is_indirect(it));
            passed_over.extend(self.set_aside(is_weak));
        } else if verb != Verb::Rm {
            // Nothing but `rm` can change a local run that has finished.
            self.set_aside(|it| it.is_local && it.activity == Activity::Finished);
        }
        if self.found.len() > 1 {
            return Err(ambiguous(
                name,
                self.found.iter().map(|it| self.spelling(it)),
            ));
        }
        let Some(only) = self.found.pop() else {
            return Ok(None);
        };
        if self.is_incomplete && verb != Verb::Get && !only.is_named_by_id() {
            return Err(Failure::usage(format!(
                "this token may not look up every kind of work, so {name} could be more than the {}",
                only.label()
            ))
            .next(format!("prismctl {} {}", verb.word(), only.exact_argument())));
        }
        Ok(Some((only, passed_over)))
    }

    /// How to select one of several matches. Only an ID separates a local run from a server's job.
    fn spelling(&self, subject: &Subject) -> String {
        let has_local = self.found.iter().any(|it| it.is_local);
        let has_runs = [WorkType::Job, WorkType::Sweep, WorkType::Pipeline];
        let argument = match &subject.id {
            Some(id) if has_local && has_runs.iter().any(|it| subject.is(*it)) => {
                format!("{}/{id}", subject.kind.word())
            }
            _ => subject.argument(),
        };
        let place = if subject.is_local { "local, " } else { "" };
        format!("{argument} ({place}{})", subject.status)
    }
}
