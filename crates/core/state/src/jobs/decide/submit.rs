//! Validates and accepts submitted jobs and sweeps.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_spec::{AfterCondition, InputPart, JobSpec};
use prism_types::{JobId, JobNotes, JobState, Name, Reason, Rejection};

use super::{best_of, group, inputs, settle};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::view::files_of;
use crate::view::not_found;
use crate::{
    Change, DataFormat, Job, JobChange, JobRecord, RemovedRecord, Reply, ResolvedAfter,
    ResolvedInput, SelectedJob, State, Subject, Submission, Visibility,
};

/// Maximum number of active jobs.
const UNFINISHED_MAX: u32 = 100_000;
/// Maximum number of dependencies of one job.
const AFTER_MAX: usize = UNFINISHED_MAX as usize;
/// Maximum number of predecessors that a single-instance job waits for directly. They in turn wait for older ones.
const PREDECESSORS_MAX: usize = 1_024;
/// How many of the newest jobs with a dependency's name are checked for being active.
const SAME_NAME_SCAN_MAX: usize = 1_024;

pub(crate) fn submit(d: &mut ChangeBuilder<'_>, s: &Submission) -> Result<Reply, Rejection> {
    submit_behind(d, s, &[], &[])
}

/// Submits a job that also waits for `ahead`, whatever their outcome. It never waits for `ending`,
/// which finish in this same decision and so could not release it. A refusal changes nothing.
pub(crate) fn submit_behind(
    d: &mut ChangeBuilder<'_>,
    s: &Submission,
    ahead: &[JobId],
    ending: &[JobId],
) -> Result<Reply, Rejection> {
    check(d.state, s)?;
    crate::access::decide::token::check_job_host_access(d, &s.spec)?;
    let mut after = resolve(d.state, &s.spec)?;
    after.add_inputs(d.state, &s.spec)?;
    best_of::check(d.state, &s.spec, s.id)?;
    let state = d.state;
    let mut waiting_for = after.unmet(state);
    let failed_dependency = waiting_for
        .iter()
        .filter_map(|id| state.job(*id))
        .find(|job| job.record.state.is_final());
    waiting_for.extend(active_predecessors(d.state, &s.spec));
    waiting_for.extend(ahead);
    waiting_for.retain(|id| !ending.contains(id));
    let filled = match waiting_for.is_empty() {
        true => best_of::substitute(d, &s.spec, s.id)
            .map_err(|why| Rejection::new(Reason::Invalid, why))?,
        false => None,
    };
    if waiting_for.is_empty() {
        after.inputs = inputs::with_versions(d, &s.spec, &after.inputs)?;
    }
    let spec = filled.unwrap_or_else(|| Arc::clone(&s.spec));
    let repeats = spec.sweep().and_then(|s| s.repeated_points_warning());
    let mut record = JobRecord {
        id: s.id,
        state: JobState::Queued,
        created: d.now,
        started: None,
        finished: None,
        paused: false,
        cancel: None,
        notes: JobNotes {
            repeats_points: repeats.is_some(),
            ..JobNotes::default()
        },
        message: repeats.unwrap_or_default(),
        after: after.needed.union(&after.partial).copied().collect(),
        waiting_for,
        resolved: after.details(state),
        remote: None,
        moves: None,
        seed: s.seed,
        tasks: s.spec.task_count(),
        failure_events: 0,
    };
    if failed_dependency.is_none() {
        crate::federation::decide::assign_named(d, &mut record, &spec)?;
    }
    store_blobs(d, s);
    let message = format!("{} accepted with {} tasks", s.spec.name, record.tasks);
    d.event("job.submitted", Subject::Job(s.id), None, message);
    match failed_dependency {
        None => d.push(JobChange::Added(record, spec)),
        Some(dep) => add_cancelled(d, s, record, dep),
    }
    Ok(Reply::JobCreated { id: s.id })
}

pub(crate) fn store_blobs(d: &mut ChangeBuilder<'_>, s: &Submission) {
    let referenced = crate::cluster::retention::Footprints::contents(&s.spec);
    for (sha, content) in &s.blobs {
        if referenced.contains_key(sha.as_str()) && d.state.blob_users(sha) == 0 {
            let change = Change::Job(JobChange::Blob(sha.as_str().into(), Arc::clone(content)));
            d.changes.push(change);
        }
    }
}

