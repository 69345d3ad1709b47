//! Enforces the retention policy, removing the earliest finished jobs in each namespace first.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use prism_types::{
    Bytes, InstanceId, JobId, JobState, Millis, Name, Rejection, TimeMs, fair_limit,
};

use crate::access::decide::token;
use crate::cluster::history::ADMINISTRATION_AGE_MIN;
use crate::cluster::retention::{RemainingJobs, SkippedJobs};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::any_dependencies::ActiveDependencies;
use crate::jobs::decide::remove;
use crate::{
    AccessChange, Change, ClusterChange, Expiry, ExpiryCursor, Job, Limits, NamespaceRecord,
    RemovedRecord, Reply, Retention, RetentionRecord, State, Subject, Visibility,
};

/// Minimum retention of a finished job, so that waiting clients can read its result.
const RETENTION_MIN: Millis = Millis(5_000);
/// The exempt cold jobs of a namespace that one command decodes. See [`State::advance_expiry`].
const SKIPPED_MAX: usize = 2_000;
/// Maximum number of tombstones per namespace.
const TOMBSTONES_MAX: usize = 10_000;
/// A cluster older than this when it gets its first policy was upgraded from a version that retained everything.
const NEW_CLUSTER_AGE_MAX: Millis = Millis(60_000);

/// Updates the fields of the cluster's retention policy that are set in `update`.
pub(crate) fn set_default(d: &mut ChangeBuilder<'_>, update: Retention) -> Reply {
    let state = d.state;
    let oldest = state.jobs().next().map(|job| job.record.created);
    let since = oldest.map_or(state.meta.created, |at| at.min(state.meta.created));
    let first = || RetentionRecord::initial(since.after(NEW_CLUSTER_AGE_MAX) < d.now, d.now);
    let old = state.retention.unwrap_or_else(first);
    let rule = update.or(old.rule);
    let new = RetentionRecord { rule, ..old };
    if state.retention != Some(new) {
        d.push(ClusterChange::Retention(new));
    }
    if rule != old.rule {
        let message = format!(
            "retention of finished work changed: {}",
            describe_policy(rule)
        );
        d.event("cluster.retention", Subject::Cluster, None, message);
    }
    Reply::Ok
}

/// Replaces a namespace's retention policy.
pub(crate) fn set(
    d: &mut ChangeBuilder<'_>,
    name: &Name,
    rule: Retention,
) -> Result<Reply, Rejection> {
    let old = d
        .state
        .find_namespace(name.as_str(), &Visibility::everything())?;
    if old.retention != rule {
        let (new, before) = (describe_policy(rule), describe_policy(old.retention));
        let message = format!("retention in namespace {name} changed: {new}; previously: {before}");
        let subject = Subject::Namespace(name.clone());
        d.event("namespace.changed", subject, None, message);
        d.push(AccessChange::Namespace(NamespaceRecord {
            retention: rule,
            ..old.clone()
        }));
    }
    Ok(Reply::Ok)
}

