//! Resolves all names of a command and plans their steps, before anything is changed.

use std::cmp::Reverse;

use prism_api::WorkType;
use prism_types::Reason;

use super::plan::{self, Flag, Step, Verb};
use super::subject::{Activity, Candidates, Subject, SubjectKind};
use super::{ManageRequest, search};
use crate::exit::{CliResult, Failure};
use crate::output::CliOutput;
use crate::server::Server;
use crate::settings::{self, Globals};
use crate::verb::run;
use crate::{prompt, server_startup};

/// A subject with the subcommands to run for it.
pub(super) struct Task {
    pub(super) subject: Subject,
    pub(super) steps: Vec<Step>,
}

/// Each name as typed, with its task or the reason why nothing has that name.
pub(super) type Tasks<'a> = Vec<(&'a str, Result<Task, Failure>)>;

pub(super) struct Session<'a> {
    pub(super) request: &'a ManageRequest,
    pub(super) server: Option<Server>,
    pub(super) globals: &'a Globals,
    pub(super) out: &'a CliOutput,
}

impl ManageRequest {
    /// Runs the command.
    ///
    /// # Errors
    /// If a name is unknown or ambiguous, the verb does not apply to it, or a subcommand fails.
    pub fn run(&self, globals: &Globals, out: &CliOutput) -> CliResult {
        if self.names.len() > 1 && self.has(Flag::Watch) {
            return Err(Failure::usage("--watch takes one name").next("prismctl ls --watch"));
        }
        if let Some(namespace) = &globals.namespace {
            run::set_namespace(namespace);
        }
        let target = server_startup::target(globals)?;
        crate::run_to_completion(crate::runtime()?, async {
            let connect = |target| Server::new(target, globals.request_timeout(), out);
            let server = target.as_ref().map(connect).transpose()?;
            let session = Session {
                request: self,
                server: server.map(|it| it.retrying_across_reboots(globals)),
                globals,
                out,
            };
            let tasks = session.prepare().await.map_err(|e| session.explain(e))?;
            session.run(&tasks).await
        })
    }
}