/// For a single-instance job, the active single-instance jobs with the same name. It waits for them
/// regardless of their outcome.
pub(crate) fn active_predecessors<'a>(
    state: &'a State,
    spec: &'a JobSpec,
) -> impl Iterator<Item = JobId> + 'a {
    let active = (spec.single_instance)
        .then(|| state.newest_active(&spec.namespace, &spec.name, PREDECESSORS_MAX));
    let active = active
        .into_iter()
        .flatten()
        .filter(|job| job.spec.single_instance);
    active.map(Job::id)
}

/// Accepts a job whose dependency has already failed and cancels it immediately, so that it can still be queried.
fn add_cancelled(d: &mut ChangeBuilder<'_>, s: &Submission, record: JobRecord, dep: &Job) {
    let reason = Reason::DependencyFailed;
    let message = settle::dependency_failure_message(&dep.record, &dep.spec.name);
    d.event(
        "job.cancelled",
        Subject::Job(s.id),
        Some(reason),
        message.clone(),
    );
    let record = JobRecord {
        state: JobState::Cancelled,
        finished: Some(d.now),
        cancel: Some(reason),
        message,
        notes: JobNotes::default(),
        ..record
    };
    d.push(JobChange::Added(record.clone(), Arc::clone(&s.spec)));
    let job = Job::new(record, Arc::clone(&s.spec));
    d.changes
        .extend(super::job::cancelled_on_submit(&job, reason));
}

fn check(state: &State, s: &Submission) -> Result<(), Rejection> {
    if state.job(s.id).is_some() {
        return Err(Rejection::new(
            Reason::Conflict,
            format!("job {} already exists", s.id),
        ));
    }
    if state.index.jobs.unfinished >= UNFINISHED_MAX {
        return Err(Rejection::retryable(
            Reason::Overloaded,
            format!(
                "the limit of {UNFINISHED_MAX} active jobs has been reached; wait for some to finish, or cancel some"
            ),
        ));
    }
    check_spec(state, s)
}

pub(crate) fn check_spec(state: &State, s: &Submission) -> Result<(), Rejection> {
    let invalid = |message: String| Err(Rejection::new(Reason::Invalid, message));
    let tasks = s.spec.task_count();
    if tasks == 0 || tasks > JobSpec::TASKS_MAX {
        return invalid(format!(
            "the job has {tasks} tasks; expected 1 to {}",
            JobSpec::TASKS_MAX
        ));
    }
    if s.spec.retries > JobSpec::RETRIES_MAX {
        return invalid(format!(
            "retries is {}; expected 0 to {}",
            s.spec.retries,
            JobSpec::RETRIES_MAX
        ));
    }
    if s.spec.concurrency == Some(0) {
        return invalid("concurrency is 0; expected 1 or more, or omit it for no limit".to_owned());
    }
    state.check_placement_support(&s.spec.attached)?;
    if s.spec.project.needs_format_5() {
        state.require_format(
            DataFormat::Turns,
            "`map.columns`, `flags` and `objective.pattern`",
        )?;
    }
    if !prism_types::is_default(&s.spec.attached.offload) || s.spec.attached.verify {
        state.require_named_format("`pools`, `cluster`, `overflow` and `verify`")?;
    }
    if let Err((field, why)) = s.spec.attached.check_offload() {
        return invalid(format!("{field}: {why}"));
    }
    crate::federation::decide::check_spec(state, &s.spec)?;
    let mut conditions = s
        .spec
        .after
        .iter()
        .map(|entry| AfterCondition::split(entry).0);
    if conditions.any(|condition| condition == AfterCondition::SomeCompleted) {
        state.require_named_format("`some:` dependencies")?;
    }
    crate::access::decide::namespace::admit_job(state, &s.spec)?;
    let missing = files_of(&s.spec).find(|file| {
        let sent = s.blobs.iter().any(|(sha, _)| *sha == file.sha256);
        !sent && !state.has_blob(&s.spec.namespace, &file.sha256)
    });
    match missing {
        None => Ok(()),
        Some(file) => invalid(format!(
            "the content of {} ({}) was not uploaded, and the cluster does not have it",
            file.path, file.sha256
        )),
    }
}

/// A job's resolved dependencies.
#[derive(Default)]
struct JobDependencies {
    /// Jobs that must complete successfully.
    needed: BTreeSet<JobId>,
    /// Jobs that must finish, with any outcome.
    any_outcome: BTreeSet<JobId>,
    /// Jobs that need one completed task.
    partial: BTreeSet<JobId>,
    /// Jobs that were selected by name.
    by_name: BTreeSet<JobId>,
    inputs: Vec<ResolvedInput>,
}

