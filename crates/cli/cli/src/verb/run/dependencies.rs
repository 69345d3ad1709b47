//! Resolves the `after` dependencies of a run: their outcomes and the best results of sweeps. Each local run
//! has its own directory.

use std::collections::BTreeMap;

use prism_api::{JobKind, JobView, SelectedJobView, routes};
use prism_local_runs::directory::RunDir;
use prism_local_runs::group::{Group, LocalJob};
use prism_local_runs::{failed_dependency, limits};
use prism_spec::{AfterCondition, BeamRow, JobSpec, Submission, after_target, required_target};
use prism_types::{JobId, JobState, Reason, TimeMs};
use serde_json::Value;

use crate::exit::Failure;
use crate::output::exact_numbers;
use crate::server::{Server, typed};
use crate::verb::job::{RUN_LABEL, WORK_LABEL};

/// Number of recent jobs fetched per name or group, to find those not named like the run itself.
const RECENT_JOBS_MAX: u32 = 50;

/// Tracks how recently a run's dependencies ran.
#[derive(Clone, Copy, Debug, Default)]
pub struct Upstream {
    newest: Option<JobId>,
    /// Latest finish time. Needed in addition to the ID because a retried job keeps its ID.
    last_finished: Option<TimeMs>,
}

impl Upstream {
    fn with(self, job: &JobView) -> Self {
        // Ignore a sweep's finish time: a continued sweep matters only if its best result changed.
        let last_finished = job.finished.filter(|_| job.kind != JobKind::Sweep);
        Self {
            newest: self.newest.max(Some(job.id)),
            last_finished: self.last_finished.max(last_finished),
        }
    }

    /// Adds a job whose outputs are read. A continued sweep has other outputs, so its finish time counts.
    fn with_producer(self, job: &JobView) -> Self {
        Self {
            newest: self.newest.max(Some(job.id)),
            last_finished: self
                .last_finished
                .max(job.finished.or(Some(TimeMs(u64::MAX)))),
        }
    }

    /// Whether any dependency ran after `run`, which makes the results of `run` stale.
    pub(super) fn is_later_than(&self, run: &JobView) -> bool {
        self.newest > Some(run.id) || run.started.is_some_and(|at| self.last_finished > Some(at))
    }
}

/// Refuses a job that reads another job's outputs. Only the stages of a pipeline share a local node.
pub(super) fn reject_job_inputs(spec: &JobSpec) -> Result<(), Failure> {
    let Some(input) = spec.attached.job_inputs.first() else {
        return Ok(());
    };
    let why = format!(
        "inputs: without a server, {} cannot read the outputs of {}, which is a separate run; nothing was run",
        spec.name, input.source
    );
    Err(Failure::invalid(why)
        .next("put both in one file with `pipeline: NAME` and `stages:`, and run that file"))
}

/// Calls [`resolve_after`] for `prismctl run`, and records a rejection due to a failed dependency.
pub(super) fn resolve_run(file: &mut Submission, new: bool) -> Result<Upstream, Failure> {
    failed_dependency::clear(&file.spec)?;
    let (mut after, name) = (std::mem::take(&mut file.spec.after), file.spec.name.clone());
    let is_own_name = |text: &String| after_target(text) == name.as_str();
    // A job may depend on the last run of its own name, but not when it is resuming that run.
    if !new
        && after.iter().any(is_own_name)
        && RunDir::of_job(name.as_str())
            .and_then(|run_dir| typed::<JobView>(&run_dir.view()?).ok())
            .is_some_and(|last| is_incomplete_run_of(&last, file))
    {
        after.retain(|text| !is_own_name(text));
    }
    file.spec.after.clone_from(&after);
    let resolved = resolve_after(&mut file.spec);
    if let Err(why) = &resolved
        && why.reason() == Some(Reason::DependencyFailed)
    {
        failed_dependency::record(&file.spec, after, why.message())?;
    }
    resolved
}

/// Whether `run` came from this file, possibly with different limits, and did not complete.
fn is_incomplete_run_of(run: &JobView, file: &Submission) -> bool {
    let is_same = run.labels.get(RUN_LABEL) == Some(&super::digest(file))
        || limits::work_digest(file).is_some_and(|work| run.labels.get(WORK_LABEL) == Some(&work));
    is_same && run.status != JobState::Completed
}

