//! Starts or resumes a run and waits for it to finish.

use std::cell::Cell;
use std::time::Duration;

use prism_api::{JobView, routes};
use prism_local_runs::reuse::REUSE_CANDIDATES_MAX;
use prism_local_runs::{limits, superseded};
use prism_spec::Submission;
use prism_types::{FailureCause, JobState, Reason};

use super::passthrough;
use crate::exit::{Exit, Failure};
use crate::listing::fetch_all;
use crate::missing_files::Origin;
use crate::output::{CliOutput, human};
use crate::server::{Server, typed};
use crate::verb::job::{self, JobFollower, RUN_LABEL as LABEL, WORK_LABEL};

/// Maximum number of active runs to list.
const RUNS_MAX: u32 = 10_000;

/// Number of recent runs with the same digest to inspect. An earlier one that is still active is reported.
const RECENT_RUNS: u32 = 10;

/// Drives one run on a remote or embedded server.
pub struct RunDriver<'a> {
    /// Whether the job may wait for a suitable node.
    pub queue: bool,
    /// The server to run on.
    pub server: &'a Server,
    /// The job or sweep to run.
    pub submission: &'a Submission,
    /// Where the submission was defined.
    pub origin: &'a Origin,
    /// Content digest that identifies runs of the same submission.
    pub digest: &'a str,
    /// Destination of notes and results.
    pub out: &'a CliOutput,
    /// Minimum poll interval.
    pub poll_interval: Duration,
    /// Whether [`RunDriver::start`] resumed an unfinished run.
    pub is_resumed: Cell<bool>,
    /// Whether the run with this ID was started from this machine and its result has not been shown yet.
    pub is_result_unseen: &'a dyn Fn(&str) -> bool,
    /// The jobs that this run depends on.
    pub upstream: super::dependencies::Upstream,
    /// The digest that the image name currently resolves to. Set by [`RunDriver::start`].
    pub image: std::cell::OnceCell<String>,
}

