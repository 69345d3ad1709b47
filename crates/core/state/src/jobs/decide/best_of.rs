//! Substitutes a sweep's best values into a dependent job. This happens once, when the job is unblocked, so all its
//! tasks get the same values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::{BeamRow, BestRef, JobSpec, after_target};
use prism_types::{JobId, Name, Reason, Rejection};

use super::{inputs, settle};
use crate::decide::draft::ChangeBuilder;
use crate::{Change, Job, JobChange, State};

/// Resolves a placeholder's sweep: the job's dependency with that name, or else the job that currently has the name.
fn resolve_sweep<'a>(
    state: &'a State,
    spec: &JobSpec,
    job: JobId,
    reference: &BestRef,
) -> Option<&'a Job> {
    let record = state.job(job).map(Job::record);
    let name: Name = reference.sweep.parse().ok()?;
    let listed = record
        .into_iter()
        .flat_map(|it| it.after.iter().chain(&it.waiting_for));
    let by_id = spec.dependencies().filter_map(|after| {
        let id: JobId = after_target(after).parse().ok()?;
        (id.to_string() == after_target(after)).then_some(id)
    });
    let awaited = BTreeSet::from_iter(listed.copied().chain(by_id))
        .into_iter()
        .filter_map(|id| state.job(id))
        .rfind(|sweep| sweep.spec.namespace == spec.namespace && sweep.spec.name == name);
    awaited.or_else(|| state.job_in(&spec.namespace, &reference.sweep))
}

fn runs_after(spec: &JobSpec, text: &str) -> bool {
    spec.dependencies().any(|after| after_target(after) == text)
}

/// Rejects placeholders that can never be resolved. One that names no job is left as literal text,
/// unless the job depends on a sweep.
pub(crate) fn check(state: &State, spec: &JobSpec, job: JobId) -> Result<(), Rejection> {
    let invalid = |why: String| Rejection::new(Reason::Invalid, why);
    if let Some(reference) = spec.best_ref_in_space().filter(|_| spec.has_dependencies()) {
        return Err(invalid(format!(
            "{reference} is not substituted in the space; use it in the command or in env"
        )));
    }
    for reference in spec.best_refs() {
        let Some(sweep) = resolve_sweep(state, spec, job, &reference) else {
            let after = spec.dependencies().map(after_target);
            let mut upstream = after.filter_map(|after| state.job_in(&spec.namespace, after));
            match upstream.find(|upstream| upstream.sweep.is_some()) {
                Some(other) => {
                    return Err(invalid(format!(
                        "{reference}: there is no sweep {}; did you mean {}?",
                        reference.sweep, other.spec.name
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
        if !(runs_after(spec, &reference.sweep)
            || runs_after(spec, &sweep.id().to_string())
            || in_group)
        {
            return Err(invalid(format!(
                "{reference} needs `after: [{}]`",
                reference.sweep
            )));
        }
        reference.check(&sweep.spec).map_err(invalid)?;
    }
    Ok(())
}

/// Returns the spec with the best values substituted, or `None` if there is nothing to substitute.
pub(crate) fn substitute(
    d: &mut ChangeBuilder<'_>,
    spec: &JobSpec,
    job: JobId,
) -> Result<Option<Arc<JobSpec>>, String> {
    if !spec.has_dependencies() {
        return Ok(None);
    }
    let mut values = BTreeMap::new();
    for reference in spec.best_refs() {
        let Some(sweep) = resolve_sweep(d.state, spec, job, &reference) else {
            continue;
        };
        // Read the draft, because the best beam may have finished in this same command.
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
        let value = reference.value(row.as_ref(), checkpoint)?;
        values.insert(reference, value);
    }
    Ok((!values.is_empty()).then(|| {
        let mut spec = spec.clone();
        spec.fill_best(&values);
        Arc::new(spec)
    }))
}

impl State {
    /// Returns the spec with the current best values of its sweeps, or `None` if it uses none or they are unavailable.
    pub fn with_best(&self, spec: &JobSpec) -> Option<Arc<JobSpec>> {
        let mut unused = ChangeBuilder::new(self, prism_types::TimeMs(0));
        substitute(&mut unused, spec, JobId::default()).ok()?
    }
}

/// Substitutes the best values and fixes the inputs if this command unblocks the job. Cancels the job
/// if a value or an input is missing.
pub(crate) fn substitute_on_unblock(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(job) = d.job(id) else { return };
    let (stored, record) = (job.job, job.record());
    let was_blocked = !stored.record.waiting_for.is_empty() || stored.record.state.is_final();
    if !was_blocked
        || !record.waiting_for.is_empty()
        || record.cancel.is_some()
        || record.state.is_final()
    {
        return;
    }
    let earlier = &stored.record.resolved.inputs;
    let unblocked = substitute(d, &stored.spec, id).and_then(|spec| {
        let inputs = inputs::with_versions(d, &stored.spec, earlier);
        inputs.map(|it| (spec, it)).map_err(|why| why.message)
    });
    let (spec, inputs) = match unblocked {
        Ok(both) => both,
        Err(why) => return settle::cancel(d, id, Reason::DependencyFailed, why),
    };
    d.changes
        .extend(spec.map(|spec| Change::Job(JobChange::Spec(id, spec))));
    if inputs != *earlier
        && let Some(job) = d.job(id)
    {
        job.record_mut().resolved.inputs = inputs;
    }
}