impl Session<'_> {
    /// Completes an error that occurred before any step.
    fn explain(&self, failure: Failure) -> Failure {
        let failure = match &self.server {
            Some(server) => server.add_hint(failure, &Default::default()),
            None => failure,
        };
        match self.request.changes() {
            true => failure.state("nothing was changed"),
            false => failure,
        }
    }

    pub(super) async fn candidates(
        &self,
        kind: Option<SubjectKind>,
        name: &str,
    ) -> Result<Candidates, Failure> {
        let server = self.server.as_ref();
        let local = match server.is_some_and(|it| it.target().explicit) {
            true => Vec::new(),
            false => search::local_runs(kind, name),
        };
        let is_settled = |server: &&Server| {
            local.iter().any(Subject::is_named_by_id)
                || !local.is_empty() && run::is_stopped_dev(server.target())
        };
        let mut candidates = match server.filter(|it| !is_settled(it)) {
            Some(server) => search::on_server(kind, name, server)
                .await
                .map_err(|e| run::suggest_local_id(e, (!local.is_empty()).then_some(name)))?,
            None if local.is_empty() => return Err(settings::no_server(Some(name))),
            None => Candidates::default(),
        };
        candidates.found.extend(local);
        Ok(candidates)
    }

    /// The inner error reports a name that matches nothing, which does not stop the other names.
    async fn resolve(&self, text: &str) -> Result<Result<Subject, Failure>, Failure> {
        let (kind, name) = SubjectKind::split(text, self.request.only);
        let candidates = self.candidates(kind, name).await?;
        let limit = if candidates.is_incomplete {
            " that this token may read"
        } else {
            ""
        };
        let Some((subject, passed_over)) = candidates.choose(self.request.verb, text)? else {
            if let Some(server) = &self.server {
                server.check_namespace().await;
            }
            let noun = kind.map_or("work", SubjectKind::noun);
            let missing = Failure::internal(format!("there is no {noun} {name:?}{limit}"));
            let missing = missing
                .with_reason(Reason::NotFound, "")
                .next("prismctl ls");
            return Ok(Err(self.explain(missing)));
        };
        for other in passed_over {
            self.out.note(&format!(
                "showing the {}; for the {}, run: prismctl get {}",
                subject.kind.noun(),
                other.label(),
                other.exact_argument()
            ));
        }
        Ok(Ok(subject))
    }

    async fn prepare(&self) -> Result<Tasks<'_>, Failure> {
        let (verb, mut tasks) = (self.request.verb, Tasks::new());
        for name in &self.request.names {
            let task = match self.resolve(name).await? {
                // A second `rm` of a job's name would remove the next older job.
                Ok(subject)
                    if found(&tasks).any(|it| it.subject.identity() == subject.identity()) =>
                {
                    continue;
                }
                Ok(subject) => Ok(Task {
                    steps: plan::steps(verb, &subject)?,
                    subject,
                }),
                Err(missing) => Err(missing),
            };
            tasks.push((name, task));
        }
        self.check_flags(&tasks)?;
        // A job is newer than those it depends on. It must not start because they were stopped,
        // nor be cancelled again because they have not been started yet.
        let job_id = |task: &Result<Task, Failure>| {
            let subject = &task.as_ref().ok()?.subject;
            subject
                .id
                .clone()
                .filter(|_| subject.is(WorkType::Job) || subject.is(WorkType::Sweep))
        };
        match verb {
            Verb::Stop => tasks.sort_by_cached_key(|it| Reverse(job_id(&it.1))),
            Verb::Start | Verb::Restart => tasks.sort_by_cached_key(|it| job_id(&it.1)),
            _ => {}
        }
        if verb == Verb::Stop {
            self.check_nothing_is_missed(&tasks).await?;
            self.confirm_cancellations(&tasks).await?;
        }
        Ok(tasks)
    }

    /// Refuses a flag that no step takes. Consent to a loss is valid even if nothing can be lost.
    fn check_flags(&self, tasks: &Tasks<'_>) -> Result<(), Failure> {
        let Some(first) = found(tasks).find(|it| !it.steps.is_empty()) else {
            return Ok(());
        };
        let is_used = |flag: Flag| {
            let mut steps = found(tasks).flat_map(|it| &it.steps);
            let is_wait = matches!(flag, Flag::Detach | Flag::TimeLimit);
            flag == Flag::AcceptDataLoss
                || steps.any(|it| it.flags.contains(&flag))
                || is_wait && found(tasks).any(|it| self.cancels(&it.subject))
        };
        match self.request.flags.iter().find(|it| !is_used(it.0)) {
            None => Ok(()),
            Some((flag, _)) => Err(Failure::usage(format!(
                "{} does not apply to {}",
                flag.spelling(),
                first.subject.label()
            ))
            .next("repeat the command without that flag")),
        }
    }

    /// Refuses to report a name as stopped while older work with that name still runs.
    async fn check_nothing_is_missed(&self, tasks: &Tasks<'_>) -> Result<(), Failure> {
        let subjects = || found(tasks).map(|it| &it.subject);
        for newest in subjects().filter(|it| it.activity == Activity::Finished) {
            let older = search::older_active(newest, self.server.as_ref(), self.out).await?;
            if let Some(id) = older.filter(|id| !subjects().any(|it| it.id.as_ref() == Some(id))) {
                let why = format!(
                    "the newest {} is already {}, but an older one is still active",
                    newest.label(),
                    newest.status
                );
                return Err(Failure::internal(why)
                    .with_reason(Reason::Conflict, "")
                    .next(format!("prismctl stop {}/{id}", newest.kind.word())));
            }
        }
        Ok(())
    }

    async fn confirm_cancellations(&self, tasks: &Tasks<'_>) -> Result<(), Failure> {
        let notices = found(tasks).filter_map(|it| plan::cancellation_notice(&it.subject));
        let notices = Vec::from_iter(notices);
        notices.iter().for_each(|it| self.out.note(it));
        if notices.is_empty() || self.request.is_confirmed || !prompt::can_ask() {
            return Ok(());
        }
        prompt::confirm("Continue?", self.out).await
    }
}

pub(super) fn found<'a>(tasks: &'a Tasks<'_>) -> impl Iterator<Item = &'a Task> {
    tasks.iter().filter_map(|it| it.1.as_ref().ok())
}
