//! Starts or resumes a run and waits for it to finish.

use std::cell::Cell;
use std::time::Duration;

use prism_api::{JobView, Op};
use prism_client::RawRequest;
use prism_local::reuse::TRIED;
use prism_local::{limits, superseded};
use prism_spec::Submission;
use prism_types::{FailureCause, JobState, Reason};

use super::passthrough;
use crate::exit::{Exit, Failure};
use crate::listing::pages;
use crate::missing_files::Origin;
use crate::output::{CliOutput, human};
use crate::server::{Server, typed, typed_all};
use crate::verb::job::{self, JobFollower, RUN_LABEL as LABEL, WORK_LABEL};

/// Runs of one file that are looked at.
const RUNS_MAX: u32 = 10_000;

/// Of the very same; an earlier one among them that is not over is told of.
const LAST_RUNS: u32 = 10;

/// A run on a server, which may be the embedded one.
pub struct RunDriver<'a> {
    /// Whether it may wait for a machine that can run it.
    pub queue: bool,
    /// Where.
    pub server: &'a Server,
    /// What.
    pub submission: &'a Submission,
    /// Where that is from.
    pub origin: &'a Origin,
    /// What it is recognised by.
    pub digest: &'a str,
    /// Where to say so.
    pub out: &'a CliOutput,
    /// Shortest time between two looks.
    pub often: Duration,
    /// Whether [`RunDriver::start`] went on with one that was not over.
    pub is_resumed: Cell<bool>,
    /// Whether a run's result was not shown yet to whoever began it here.
    pub unseen: &'a dyn Fn(&str) -> bool,
    /// The jobs that it is to run after.
    pub upstream: super::dependencies::Upstream,
    /// The digest that the name of its image means now; [`RunDriver::start`] asks for it.
    pub image: std::cell::OnceCell<String>,
}