impl RunDriver<'_> {
    /// Starts or resumes the run and returns its job ID.
    ///
    /// For the same content, prefers to resume an unfinished run, retry the last run's failures or
    /// reuse a result that was never shown. `new` always starts a new run.
    ///
    /// `exclusive` means that nobody else uses the server, so older runs are cancelled.
    pub async fn start(&self, new: bool, exclusive: bool) -> Result<String, Failure> {
        if self.server.is_embedded {
            crate::local::prepare_node(self.server, &self.submission.spec).await?;
        }
        self.resolve_image().await;
        let request = routes::JobList
            .query("label", format!("{LABEL}={}", self.digest))
            .query("namespace", &self.submission.spec.namespace);
        let runs = fetch_all(self.server, request, RECENT_RUNS).await?;
        let last = runs.iter().max_by_key(|r| r.id);
        let starts_fresh = match last.filter(|_| !new) {
            Some(last) => self.note_outdated(last) || self.note_superseded(last, exclusive).await?,
            None => new,
        };
        let is_earlier_active =
            |run: &&JobView| !run.status.is_final() && Some(run.id) != last.map(|last| last.id);
        if let Some(JobView { id, .. }) = runs
            .iter()
            .find(is_earlier_active)
            .filter(|_| !exclusive && !new)
        {
            self.out.note(&format!(
                "an earlier run is still active: prismctl job wait {id}, or job cancel"
            ));
        }
        if !starts_fresh {
            if let Some(run) = last.filter(|run| !run.status.is_final()) {
                self.is_resumed.set(true);
                if exclusive && run.paused {
                    self.server
                        .request(routes::JobResume.at(run.id.to_string()))
                        .await?;
                }
                let done = human::count(run.counts.done());
                self.out.note(&format!(
                    "resuming {} {}: {done} of {} are done",
                    self.noun(),
                    run.id,
                    human::count(run.counts.total)
                ));
                if let Some(owner) = run
                    .owner
                    .as_ref()
                    .filter(|_| !exclusive && !(self.is_result_unseen)(&run.id.to_string()))
                {
                    self.out.note(&format!("this run was started elsewhere by {owner}, who can cancel it; use --new to start your own"));
                }
                return Ok(run.id.to_string());
            }
            if let Some(last) = last
                && self.try_reuse(last).await?
            {
                return Ok(last.id.to_string());
            }
            if let Some(id) = self.resume_with_new_limits(exclusive).await? {
                return Ok(id);
            }
        } else if exclusive {
            // Cancel first, or a new `single_instance` job would wait for the old one.
            self.cancel_others(None).await?;
        }
        self.extend_or_submit(&runs, new, exclusive).await
    }

    /// Whether `run` predates a dependency or used another image, so that its results came from different input.
    fn is_outdated(&self, run: &JobView) -> bool {
        self.upstream.is_later_than(run) || self.has_other_image(run)
    }

    /// Resolves the image name to a digest. Ignores errors, because the submission reports them.
    async fn resolve_image(&self) {
        // Until the build has run, the name refers to an older image.
        if self.submission.local.build.is_some() {
            return;
        }
        let spec = &self.submission.spec;
        let prism_spec::ImageRef::Named(name) = &spec.image else {
            return;
        };
        let pinned = match crate::verb::image::find_built(
            self.server,
            spec.namespace.as_str(),
            name,
        )
        .await
        {
            Ok(Some(built)) => Ok(built.reference),
            _ => self
                .server
                .call(routes::ImageGet.at(name))
                .await
                .map(|it| it.name),
        };
        if let Ok(pinned) = pinned
            && let Some((_, digest)) = pinned.split_once("@sha256:")
        {
            self.image.get_or_init(|| digest.to_owned());
        }
    }

    fn has_other_image(&self, run: &JobView) -> bool {
        run.labels
            .get(job::IMAGE_LABEL)
            .zip(self.image.get())
            .is_some_and(|(recorded, current)| recorded != current)
    }

    /// Like [`Self::is_outdated`], and prints a note if the run would otherwise have been resumed.
    fn note_outdated(&self, run: &JobView) -> bool {
        let is_outdated = self.is_outdated(run);
        if is_outdated && run.status != JobState::Completed {
            let why = match self.has_other_image(run) {
                true => "the image has changed",
                false => "a dependency has run again",
            };
            self.out.note(&format!(
                "starting a new run: {why} since {} {}",
                self.noun(),
                run.id
            ));
        }
        is_outdated
    }

    /// Whether a later run has redone the work of `run`. If so, prints a note.
    async fn note_superseded(&self, run: &JobView, exclusive: bool) -> Result<bool, Failure> {
        let spec = &self.submission.spec;
        let others = match (run.status, exclusive) {
            (JobState::Completed, _) => return Ok(false),
            (_, true) => superseded::known_runs(spec),
            (status, false) if status.is_final() => [
                self.runs_of_name(REUSE_CANDIDATES_MAX).await?,
                superseded::known_runs(spec),
            ]
            .concat(),
            // The job is still running on the server, so we only reattach to it.
            (_, false) => return Ok(false),
        };
        let later = superseded::find_superseding(run, spec, &others);
        if let Some(later) = later {
            self.out.note(&format!(
                "starting a new run: {} has run since job {}, as job {}",
                spec.name, run.id, later.id
            ));
        }
        Ok(later.is_some())
    }

    /// Resumes the last run that differs from this submission only in its limits.
    async fn resume_with_new_limits(&self, exclusive: bool) -> Result<Option<String>, Failure> {
        let Some(work) = limits::work_digest(self.submission) else {
            return Ok(None);
        };
        let request = routes::JobList
            .query("label", format!("{WORK_LABEL}={work}"))
            .query("namespace", &self.submission.spec.namespace);
        let runs = fetch_all(self.server, request, 1).await?;
        let Some(last) = runs.into_iter().find(|run| !self.is_outdated(run)) else {
            return Ok(None);
        };
        let id = last.id.to_string();
        if !exclusive && !last.status.is_final() {
            let text = format!("job {id} is still running this file with different limits");
            // If the running job has no failures, the user may want both side by side.
            if last.counts.failed == 0 && !last.labels.contains_key(prism_spec::REVISION_LABEL) {
                self.out
                    .note(&format!("{text}; cancel it with: prismctl job cancel {id}"));
                return Ok(None);
            }
            return Err(Failure::internal(text)
                .with_reason(Reason::WrongState, "")
                .next(format!(
                    "run prismctl job cancel {id} and repeat this command to keep completed tasks, or use --new"
                )));
        }
        if !limits::is_partial(&last) || self.note_superseded(&last, exclusive).await? {
            return Ok(None);
        }
        if !last.status.is_final() {
            self.cancel(&id).await?;
        }
        Ok(self.try_reuse(&last).await?.then_some(id))
    }

    /// Tries to extend an earlier sweep if this content has no `runs` yet. Otherwise submits a new job.
    async fn extend_or_submit(
        &self,
        runs: &[JobView],
        new: bool,
        exclusive: bool,
    ) -> Result<String, Failure> {
        let others = match runs.is_empty() && self.submission.spec.sweep().is_some() {
            true => {
                self.runs_of_name(if exclusive { 1 } else { REUSE_CANDIDATES_MAX })
                    .await?
            }
            false => Vec::new(),
        };
        let mut rejections = Vec::new();
        for other in others
            .iter()
            .filter(|other| !new && !self.is_outdated(other))
        {
            match self.extend(other, exclusive).await {
                Ok(()) => return Ok(other.id.to_string()),
                Err(e) if e.reason() == Some(Reason::WrongState) => {
                    return Err(e.next("try again later, or start a new run with --new"));
                }
                Err(e)
                    if matches!(
                        e.reason(),
                        Some(Reason::Conflict | Reason::NotFound | Reason::DependencyFailed)
                    ) =>
                {
                    rejections.push(e)
                }
                Err(e) => return Err(e),
            }
        }
        if let Some(why) = rejections.first() {
            self.out.note(&format!(
                "starting a new run: {}",
                why.message().split("; ").next().unwrap_or_default()
            ));
            let project_changed = why.has_cause(FailureCause::ProjectChanged);
            crate::project::version::note_newest(self.submission, project_changed);
        }
        if new {
            return self.submit(None).await;
        }
        let ids = runs.iter().chain(&others).map(|r| r.id);
        let last = ids.max().map_or_else(String::new, |last| last.to_string());
        // The idempotency key makes concurrent identical runs share one job.
        let digest = self.digest.get(..32).unwrap_or(self.digest);
        match self.submit(Some(format!("run-{digest}-{last}"))).await {
            // The job of that key was removed.
            Err(e) if e.reason() == Some(Reason::NotFound) => self.submit(None).await,
            done => done,
        }
    }

    /// The newest runs with the submission's name, regardless of content.
    async fn runs_of_name(&self, limit: u32) -> Result<Vec<JobView>, Failure> {
        let spec = &self.submission.spec;

        let request = routes::JobList
            .query("name", &spec.name)
            .query("namespace", &spec.namespace);
        fetch_all(self.server, request, limit).await
    }

    /// Extends `sweep` with this submission, which must include every point already computed.
    async fn extend(&self, sweep: &JobView, exclusive: bool) -> Result<(), Failure> {
        let id = sweep.id.to_string();
        if exclusive && !sweep.status.is_final() {
            // The interrupted sweep has just restarted its beams with the old spec.
            self.cancel(&id).await?;
        }
        let request = routes::SweepExtend.at(id).query("exact", true);
        let request = request.query("namespace", &self.submission.spec.namespace);
        let extended = self
            .server
            .call(request.spec(&crate::project::upload::body(self.server, &self.labelled()).await?))
            .await?;
        let summary = crate::verb::sweep::extension_summary(&extended);
        self.out.note(&format!("{summary}; --new starts a new run"));
        let spec = &self.submission.spec;
        if !spec.volumes.is_empty() || !spec.attached.volumes.is_empty() {
            self.out
                .note("volume contents were not compared: use --new if the data has changed");
        }
        Ok(())
    }

    /// On an embedded node, cancels the interrupted runs inherited with its data directory, except `own`.
    pub async fn cancel_others(&self, own: Option<&str>) -> Result<(), Failure> {
        for state in [JobState::Queued, JobState::Running] {
            let request = routes::JobList.query("state", state);
            let active = fetch_all(self.server, request, RUNS_MAX).await?;
            for other in active.iter().map(|run| run.id.to_string()) {
                if Some(&*other) != own {
                    self.cancel(&other).await?;
                }
            }
        }
        Ok(())
    }

    /// Cancels a run and waits until it has finished.
    pub async fn cancel(&self, id: &str) -> Result<(), Failure> {
        match self.server.request(routes::JobCancel.at(id)).await {
            Err(e) if e.reason() != Some(Reason::WrongState) => Err(e),
            _ => {
                while !self
                    .server
                    .client()
                    .call(routes::JobGet.at(id))
                    .await?
                    .status
                    .is_final()
                {
                    tokio::time::sleep(self.poll_interval).await;
                }
                Ok(())
            }
        }
    }

    fn labelled(&self) -> Submission {
        let mut submission = self.submission.clone();
        let labels = &mut submission.spec.labels;
        labels.insert(LABEL.to_owned(), self.digest.to_owned());
        labels
            .extend(limits::work_digest(self.submission).map(|work| (WORK_LABEL.to_owned(), work)));
        if let Some(digest) = self
            .image
            .get()
            .filter(|_| labels.len() < prism_spec::limits::LABELS_MAX)
        {
            labels.insert(job::IMAGE_LABEL.to_owned(), digest.clone());
        }
        labels.extend(superseded::writes_label(
            &self.submission.spec,
            labels.len(),
        ));
        submission
    }

    /// Tries to reuse a finished run. Returns true if its incomplete tasks are now being retried,
    /// or its result is yet to be shown.
    async fn try_reuse(&self, last: &JobView) -> Result<bool, Failure> {
        let id = last.id.to_string();
        if last.status == JobState::Completed {
            let is_result_unseen = (self.is_result_unseen)(&id);
            if is_result_unseen {
                self.out.note(&format!(
                    "{} {id} completed in the background; --new runs it again",
                    self.noun()
                ));
            }
            return Ok(is_result_unseen);
        }
        // A passthrough run has no results to reuse, and its old output must not be printed again.
        if passthrough::applies(&self.submission.spec.work, self.origin, self.out) {
            if last.status == JobState::Failed && (self.is_result_unseen)(&id) {
                self.out.note(&format!("starting a new run: job {id} failed in the background; see why: prismctl explain {id}"));
            }
            return Ok(false);
        }
        if !super::dependencies::has_same_best(self.server, &self.submission.spec, &id).await? {
            self.out.note("starting a new run: the best result of a dependency has changed since the last run");
            return Ok(false);
        }
        let incomplete = last.counts.total - last.counts.completed;
        let response = self
            .server
            .call(limits::retry(last, &self.submission.spec, self.digest))
            .await;
        match response {
            Ok(retried) => {
                // Beams that were skipped on purpose stay cancelled.
                let skipped = retried.counts.cancelled;
                self.out.note(&format!(
                    "retrying incomplete tasks of {} {id}: {} of {}; --new starts a new run",
                    self.noun(),
                    human::count(incomplete.saturating_sub(skipped)),
                    human::count(last.counts.total)
                ));
                if last.counts.completed > 0 && !self.submission.spec.volumes.is_empty() {
                    self.out.note("completed tasks are not rerun, even if files in their volumes have changed or been removed");
                }
                Ok(true)
            }
            // The server rejected the retry.
            Err(e) if e.reason().is_some() => {
                self.out
                    .note(&format!("starting a new run: {}", e.message()));
                Ok(false)
            }
            Err(e) => Err(e),
        }
    }

    async fn submit(&self, key: Option<String>) -> Result<String, Failure> {
        let (submission, has_key) = (self.labelled(), key.is_some());
        let response = job::send(self.server, &submission, key, self.queue).await?;
        let mut submitted: job::SubmittedJob = typed(&response)?;
        // The key belongs to a job that has since been continued with a different file.
        let recorded = submitted.labels.get(LABEL).map(String::as_str);
        if has_key && recorded.is_some_and(|recorded| recorded != self.digest) {
            submitted = typed(&job::send(self.server, &submission, None, self.queue).await?)?;
        }
        let id = submitted.id;
        let unit = if self.noun() == "sweep" {
            "beam"
        } else {
            "task"
        };
        let sweep = self.submission.spec.sweep();
        let total = u64::from(sweep.map_or(self.submission.spec.task_count(), |s| s.beam_count()));
        self.out.note(&format!(
            "{} {} ({id}): {}",
            self.noun(),
            self.submission.spec.name,
            human::plural(total, unit)
        ));
        if let Some(repeats) = sweep.and_then(|sweep| sweep.repeated_points_warning()) {
            self.out.note(&repeats);
        }
        Ok(id)
    }

    /// Shows progress or streams output until the job finishes. Returns whether the output was complete.
    pub async fn until_finished(
        &self,
        id: &str,
        position: &mut passthrough::PrintPosition,
    ) -> Result<bool, Failure> {
        let image = match &self.submission.spec.image {
            prism_spec::ImageRef::Named(name) => Some(name.as_str()),
            prism_spec::ImageRef::Host => None,
        };
        crate::verb::image::with_progress(self.server, image, self.watch(id, position)).await
    }

    async fn watch(
        &self,
        id: &str,
        position: &mut passthrough::PrintPosition,
    ) -> Result<bool, Failure> {
        if passthrough::applies(&self.submission.spec.work, self.origin, self.out) {
            let outcome = passthrough::until_finished(self, id, position).await;
            if outcome.as_ref().is_err_and(Failure::is_quiet) {
                // The output pipe closed. Cancel the job, as SIGPIPE would stop a command run directly.
                self.cancel(id).await?;
                if self
                    .server
                    .client()
                    .call(routes::JobGet.at(id))
                    .await?
                    .status
                    != JobState::Completed
                {
                    return outcome.map_err(|error| error.with_exit(Exit::BY_SIGPIPE));
                }
            }
            return outcome;
        }
        JobFollower::new(self.out)
            .until_finished(self.server, id, self.poll_interval)
            .await
            .map(|_| true)
    }

    fn noun(&self) -> &'static str {
        if self.submission.spec.sweep().is_some() {
            "sweep"
        } else {
            "job"
        }
    }
}
