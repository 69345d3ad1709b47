//! Substitutes a sweep's best values into a dependent job. This happens once, when the job is unblocked, so all its
//! tasks get the same values.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_spec::{BeamRow, BestRef, JobSpec, after_target};
use prism_types::{JobId, Reason, Rejection};

use super::settle;
use crate::decide::draft::ChangeBuilder;
use crate::{Change, Job, JobChange, State};

/// The sweep that a placeholder of a job means: the one of that name which it waits for, else what the name means now.
fn meant<'a>(state: &'a State, spec: &JobSpec, job: JobId, of: &BestRef) -> Option<&'a Job> {
    let record = state.jobs.get(&job).map(Job::record);
    let is_it = |id: JobId| {
        record.is_some_and(|r| r.after.contains(&id) || r.waiting_for.contains(&id))
            || runs_after(spec, &id.to_string())
    };
    let awaited = state
        .jobs_named(&spec.namespace, &of.sweep.parse().ok()?)
        .rfind(|sweep| is_it(sweep.id()));
    awaited.or_else(|| state.job_in(&spec.namespace, &of.sweep))
}

fn runs_after(spec: &JobSpec, text: &str) -> bool {
    spec.after.iter().any(|after| after_target(after) == text)
}

/// Refuses what can never have a value. Braces that name no job belong to the program, unless the job runs after a sweep.
pub(crate) fn check(state: &State, spec: &JobSpec, job: JobId) -> Result<(), Rejection> {
    let invalid = |why: String| Rejection::new(Reason::Invalid, why);
    if let Some(of) = spec.best_ref_in_space().filter(|_| !spec.after.is_empty()) {
        return Err(invalid(format!(
            "{of} is not substituted in the space; use it in the command or in env"
        )));
    }
    for of in spec.best_refs() {
        let Some(sweep) = meant(state, spec, job, &of) else {
            let after = spec.after.iter().map(|after| after_target(after));
            let mut before = after.filter_map(|after| state.job_in(&spec.namespace, after));
            match before.find(|before| before.sweep.is_some()) {
                Some(other) => {
                    return Err(invalid(format!(
                        "{of}: there is no sweep {}; did you mean {}?",
                        of.sweep, other.spec.name
                    )));
                }
                None => continue,
            }
        };
        let in_group = sweep
            .spec
            .group
            .as_ref()
            .is_some_and(|g| runs_after(spec, g.as_str()));
        if !(runs_after(spec, &of.sweep) || runs_after(spec, &sweep.id().to_string()) || in_group) {
            return Err(invalid(format!("{of} needs `after: [{}]`", of.sweep)));
        }
        of.check(&sweep.spec).map_err(invalid)?;
    }
    Ok(())
}

/// The spec with the values in it, if it wants any.
pub(crate) fn filled(
    d: &mut ChangeBuilder<'_>,
    spec: &JobSpec,
    job: JobId,
) -> Result<Option<Arc<JobSpec>>, String> {
    if spec.after.is_empty() {
        return Ok(None);
    }
    let mut values = BTreeMap::new();
    for of in spec.best_refs() {
        let Some(sweep) = meant(d.state, spec, job, &of) else {
            continue;
        };
        // Its best beam may have ended in this very decision.
        let best = d
            .job(sweep.id())
            .and_then(|sweep| sweep.sweep()?.best.clone());
        let row = best.and_then(|best| {
            let row = sweep
                .spec
                .sweep()?
                .row(best.index, sweep.chosen(best.index))?;
            Some(BeamRow {
                result: Some(best.result),
                ..row
            })
        });
        let checkpoint = row
            .as_ref()
            .and_then(|row| sweep.spec.checkpoint(sweep.id(), row.index));
        let value = of.value(row.as_ref(), checkpoint)?;
        values.insert(of, value);
    }
    Ok((!values.is_empty()).then(|| {
        let mut spec = spec.clone();
        spec.fill_best(&values);
        Arc::new(spec)
    }))
}

impl State {
    /// A spec with what is best now of the sweeps that it runs after, if it wants any and there is.
    pub fn with_best(&self, spec: &JobSpec) -> Option<Arc<JobSpec>> {
        let mut unused = ChangeBuilder::new(self, prism_types::TimeMs(0));
        filled(&mut unused, spec, JobId::default()).ok()?
    }
}

/// Does so for a job that this decision lets go.
pub(crate) fn when_released(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(job) = d.job(id) else { return };
    let (known, is) = (job.job, job.record());
    let was_held = !known.record.waiting_for.is_empty() || known.record.state.is_final();
    if !was_held || !is.waiting_for.is_empty() || is.cancel.is_some() || is.state.is_final() {
        return;
    }
    match filled(d, &known.spec, id) {
        Ok(spec) => d
            .changes
            .extend(spec.map(|spec| Change::Job(JobChange::Spec(id, spec)))),
        Err(why) => settle::cancel(d, id, Reason::DependencyFailed, why),
    }
}