impl RunDriver<'_> {
    /// Goes on with the unfinished run of the same content, runs again what failed in the last one, takes one whose result was not shown,
    /// or starts one; answers its id. With `new` it always starts one; `alone` says that the older ones then are ended, because nobody
    /// else can want them.
    ///
    /// # Errors
    /// What the server says.
    pub async fn start(&self, new: bool, alone: bool) -> Result<String, Failure> {
        if self.server.is_embedded {
            crate::local::send_secrets(self.server, &self.submission.spec).await?;
        }
        let namespace = &self.submission.spec.namespace;
        if alone && namespace.as_str() != "default" {
            // A server of one's own has the namespaces that one names.
            let make = RawRequest::new(Op::NamespacePut).at(namespace.as_str());
            self.server.ask(make).await?;
        }
        self.ask_for_image().await;
        let ask = RawRequest::new(Op::JobList)
            .query("label", format!("{LABEL}={}", self.digest))
            .query("namespace", &self.submission.spec.namespace);
        let list = pages(self.server, &ask, LAST_RUNS).await?;
        let runs: Vec<JobView> =
            typed_all(list["items"].as_array().map_or(&[][..], Vec::as_slice))?;
        let last = runs.iter().max_by_key(|r| r.id);
        let starts_anew = match last.filter(|_| !new) {
            Some(last) => self.note_outdated(last) || self.note_overtaken(last, alone).await?,
            None => new,
        };
        let is_left =
            |run: &&JobView| !run.status.is_final() && Some(run.id) != last.map(|last| last.id);
        if let Some(JobView { id, .. }) = runs.iter().find(is_left).filter(|_| !alone && !new) {
            self.out.note(&format!(
                "an earlier run is still active: prismctl job wait {id}, or job cancel"
            ));
        }
        if !starts_anew {
            if let Some(run) = last.filter(|run| !run.status.is_final()) {
                self.is_resumed.set(true);
                if alone && run.paused {
                    self.server
                        .ask(RawRequest::new(Op::JobResume).at(run.id.to_string()))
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
                    .filter(|_| !alone && !(self.unseen)(&run.id.to_string()))
                {
                    self.out.note(&format!("this run was started elsewhere by {owner}, who can cancel it; use --new to start your own"));
                }
                return Ok(run.id.to_string());
            }
            if let Some(last) = last
                && self.goes_on(last).await?
            {
                return Ok(last.id.to_string());
            }
            if let Some(id) = self.with_other_limits(alone).await? {
                return Ok(id);
            }
        } else if alone {
            // Before the new one is there, which would wait for a single instance.
            self.cancel_others(None).await?;
        }
        self.extend_or_submit(&runs, new, alone).await
    }

    /// Whether a run is from before one of the jobs that this is to run after, or from before its image, so that its results are of other input.
    fn is_outdated(&self, run: &JobView) -> bool {
        self.upstream.is_later_than(run) || self.has_other_image(run)
    }

    /// Where there is no answer, the submission tells why.
    async fn ask_for_image(&self) {
        if let prism_spec::ImageRef::Named(name) = &self.submission.spec.image
            && let Ok(found) = self
                .server
                .ask(RawRequest::new(Op::ImageGet).at(name))
                .await
            && let Some((_, digest)) = found["name"]
                .as_str()
                .and_then(|name| name.split_once("@sha256:"))
        {
            self.image.get_or_init(|| digest.to_owned());
        }
    }

    fn has_other_image(&self, run: &JobView) -> bool {
        run.labels
            .get(job::IMAGE_LABEL)
            .zip(self.image.get())
            .is_some_and(|(its, now)| its != now)
    }

    /// The same; says so where that run would have gone on.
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

    /// Whether a later run has done the work of this one over; says so.
    async fn note_overtaken(&self, run: &JobView, alone: bool) -> Result<bool, Failure> {
        let spec = &self.submission.spec;
        let others = match (run.status, alone) {
            (JobState::Completed, _) => return Ok(false),
            (_, true) => superseded::runs_here(spec),
            (status, false) if status.is_final() => {
                [self.runs_of_name(TRIED).await?, superseded::runs_here(spec)].concat()
            }
            // It is at work, and only watched again.
            (_, false) => return Ok(false),
        };
        let later = superseded::by(run, spec, &others);
        if let Some(later) = later {
            self.out.note(&format!(
                "starting a new run: {} has run since job {}, as job {}",
                spec.name, run.id, later.id
            ));
        }
        Ok(later.is_some())
    }

    /// Goes on with the last run of this file with other limits.
    async fn with_other_limits(&self, alone: bool) -> Result<Option<String>, Failure> {
        let Some(work) = limits::work_digest(self.submission) else {
            return Ok(None);
        };
        let ask = RawRequest::new(Op::JobList)
            .query("label", format!("{WORK_LABEL}={work}"))
            .query("namespace", &self.submission.spec.namespace);
        let runs: Vec<JobView> = typed(&pages(self.server, &ask, 1).await?["items"])?;
        let Some(last) = runs.into_iter().find(|run| !self.is_outdated(run)) else {
            return Ok(None);
        };
        let id = last.id.to_string();
        if !alone && !last.status.is_final() {
            let text = format!("job {id} is still running this file with different limits");
            // Where all is well with it, two may be wanted side by side.
            if last.counts.failed == 0 && !last.labels.contains_key(prism_spec::REVISION_LABEL) {
                self.out
                    .note(&format!("{text}; cancel it with: prismctl job cancel {id}"));
                return Ok(None);
            }
            return Err(Failure::defect(text)
                .because(Reason::WrongState, "")
                .next(format!(
                    "run prismctl job cancel {id} and repeat this command to keep completed tasks, or use --new"
                )));
        }
        if !limits::is_partial(&last) || self.note_overtaken(&last, alone).await? {
            return Ok(None);
        }
        if !last.status.is_final() {
            self.cancel(&id).await?;
        }
        Ok(self.goes_on(&last).await?.then_some(id))
    }

    /// Extends an earlier sweep where the file has no `runs` of its own yet, or starts one.
    async fn extend_or_submit(
        &self,
        runs: &[JobView],
        new: bool,
        alone: bool,
    ) -> Result<String, Failure> {
        let others = match runs.is_empty() && self.submission.spec.sweep().is_some() {
            true => self.runs_of_name(if alone { 1 } else { TRIED }).await?,
            false => Vec::new(),
        };
        let mut refused = Vec::new();
        for other in others
            .iter()
            .filter(|other| !new && !self.is_outdated(other))
        {
            match self.extend(other, alone).await {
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
                    refused.push(e)
                }
                Err(e) => return Err(e),
            }
        }
        if let Some(why) = refused.first() {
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
        // Two that begin the same at once get one job.
        let digest = self.digest.get(..32).unwrap_or(self.digest);
        match self.submit(Some(format!("run-{digest}-{last}"))).await {
            // The job of that key was removed.
            Err(e) if e.reason() == Some(Reason::NotFound) => self.submit(None).await,
            done => done,
        }
    }

    /// The newest runs of its name, whatever their files had in them.
    async fn runs_of_name(&self, most: u32) -> Result<Vec<JobView>, Failure> {
        let spec = &self.submission.spec;

        let ask = RawRequest::new(Op::JobList)
            .query("name", &spec.name)
            .query("namespace", &spec.namespace);
        typed(&pages(self.server, &ask, most).await?["items"])
    }

    /// Has a sweep go on with this file, if all that it has computed is part of it.
    async fn extend(&self, sweep: &JobView, alone: bool) -> Result<(), Failure> {
        let id = sweep.id.to_string();
        if alone && !sweep.status.is_final() {
            // It was interrupted, and has just begun its beams again as the earlier file said.
            self.cancel(&id).await?;
        }
        let ask = RawRequest::new(Op::SweepExtend).at(id).query("exact", true);
        let ask = ask.query("namespace", &self.submission.spec.namespace);
        let answer = self
            .server
            .ask(ask.json(&crate::project::upload::body(self.server, &self.labelled()).await?))
            .await?;
        let said = crate::verb::sweep::extended(&typed(&answer)?);
        self.out.note(&format!("{said}; --new starts a new run"));
        let spec = &self.submission.spec;
        if !spec.volumes.is_empty() || !spec.attached.volumes.is_empty() {
            self.out
                .note("volume contents were not compared: use --new if the data has changed");
        }
        Ok(())
    }

    /// On a node of one's own: ends the interrupted runs that came with its directory, which nobody else can want.
    ///
    /// # Errors
    /// What the node says.
    pub async fn cancel_others(&self, own: Option<&str>) -> Result<(), Failure> {
        for state in [JobState::Queued, JobState::Running] {
            let ask = RawRequest::new(Op::JobList).query("state", state);
            let open: Vec<JobView> = typed(&pages(self.server, &ask, RUNS_MAX).await?["items"])?;
            for other in open.iter().map(|run| run.id.to_string()) {
                if Some(&*other) != own {
                    self.cancel(&other).await?;
                }
            }
        }
        Ok(())
    }

    /// Ends a run, and waits until it is over.
    ///
    /// # Errors
    /// What the server says.
    pub async fn cancel(&self, id: &str) -> Result<(), Failure> {
        match self.server.ask(RawRequest::new(Op::JobCancel).at(id)).await {
            Err(e) if e.reason() != Some(Reason::WrongState) => Err(e),
            _ => {
                while !self.server.client().jobs().get(id).await?.status.is_final() {
                    tokio::time::sleep(self.often).await;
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
        labels.extend(superseded::label(&self.submission.spec, labels.len()));
        submission
    }

    /// Whether a run that is over is the one that is meant: its failed tasks run again, or its result is yet to be shown.
    async fn goes_on(&self, last: &JobView) -> Result<bool, Failure> {
        let id = last.id.to_string();
        if last.status == JobState::Completed {
            let unseen = (self.unseen)(&id);
            if unseen {
                self.out.note(&format!(
                    "{} {id} completed in the background; --new runs it again",
                    self.noun()
                ));
            }
            return Ok(unseen);
        }
        // It has nothing to keep, and what it printed then must not be printed again.
        if passthrough::is_so(&self.submission.spec.work, self.origin, self.out) {
            if last.status == JobState::Failed && (self.unseen)(&id) {
                self.out.note(&format!("starting a new run: job {id} failed in the background; see why: prismctl explain {id}"));
            }
            return Ok(false);
        }
        if !super::dependencies::has_same_best(self.server, &self.submission.spec, &id).await? {
            self.out.note("starting a new run: the best result of a dependency has changed since the last run");
            return Ok(false);
        }
        let again = last.counts.total - last.counts.completed;
        let answer = self
            .server
            .ask(limits::retry(last, &self.submission.spec, self.digest))
            .await;
        match answer {
            Ok(retried) => {
                // Beams that were left out on purpose stay so.
                let left_out = retried["counts"]["cancelled"].as_u64().unwrap_or(0);
                self.out.note(&format!(
                    "retrying incomplete tasks of {} {id}: {} of {}; --new starts a new run",
                    self.noun(),
                    human::count(again.saturating_sub(left_out)),
                    human::count(last.counts.total)
                ));
                if last.counts.completed > 0 && !self.submission.spec.volumes.is_empty() {
                    self.out.note("completed tasks are not rerun, even if files in their volumes have changed or been removed");
                }
                Ok(true)
            }
            // Nothing of it can run again.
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
        let mut answer = job::send(self.server, &submission, key, self.queue).await?;
        // One that went on with another file was submitted under the key of this one.
        if has_key
            && answer["labels"][LABEL]
                .as_str()
                .is_some_and(|its| its != self.digest)
        {
            answer = job::send(self.server, &submission, None, self.queue).await?;
        }
        let id = answer["id"].as_str().unwrap_or_default().to_owned();
        let what = if self.noun() == "sweep" {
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
            human::plural(total, what)
        ));
        if let Some(repeats) = sweep.and_then(|sweep| sweep.repeats()) {
            self.out.note(&repeats);
        }
        Ok(id)
    }

    /// Shows how far it is until it is over, or what it prints. Answers whether all of that was had.
    ///
    /// # Errors
    /// What the server says.
    pub async fn until_over(
        &self,
        id: &str,
        rest: &mut passthrough::PrintPosition,
    ) -> Result<bool, Failure> {
        let image = match &self.submission.spec.image {
            prism_spec::ImageRef::Named(name) => Some(name.as_str()),
            prism_spec::ImageRef::Host => None,
        };
        crate::verb::image::with_progress(self.server, image, self.watch(id, rest)).await
    }

    async fn watch(
        &self,
        id: &str,
        rest: &mut passthrough::PrintPosition,
    ) -> Result<bool, Failure> {
        if passthrough::is_so(&self.submission.spec.work, self.origin, self.out) {
            let over = passthrough::until_over(self, id, rest).await;
            if over.as_ref().is_err_and(Failure::is_quiet) {
                // Its reader is gone, which ends it as it would by hand.
                self.cancel(id).await?;
                if self.server.client().jobs().get(id).await?.status != JobState::Completed {
                    return over.map_err(|gone| gone.with_exit(Exit::BY_SIGPIPE));
                }
            }
            return over;
        }
        JobFollower::new(self.out)
            .until_over(self.server, id, self.often)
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
