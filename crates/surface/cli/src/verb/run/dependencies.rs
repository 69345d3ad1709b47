//! Resolves the `after` dependencies of a run: their outcomes and the best results of sweeps. Each local run
//! has its own directory.

use std::collections::BTreeMap;

use prism_api::{JobKind, JobView, SelectedJobView, routes};
use prism_local::directory::RunDir;
use prism_local::group::{Group, INTERRUPTED};
use prism_local::{failed_dependency, limits};
use prism_spec::{AfterCondition, BeamRow, JobSpec, Submission, after_target, required_target};
use prism_types::{JobId, JobState, Reason, TimeMs};
use serde_json::Value;

use crate::exit::Failure;
use crate::output::exact_numbers;
use crate::server::{Server, typed};
use crate::verb::job::{RUN_LABEL, WORK_LABEL};

/// So many of a group are looked at for one that is not of the run's own name.
const NEWEST: u32 = 50;

/// How recent the work is of the jobs that a run is to run after.
#[derive(Clone, Copy, Debug, Default)]
pub struct Upstream {
    newest: Option<JobId>,
    /// When the last of them ended: one that is retried keeps its id.
    ended: Option<TimeMs>,
}

impl Upstream {
    fn with(self, job: &JobView) -> Self {
        // An extended sweep matters only if its best result changed.
        let ended = job.finished.filter(|_| job.kind != JobKind::Sweep);
        Self {
            newest: self.newest.max(Some(job.id)),
            ended: self.ended.max(ended),
        }
    }

    /// Whether any of them has run since a run did, whose results are of other input then.
    pub(super) fn is_later_than(&self, run: &JobView) -> bool {
        self.newest > Some(run.id) || run.started.is_some_and(|at| self.ended > Some(at))
    }
}

/// [`settle_after`] for `prismctl run`, which keeps a refusal.
pub(super) fn settle_run(file: &mut Submission, new: bool) -> Result<Upstream, Failure> {
    failed_dependency::forget(&file.spec)?;
    let (mut after, name) = (std::mem::take(&mut file.spec.after), file.spec.name.clone());
    let is_own = |text: &String| after_target(text) == name.as_str();
    // What follows the last run of its own name does not follow the one that it goes on with.
    if !new
        && after.iter().any(is_own)
        && RunDir::of_job(name.as_str())
            .and_then(|home| typed::<JobView>(&home.view()?).ok())
            .is_some_and(|last| is_resumable(&last, file))
    {
        after.retain(|text| !is_own(text));
    }
    file.spec.after.clone_from(&after);
    let settled = settle_after(&mut file.spec);
    if let Err(why) = &settled
        && why.reason() == Some(Reason::DependencyFailed)
    {
        failed_dependency::keep(&file.spec, after, why.message())?;
    }
    settled
}

/// Whether a run is of this file, perhaps with other limits, and did not complete.
fn is_resumable(run: &JobView, file: &Submission) -> bool {
    let is_same = run.labels.get(RUN_LABEL) == Some(&super::digest(file))
        || limits::work_digest(file).is_some_and(|work| run.labels.get(WORK_LABEL) == Some(&work));
    is_same && run.status != JobState::Completed
}

/// Settles `after` by what ran here before, and puts the best of those in.
///
/// # Errors
/// When one of them did not complete, or lacks what is wanted of it.
pub fn settle_after(spec: &mut JobSpec) -> Result<Upstream, Failure> {
    let (wanted, mut values) = (spec.best_refs(), BTreeMap::new());
    let has_after = !spec.after.is_empty();
    let (before, groups) = take_after(spec)?;
    let mut upstream = Upstream::default();
    for (view, home) in &before {
        let job: JobView = typed(view)?;
        upstream = upstream.with(&job);
        let (best, sweep) = (row(&view["best"]), home.sweep().map(|(_, sweep)| sweep));
        let checkpoint = || sweep.as_ref()?.checkpoint(job.id, best.as_ref()?.index);
        for of in wanted.iter().filter(|of| job.name == of.sweep) {
            let hint = |why| {
                sweep
                    .as_ref()
                    .and_then(|sweep| of.check(sweep).err())
                    .unwrap_or(why)
            };
            let value = of.value(best.as_ref(), checkpoint()).map_err(hint);
            values.insert(of.clone(), value.map_err(Failure::invalid)?);
        }
    }
    let mut left = wanted
        .iter()
        .filter(|of| !values.contains_key(of) && spec.after.is_empty());
    if let Some(of) = left.find(|of| has_after || RunDir::of_job(&of.sweep).is_some()) {
        return Err(Failure::invalid(format!(
            "{of} needs `after: [{}]`",
            of.sweep
        )));
    }
    if !values.is_empty() {
        spec.fill_best(&values);
    }
    groups.into_iter().try_for_each(Group::note_followed)?;
    Ok(upstream)
}

/// The same of the jobs of a server that `after` names, by themselves or by their group.
///
/// # Errors
/// What the server says.
pub async fn upstream(server: &Server, spec: &JobSpec) -> Result<Upstream, Failure> {
    let mut upstream = Upstream::default();
    for name in spec.after.iter().map(|text| after_target(text)) {
        // A job that is named by its id is the same each time.
        for field in ["name", "group"]
            .into_iter()
            .filter(|_| name.parse::<JobId>().is_err())
        {
            let ask = routes::JobList
                .query(field, name)
                .query("namespace", &spec.namespace);
            let jobs = crate::listing::fetch_all(server, ask, NEWEST).await?;
            let others = jobs.iter().filter(|job| job.name != spec.name.as_str());
            let is_later_step = |job: &JobView| {
                let mut entries = job.after.iter();
                entries.any(|entry| required_target(entry) == Some(spec.name.as_str()))
            };
            let others = others.filter(|job| field == "name" || !is_later_step(job));
            // Of a name only the newest counts.
            let counted = others.take(if field == "name" { 1 } else { usize::MAX });
            upstream = counted.fold(upstream, Upstream::with);
        }
    }
    Ok(upstream)
}