/// Resolves `after` against earlier local runs and substitutes their best results into the spec.
///
/// # Errors
/// Fails if a dependency did not complete or lacks a referenced value.
pub fn resolve_after(spec: &mut JobSpec) -> Result<Upstream, Failure> {
    let (best_refs, mut values) = (spec.best_refs(), BTreeMap::new());
    let has_after = !spec.after.is_empty();
    let (dependencies, groups) = take_local_dependencies(spec)?;
    for job in &dependencies {
        let best = best_row(&job.best);
        let sweep = job.run_dir.sweep().map(|(_, sweep)| sweep);
        let checkpoint = || {
            sweep
                .as_ref()?
                .checkpoint(job.view.id, best.as_ref()?.index)
        };
        for best_ref in best_refs
            .iter()
            .filter(|best_ref| job.view.name == best_ref.sweep)
        {
            let hint = |why| {
                sweep
                    .as_ref()
                    .and_then(|sweep| best_ref.check(sweep).err())
                    .unwrap_or(why)
            };
            let value = best_ref.value(best.as_ref(), checkpoint()).map_err(hint);
            values.insert(best_ref.clone(), value.map_err(Failure::invalid)?);
        }
    }
    let mut unresolved = best_refs
        .iter()
        .filter(|best_ref| !values.contains_key(best_ref) && spec.after.is_empty());
    if let Some(best_ref) =
        unresolved.find(|best_ref| has_after || RunDir::of_job(&best_ref.sweep).is_some())
    {
        return Err(Failure::invalid(format!(
            "{best_ref} needs `after: [{}]`",
            best_ref.sweep
        )));
    }
    if !values.is_empty() {
        spec.fill_best(&values);
    }
    groups.into_iter().try_for_each(Group::record_started)?;
    let views = dependencies.iter().map(|job| &job.view);
    Ok(views.fold(Upstream::default(), Upstream::with))
}

/// Computes the [`Upstream`] of the server jobs that `after` selects by name or group, and that `inputs` selects.
pub async fn upstream(server: &Server, spec: &JobSpec) -> Result<Upstream, Failure> {
    let mut upstream = Upstream::default();
    for name in spec.after.iter().map(|text| after_target(text)) {
        // Skip IDs, which always refer to the same job.
        for field in ["name", "group"]
            .into_iter()
            .filter(|_| name.parse::<JobId>().is_err())
        {
            let request = routes::JobList
                .query(field, name)
                .query("namespace", &spec.namespace);
            let jobs = crate::listing::fetch_all(server, request, RECENT_JOBS_MAX).await?;
            let others = jobs.iter().filter(|job| job.name != spec.name.as_str());
            let is_later_step = |job: &JobView| {
                job.after
                    .iter()
                    .any(|entry| required_target(entry) == Some(spec.name.as_str()))
            };
            let others = others.filter(|job| field == "name" || !is_later_step(job));
            // A name selects only its newest job.
            let counted = others.take(if field == "name" { 1 } else { usize::MAX });
            upstream = counted.fold(upstream, Upstream::with);
        }
    }
    let producers = spec.attached.job_inputs.iter().map(|input| &*input.source);
    for source in producers.filter(|source| *source != spec.name.as_str()) {
        let request = routes::JobGet
            .at(source)
            .query("namespace", &spec.namespace);
        match server.call(request).await {
            Ok(job) => upstream = upstream.with_producer(&job),
            // A submission reports the missing job.
            Err(e) if e.reason() == Some(Reason::NotFound) => {}
            Err(e) => return Err(e),
        }
    }
    Ok(upstream)
}

/// Removes the local jobs and groups from `after` and returns them, with each group's oldest job
/// first. The node rejects the remaining entries.
fn take_local_dependencies(spec: &mut JobSpec) -> Result<(Vec<LocalJob>, Vec<Group>), Failure> {
    let (mut dependencies, mut groups) = (Vec::new(), Vec::new());
    let (mut unfinished, mut failed) = (None, None);
    for text in std::mem::take(&mut spec.after) {
        let (condition, name) = AfterCondition::split(&text);
        let job = RunDir::of_job(name).and_then(|run_dir| LocalJob::load(&run_dir, name));
        // A name shared by a job and a group selects both.
        let group = Group::load(spec, name);
        let is_selected =
            |job: &LocalJob| spec.waits_for_job_named(name, job.view.group.as_deref());
        let mut jobs = Vec::from_iter(job.filter(is_selected));
        if let Some(selected) = jobs.first().and_then(|job| selection(name, job.view.id)) {
            crate::verb::job::after::warn(&selected, None);
        }
        if let Some(group) = group {
            jobs.extend(group.counted.clone());
            groups.push(group);
        } else if jobs.is_empty() {
            spec.after.push(text);
            continue;
        }
        for job in &jobs {
            if job.view.finished.is_none() {
                unfinished.get_or_insert_with(|| dependency_error(name, job));
            } else if !condition.accepts(job.view.status) {
                failed.get_or_insert_with(|| dependency_error(name, job));
            }
        }
        dependencies.extend(jobs);
    }
    if let Some(failure) = failed {
        groups.into_iter().try_for_each(Group::record_rejected)?;
        return Err(failure);
    }
    unfinished.map_or(Ok((dependencies, groups)), Err)
}