fn describe_policy(rule: Retention) -> String {
    let parts = [
        rule.age.map(|age| match age {
            Retention::FOREVER => "forever".to_owned(),
            age => age.to_exact_string(),
        }),
        rule.jobs.map(|jobs| match jobs {
            u32::MAX => "any number of jobs".to_owned(),
            jobs => format!("{jobs} jobs"),
        }),
        rule.size.map(|size| match size.0 {
            u64::MAX => "any size".to_owned(),
            _ => size.to_string(),
        }),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    match parts.is_empty() {
        true => "cluster default".to_owned(),
        false => parts.join(", "),
    }
}

/// Records when and why a node removed a snapshot.
pub(crate) fn record_snapshot_removal(
    d: &mut ChangeBuilder<'_>,
    sandbox: InstanceId,
    record: &RemovedRecord,
) -> Reply {
    if d.state.namespace(&record.namespace).is_some() {
        d.push(ClusterChange::Removed(record.clone()));
        let (subject, message) = (Subject::Sandbox(sandbox), record.rejection().message);
        d.event_in(
            &record.namespace,
            "sandbox.snapshot_removed",
            subject,
            message,
        );
    }
    Reply::Ok
}

/// Removes one bounded batch of expired data. The next call continues.
pub(crate) fn expire(d: &mut ChangeBuilder<'_>, expiry: &Expiry) -> Reply {
    let (state, now) = (d.state, d.now);
    expire_jobs(d, expiry);
    crate::pipelines::decide::expire::expire(d, expiry.by_age, RETENTION_MIN);
    for removed in state.index.cluster.removed.values() {
        let surplus = removed.len().saturating_sub(TOMBSTONES_MAX);
        let expired = removed.iter().enumerate().take_while(|(n, (at, _))| {
            *n < surplus || expiry.by_age && at.after(ADMINISTRATION_AGE_MIN) <= now
        });
        let expired =
            expired.map(|(_, (_, id))| Change::Cluster(ClusterChange::RemovedForgotten(*id)));
        d.changes.extend(expired);
    }
    if expiry.by_age {
        crate::agents::decide::removal::expire(d, RETENTION_MIN);
        token::remove_expired(d);
        d.trims_events_by_age = true;
    }
    Reply::Ok
}

impl State {
    /// The cursor for the next [`crate::ClusterCommand::Expire`], once this one removes no more jobs. It
    /// moves past a batch of exempt jobs, and returns to the start after the last of them.
    pub fn advance_expiry(&self, expiry: &Expiry, now: TimeMs) -> ExpiryCursor {
        expire_jobs(&mut ChangeBuilder::new(self, now), expiry)
    }
}

fn expire_jobs(d: &mut ChangeBuilder<'_>, expiry: &Expiry) -> ExpiryCursor {
    let (state, now) = (d.state, d.now);
    let resident = state.index.cluster.footprints.by_namespace.keys().cloned();
    let names = BTreeSet::from_iter(resident.chain(state.cold_job_namespaces()));
    let mut namespaces = Vec::from_iter(names.iter().filter_map(|name| {
        let limits = state.limits(Some(name), now);
        let is_limited = limits.age.is_some() || limits.jobs.is_some() || limits.size.is_some();
        is_limited.then(|| (name, limits, RemainingJobs::of(state, name)))
    }));
    // Namespaces that retain forever are outside the memory budget, so they do not shrink the others' shares.
    let budgeted = namespaces.iter_mut().filter(|it| it.1.age.is_some());
    let share = fair_limit(budgeted.map(|it| it.2.memory()).collect(), expiry.budget.0);
    let needed = LazyCell::new(|| ActiveDependencies::of(state));
    let of_runs = BTreeSet::from_iter(state.active_pipeline_runs().flat_map(|run| run.jobs()));
    let (mut keys, mut cursor) = (0, ExpiryCursor::default());
    for (name, limits, mut remaining) in namespaces {
        let earlier = expiry.cursor.0.get(name);
        let mut skipped = earlier.cloned().unwrap_or_default();
        remaining.skip(&skipped);
        let mut failures = GroupFailures::after(&skipped);
        let share = limits.age.and(Some(share));
        let limits = Limits {
            age: limits.age.filter(|_| expiry.by_age),
            ..limits
        };
        // Returns the job if it was above a limit, in which case the next one may be too.
        let mut examine = |remaining: &mut RemainingJobs<'_>, entry: (TimeMs, JobId)| {
            let (ended, id) = entry;
            if keys >= remove::BATCH_KEYS_MAX || ended.after(RETENTION_MIN) > now {
                return None;
            }
            let exceeded_share =
                share.filter(|share| remaining.is_pinned(entry) && remaining.memory() > *share);
            let age = limits.age.filter(|age| state.is_older(ended, *age, now));
            let limit = exceeded_limit(Limits { age, ..limits }, exceeded_share, remaining)?;
            let job = state.job(id)?;
            let is_in_use = expiry.in_use.contains(&id)
                || needed.dependent_of(job).is_some()
                || of_runs.contains(&id)
                || state.agents.job_step(id).is_some()
                || is_held_for_home(job, now) && exceeded_share.is_none();
            if !is_in_use && !remaining.shadows_older(job) && !failures.try_exempt(state, job, now)
            {
                let why = format!("by the retention policy: namespace {name} keeps {limit}");
                keys += remove::with_tombstone(d, job, why);
                remaining.removed.insert(id);
            }
            Some(job)
        };
        // Exempt jobs stop counting too, or newer jobs would be removed in their place.
        let (mut by_finish, mut decoded) = (state.jobs_by_finish(name, skipped.last), 0);
        while decoded < SKIPPED_MAX
            && let Some(entry) = by_finish.next()
            && let Some(job) = examine(&mut remaining, entry)
        {
            remaining.exclude(job);
            if !remaining.removed.contains(&job.id()) {
                skipped.add(state, entry, job);
                decoded += usize::from(state.cold_job(job.id()).is_some());
            }
        }
        // The counts are too high for a later job until all earlier ones have been examined.
        while decoded < SKIPPED_MAX
            && let Some(job) = (remaining.first_pinned()).and_then(|it| examine(&mut remaining, it))
        {
            remaining.exclude(job);
        }
        skipped.failures = failures.exempted;
        // The cursor must not pass a job whose removal has yet to be committed.
        let next = match remaining.removed.is_empty() {
            true => (decoded == SKIPPED_MAX).then_some(skipped),
            false => earlier.cloned(),
        };
        cursor.0.extend(next.map(|it| (name.clone(), it)));
    }
    cursor
}