impl JobDependencies {
    /// Adds the producers of the job's inputs. They must complete, unless only a sweep's best beam
    /// is read and `after` lists that sweep with `some:`.
    fn add_inputs(&mut self, state: &State, spec: &JobSpec) -> Result<(), Rejection> {
        self.inputs = inputs::resolve(state, spec)?;
        for (input, resolved) in spec.attached.job_inputs.iter().zip(&self.inputs) {
            if input.part != InputPart::Best || !self.partial.contains(&resolved.job) {
                self.needed.insert(resolved.job);
            }
        }
        Ok(())
    }

    fn by_condition(&self) -> [(AfterCondition, &BTreeSet<JobId>); 3] {
        [
            (AfterCondition::Completed, &self.needed),
            (AfterCondition::SomeCompleted, &self.partial),
            (AfterCondition::Finished, &self.any_outcome),
        ]
    }

    /// The jobs that are active, or finished without the required outcome.
    fn unmet(&self, state: &State) -> BTreeSet<JobId> {
        let mut unmet = BTreeSet::new();
        for (condition, ids) in self.by_condition() {
            let jobs = ids.iter().filter_map(|id| state.job(*id));
            unmet.extend(
                jobs.filter(|job| !condition.accepts(job.record.state))
                    .map(Job::id),
            );
        }
        unmet
    }

    fn details(&self, state: &State) -> ResolvedAfter {
        if state.data_format() == DataFormat::Legacy {
            return ResolvedAfter::default();
        }
        let is_awaited = |id: JobId| self.by_condition().iter().any(|(_, ids)| ids.contains(&id));
        let selected = |job: &Job| {
            let others = state
                .newest_active(&job.spec.namespace, &job.spec.name, SAME_NAME_SCAN_MAX)
                .into_iter()
                .filter(|other| !is_awaited(other.id()));
            SelectedJob {
                name: job.spec.name.clone(),
                id: job.id(),
                other_active: u32::try_from(others.count()).unwrap_or(u32::MAX),
            }
        };
        let named = self.by_name.iter().filter_map(|id| state.job(*id));
        ResolvedAfter {
            // The stricter condition applies to a job that is listed twice.
            partial: self.partial.difference(&self.needed).copied().collect(),
            names: named.map(selected).collect(),
            inputs: self.inputs.clone(),
        }
    }
}

/// Resolves `after:` within the job's namespace. An entry is an ID, the latest job with a name, or
/// all jobs of a group.
fn resolve(state: &State, spec: &JobSpec) -> Result<JobDependencies, Rejection> {
    let mut after = JobDependencies::default();
    for text in &spec.after {
        let (condition, text) = AfterCondition::split(text);
        let ids = match condition {
            AfterCondition::Completed => &mut after.needed,
            AfterCondition::SomeCompleted => &mut after.partial,
            AfterCondition::Finished => &mut after.any_outcome,
        };
        // A name that matches both a job and a group selects both, because starting too early is worse than waiting.
        let job = state.job_in(&spec.namespace, text);
        if let Some(job) = job
            && spec.waits_for_job_named(text, job.spec.group.as_ref().map(|group| group.as_str()))
        {
            ids.insert(job.id());
            if job.spec.name.as_str() == text {
                after.by_name.insert(job.id());
            }
        }
        let group = (text.parse::<Name>().ok()).filter(|it| {
            state
                .jobs_in_group(&spec.namespace, it, ..)
                .next()
                .is_some()
        });
        if let Some(group) = &group {
            let members = group::group_dependencies(state, spec, group);
            ids.extend(members.into_iter().take(AFTER_MAX + 1));
        }
        if job.is_none() && group.is_none() {
            let removed = state.find_removed("job", text, &Visibility::of(&spec.namespace));
            let unknown = || match state.removed_of_group(&spec.namespace, text) {
                Some(last) => Rejection::new(
                    Reason::NotFound,
                    format!(
                        "all jobs of group {text} were removed: {}",
                        last.rejection().message
                    ),
                ),
                None => {
                    let newest = state.newest_jobs(&Visibility::of(&spec.namespace));
                    let names = newest
                        .iter()
                        .flat_map(|it| it.group.iter().chain([&it.name]));
                    not_found("job or group", text, names.map(Name::as_str))
                }
            };
            let why = removed.map_or_else(unknown, RemovedRecord::rejection);
            return Err(Rejection {
                message: format!("after: {}", why.message),
                ..why
            });
        }
    }
    if after.needed.len() + after.partial.len() + after.any_outcome.len() > AFTER_MAX {
        return Err(Rejection::new(
            Reason::Invalid,
            format!("after: refers to more than {AFTER_MAX} jobs; use fewer dependencies"),
        ));
    }
    Ok(after)
}
