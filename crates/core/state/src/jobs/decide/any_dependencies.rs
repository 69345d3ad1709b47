//! Finds the jobs that active jobs depend on. A job's record does not list the targets of its `any:`
//! entries, so they are resolved again, as of the job's submission.

use std::collections::BTreeMap;

use prism_spec::AfterCondition;
use prism_types::{JobId, Name};

use crate::{Job, State};

fn any_targets(job: &Job) -> impl Iterator<Item = &str> {
    let entries = job.spec.after.iter().map(|it| AfterCondition::split(it));
    entries.filter_map(|(condition, text)| (condition == AfterCondition::Finished).then_some(text))
}

/// The jobs that `any:` entries selected by ID or by name, if they still exist.
fn selected<'a>(state: &'a State, job: &'a Job) -> impl Iterator<Item = &'a Job> {
    let spec = &*job.spec;
    any_targets(job).filter_map(move |text| {
        let by_id = text.parse().ok().and_then(|id| state.job(id));
        let by_name = || {
            let mut earlier = state.jobs_named(&spec.namespace, &text.parse().ok()?, ..job.id());
            state.job(earlier.next_back()?.id)
        };
        by_id.or_else(by_name).filter(|matched| {
            let group = matched.spec.group.as_ref().map(Name::as_str);
            matched.spec.namespace == spec.namespace && spec.waits_for_job_named(text, group)
        })
    })
}

/// Whether an `any:` entry of `job` includes `member` through its group.
fn includes_member(job: &Job, member: &Job) -> bool {
    (member.spec.group.as_ref().map(Name::as_str)).is_some_and(|group| {
        member.id() < job.id()
            && member.spec.namespace == job.spec.namespace
            && any_targets(job).any(|text| text == group)
            && !(job.spec).has_group_and_name(group, member.spec.name.as_str())
    })
}

/// Whether an `any:` entry of `job` refers to `other`.
pub(super) fn refers_to(state: &State, job: &Job, other: &Job) -> bool {
    includes_member(job, other) || selected(state, job).any(|it| it.id() == other.id())
}

/// The active jobs that the `any:` entries of `job` refer to.
pub(super) fn active<'a>(state: &'a State, job: &'a Job) -> impl Iterator<Item = JobId> {
    let groups = any_targets(job).filter_map(|text| text.parse::<Name>().ok());
    let members = groups.flat_map(move |group| state.active_in_group(&job.spec.namespace, &group));
    let selected = selected(state, job).filter(|it| !it.record.state.is_final());
    (members.filter(move |member| includes_member(job, member)))
        .chain(selected)
        .map(Job::id)
}

/// The dependencies of all active jobs. Groups are not expanded, because they grow with history.
#[derive(Default)]
pub(crate) struct ActiveDependencies<'a> {
    by_id: BTreeMap<JobId, &'a Job>,
    by_group: BTreeMap<(Name, Name), Vec<&'a Job>>,
}

impl<'a> ActiveDependencies<'a> {
    pub fn of(state: &'a State) -> Self {
        let mut found = Self::default();
        for job in state.active_jobs().filter(|it| it.spec.has_dependencies()) {
            let any = selected(state, job).map(Job::id);
            let ids = job.record.after.iter().copied().chain(any);
            found.by_id.extend(ids.map(|id| (id, job)));
            for group in any_targets(job).filter_map(|text| text.parse().ok()) {
                let key = (job.spec.namespace.clone(), group);
                found.by_group.entry(key).or_default().push(job);
            }
        }
        found
    }

    /// The newest active job that depends on `job`.
    pub fn dependent_of(&self, job: &Job) -> Option<&'a Job> {
        let by_group = job.spec.group.clone().and_then(|group| {
            let dependents = self.by_group.get(&(job.spec.namespace.clone(), group))?;
            dependents.iter().rfind(|it| includes_member(it, job))
        });
        let found = self.by_id.get(&job.id()).into_iter().chain(by_group);
        found.copied().max_by_key(|it| it.id())
    }
}