/// Describes the first limit that is exceeded. `limits.age` and `share` are set only if they are.
fn exceeded_limit(
    limits: Limits,
    share: Option<u64>,
    remaining: &mut RemainingJobs<'_>,
) -> Option<String> {
    if let Some(age) = limits.age {
        Some(format!("finished work for {}", age.to_exact_string()))
    } else if let Some(max) = limits.jobs.filter(|max| remaining.jobs() > *max as usize) {
        Some(format!("{max} finished jobs"))
    } else if let Some(max) = limits.size.filter(|max| remaining.size() > max.0) {
        Some(format!("{max} of finished jobs"))
    } else {
        let share = Bytes::mib(share? >> 20);
        Some(format!(
            "{share} of finished jobs, its share of the server's memory"
        ))
    }
}

/// Whether another cluster sent this job and may still read its results. That cluster deletes the
/// job together with its own record.
fn is_held_for_home(job: &Job, now: TimeMs) -> bool {
    const HOLD: Millis = Millis(30 * 24 * 3_600_000);
    let is_recent = job.record.finished.is_some_and(|at| at.after(HOLD) > now);
    is_recent && job.spec.labels.contains_key(crate::HOME_LABEL)
}

/// Tracks the failed group members retained in one namespace. Without them, the rest of a group
/// would appear to have completed.
struct GroupFailures<'a> {
    has_others: BTreeMap<&'a Name, bool>,
    exempted: usize,
}

impl<'a> GroupFailures<'a> {
    /// Limits retained failures, because a group that is used only as a label may never be rerun.
    const EXEMPT_MAX: usize = 1_000;

    fn after(skipped: &SkippedJobs) -> Self {
        Self {
            has_others: BTreeMap::new(),
            exempted: skipped.failures,
        }
    }

    fn try_exempt(&mut self, state: &'a State, job: &'a Job, now: TimeMs) -> bool {
        let has_failed =
            |job: &Job| job.record.state.is_final() && job.record.state != JobState::Completed;
        let spec = &*job.spec;
        let Some(group) = spec.group.as_ref().filter(|_| has_failed(job)) else {
            return false;
        };
        let newest = state
            .jobs_named(&spec.namespace, &spec.name, ..)
            .next_back();
        if newest.is_some_and(|other| other.id != job.id() && other.group == spec.group) {
            // The job was resubmitted.
            return false;
        }
        let has_others = *self
            .has_others
            .entry(group)
            .or_insert_with(|| state.has_unfailed_member(&spec.namespace, group));
        let is_exempt = has_others
            && self.exempted < Self::EXEMPT_MAX
            && job.record.created.after(ADMINISTRATION_AGE_MIN) > now;
        self.exempted += usize::from(is_exempt);
        is_exempt
    }
}