/// A job that ran here, and its directory.
type LocalJob = (Value, RunDir);

/// Takes from `after` what ran here, the oldest of a group first. The node refuses the rest.
fn take_after(spec: &mut JobSpec) -> Result<(Vec<LocalJob>, Vec<Group>), Failure> {
    let (mut before, mut groups) = (Vec::new(), Vec::new());
    let (mut open, mut failed) = (None, None);
    for text in std::mem::take(&mut spec.after) {
        let (condition, name) = AfterCondition::split(&text);
        let job = RunDir::of_job(name)
            .and_then(|home| Some((home.interrupted_as_cancelled(home.view_of(name)?), home)));
        // A word that is a group's name too means both.
        let group = Group::followed_by(spec, name);
        let is_meant =
            |(view, _): &LocalJob| spec.waits_for_job_named(name, view["group"].as_str());
        let mut jobs = Vec::from_iter(job.filter(is_meant));
        if let Some(selected) = jobs.first().and_then(|(view, _)| selection(name, view)) {
            crate::verb::job::after::warn(&selected, None);
        }
        if let Some(group) = group {
            jobs.extend(group.counted.clone());
            groups.push(group);
        } else if jobs.is_empty() {
            spec.after.push(text);
            continue;
        }
        for (view, _) in &jobs {
            let job: JobView = typed(view)?;
            let refusal = || refusal(name, &job, view[INTERRUPTED].as_str());
            if job.finished.is_none() {
                open.get_or_insert_with(refusal);
            } else if !condition.accepts(job.status) {
                failed.get_or_insert_with(refusal);
            }
        }
        before.extend(jobs);
    }
    if let Some(refusal) = failed {
        groups.into_iter().try_for_each(Group::note_refused)?;
        return Err(refusal);
    }
    open.map_or(Ok((before, groups)), Err)
}

/// Describes the local run that a name selected.
fn selection(name: &str, view: &Value) -> Option<SelectedJobView> {
    let id = typed::<JobView>(view).ok()?.id;
    let others = RunDir::all_of_job(name)
        .into_iter()
        .filter_map(|home| Some(home.interrupted_as_cancelled(home.view_of(name)?)))
        .filter_map(|other| typed::<JobView>(&other).ok())
        .filter(|other| other.id != id && other.finished.is_none());
    Some(SelectedJobView {
        name: name.to_owned(),
        id,
        owner: None,
        other_active: others.count().try_into().ok()?,
    })
}

fn refusal(named: &str, view: &JobView, interrupted: Option<&str>) -> Failure {
    let (id, name, state) = (
        view.id.to_string(),
        view.name.as_str(),
        view.status.as_str(),
    );
    let job = match named == name || named == id {
        true => named.to_owned(),
        false => format!("{name} ({id}) in group {named}"),
    };
    let state = match interrupted {
        Some(words) => format!("was interrupted (prismctl run {words})"),
        None if view.reason == Some(Reason::DependencyFailed) => {
            "was itself blocked by a failed dependency".to_owned()
        }
        None => format!("is {state}"),
    };
    let next = match view.finished.is_none() {
        true => format!("wait for it first: prismctl job wait {id}"),
        false if view.status == JobState::PartiallyCompleted => format!(
            "run {name} to completion first, or use `after: [some:{named}]` to accept partial results"
        ),
        false => format!(
            "run {name} to completion first, or use `after: [any:{named}]` to accept any outcome"
        ),
    };
    Failure::invalid(format!(
        "this job depends on {job}, which {state}; nothing was started"
    ))
    .with_reason(Reason::DependencyFailed, "")
    .next(next)
}

fn row(best: &Value) -> Option<BeamRow> {
    Some(BeamRow {
        index: best["index"].as_u64()?.try_into().ok()?,
        runner: best["runner"].as_str()?.to_owned(),
        point: exact_numbers::json(&best["point"]),
        result: Some(exact_numbers::json(&best["result"]).into()),
        ..BeamRow::default()
    })
}

/// Whether a run of a file on a server was given what is best now.
///
/// # Errors
/// What the server says.
pub async fn has_same_best(server: &Server, file: &JobSpec, run: &str) -> Result<bool, Failure> {
    let wanted = file.best_refs();
    if wanted.is_empty() || file.after.is_empty() {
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
    for of in wanted {
        let ask = routes::SweepGet.at(&*of.sweep).query("summary", true);
        let (view, json) = match server.fetch(ask.query("namespace", &file.namespace)).await {
            // These braces are the program's own.
            Err(e) if e.reason() == Some(Reason::NotFound) => continue,
            view => view?,
        };
        let (best, sweep) = (row(&json["best"]), spec_of(&view.id.to_string()).await);
        let checkpoint = sweep.and_then(|s| s.checkpoint(view.id, best.as_ref()?.index));
        match of.value(best.as_ref(), checkpoint) {
            Ok(value) if view.finished.is_some() => values.insert(of, value),
            _ => return Ok(false),
        };
    }
    let Some(had) = spec_of(run).await else {
        return Ok(false);
    };
    // A server shows only the first of many tasks.
    let mut now = file.truncated(had.task_count() as usize);
    now.fill_best(&values);
    let same_work = match (now.sweep(), had.sweep()) {
        (Some(a), Some(b)) => (&a.runners, &a.aggregate) == (&b.runners, &b.aggregate),
        _ => now.work == had.work,
    };
    Ok(same_work && now.env == had.env)
}