/// Describes the local run that a name selected.
fn selection(name: &str, id: JobId) -> Option<SelectedJobView> {
    let others = RunDir::all_of_job(name)
        .into_iter()
        .filter_map(|run_dir| LocalJob::load(&run_dir, name))
        .filter(|other| other.view.id != id && other.view.finished.is_none());
    Some(SelectedJobView {
        name: name.to_owned(),
        id,
        owner: None,
        other_active: others.count().try_into().ok()?,
    })
}

fn dependency_error(target: &str, dependency: &LocalJob) -> Failure {
    let view = &dependency.view;
    let (id, name) = (view.id.to_string(), view.name.as_str());
    let job = match target == name || target == id {
        true => target.to_owned(),
        false => format!("{name} ({id}) in group {target}"),
    };
    let state = match &dependency.interrupted {
        Some(run_args) => format!("was interrupted (prismctl run {run_args})"),
        None if view.reason == Some(Reason::DependencyFailed) => {
            "was itself blocked by a failed dependency".to_owned()
        }
        None => format!("is {}", view.status.as_str()),
    };
    let next = match view.finished.is_none() {
        true => format!("wait for it first: prismctl job wait {id}"),
        false if view.status == JobState::PartiallyCompleted => format!(
            "run {name} to completion first, or use `after: [some:{target}]` to accept partial results"
        ),
        false => format!(
            "run {name} to completion first, or use `after: [any:{target}]` to accept any outcome"
        ),
    };
    Failure::invalid(format!(
        "this job depends on {job}, which {state}; nothing was started"
    ))
    .with_reason(Reason::DependencyFailed, "")
    .next(next)
}

fn best_row(best: &Value) -> Option<BeamRow> {
    Some(BeamRow {
        index: best["index"].as_u64()?.try_into().ok()?,
        runner: best["runner"].as_str()?.to_owned(),
        point: exact_numbers::json(&best["point"]),
        result: Some(exact_numbers::json(&best["result"]).into()),
        ..BeamRow::default()
    })
}

/// Whether a run on the server used the current best results of the sweeps that `file` references.
pub async fn has_same_best(server: &Server, file: &JobSpec, run: &str) -> Result<bool, Failure> {
    let best_refs = file.best_refs();
    if best_refs.is_empty() || !file.has_dependencies() {
        return Ok(true);
    }
    let spec_of = async |id: &str| {
        let spec = server
            .client()
            .call(routes::JobGet.at(id))
            .await
            .ok()?
            .spec?;
        serde_json::from_value::<JobSpec>(spec).ok()
    };
    let mut values = BTreeMap::new();
    for best_ref in best_refs {
        let request = routes::SweepGet.at(&*best_ref.sweep).query("summary", true);
        let (view, json) = match server
            .fetch(request.query("namespace", &file.namespace))
            .await
        {
            // No such sweep, so the braces are literal text and not a placeholder.
            Err(e) if e.reason() == Some(Reason::NotFound) => continue,
            view => view?,
        };
        let (best, sweep) = (best_row(&json["best"]), spec_of(&view.id.to_string()).await);
        let checkpoint = sweep.and_then(|s| s.checkpoint(view.id, best.as_ref()?.index));
        match best_ref.value(best.as_ref(), checkpoint) {
            Ok(value) if view.finished.is_some() => values.insert(best_ref, value),
            _ => return Ok(false),
        };
    }
    let Some(previous) = spec_of(run).await else {
        return Ok(false);
    };
    // The server truncates long task lists, so truncate this one to match.
    let mut current = file.truncated(previous.task_count() as usize);
    current.fill_best(&values);
    let same_work = match (current.sweep(), previous.sweep()) {
        (Some(a), Some(b)) => (&a.runners, &a.aggregate) == (&b.runners, &b.aggregate),
        _ => current.work == previous.work,
    };
    Ok(same_work && current.env == previous.env)
}
