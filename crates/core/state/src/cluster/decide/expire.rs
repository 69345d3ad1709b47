//! Enforces the retention policy, removing the earliest finished jobs in each namespace first.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::iter::{Peekable, Rev};

use prism_types::{
    Bytes, InstanceId, JobId, JobState, Millis, Name, Rejection, TimeMs, fair_limit,
};

use crate::access::decide::token;
use crate::cluster::history::ADMINISTRATION_AGE_MIN;
use crate::cluster::retention::{Footprint, Footprints};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::remove;
use crate::{
    AccessChange, Change, ClusterChange, Expiry, Job, NamespaceRecord, RemovedRecord, Reply,
    Retention, RetentionRecord, State, Subject, Visibility,
};

/// Minimum retention of a finished job, so that waiting clients can read its result.
const RETENTION_MIN: Millis = Millis(5_000);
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
    let footprints = &state.index.cluster.footprints.by_namespace;
    // Namespaces that retain forever are outside the memory budget, so they do not shrink the others' shares.
    let is_budgeted = |name: &Name| state.limits(Some(name), now).age.is_some();
    let budgeted = footprints.iter().filter(|(name, _)| is_budgeted(name));
    let sizes = budgeted.map(|(_, footprint)| RemainingJobs::of(state, footprint).memory());
    let share = fair_limit(sizes.collect(), expiry.budget.0);
    let needed = LazyCell::new(|| remove::active_dependencies(state));
    let mut keys = 0;
    for (name, footprint) in footprints {
        let limits = state.limits(Some(name), now);
        let age = limits.age.filter(|_| expiry.by_age);
        let (mut remaining, mut failures) = (
            RemainingJobs::of(state, footprint),
            GroupFailures::default(),
        );
        for (ended, id) in &footprint.finished {
            if keys >= remove::BATCH_KEYS_MAX || ended.after(RETENTION_MIN) > now {
                break;
            }
            let limit_text = if let Some(age) = age.filter(|age| state.is_older(*ended, *age, now))
            {
                format!("finished work for {}", age.to_exact_string())
            } else if let Some(max) = limits.jobs.filter(|max| remaining.jobs() > *max as usize) {
                format!("{max} finished jobs")
            } else if let Some(max) = limits.size.filter(|max| remaining.size() > max.0) {
                format!("{max} of finished jobs")
            } else if is_budgeted(name) && remaining.memory() > share {
                let share = Bytes::mib(share >> 20);
                format!("{share} of finished jobs, its share of the server's memory")
            } else {
                break;
            };
            let is_in_use = expiry.in_use.contains(id)
                || needed.contains_key(id)
                || state.agents.job_step(*id).is_some()
                || is_held_for_home(state, *id, now)
                    && !(is_budgeted(name) && remaining.memory() > share);
            if let Some(job) = state.job(*id).filter(|job| {
                !is_in_use
                    && !remaining.shadows_older(state, job)
                    && !failures.try_exempt(state, job, now)
            }) {
                keys += remove::with_tombstone(
                    d,
                    job,
                    format!("by the retention policy: namespace {name} keeps {limit_text}"),
                );
                remaining.removed.insert(*id);
            }
            // Stop counting exempt jobs too, or newer jobs would be removed in their place.
            if let Some(job) = state.job(*id) {
                remaining.exclude(job);
            }
        }
    }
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

/// Whether another cluster sent this job and may still read its results. That cluster deletes the
/// job together with its own record.
fn is_held_for_home(state: &State, id: JobId, now: TimeMs) -> bool {
    const HOLD: Millis = Millis(30 * 24 * 3_600_000);
    state.job(id).is_some_and(|job| {
        let is_recent = job.record.finished.is_some_and(|at| at.after(HOLD) > now);
        is_recent && job.spec.labels.contains_key(crate::HOME_LABEL)
    })
}

/// Tracks the failed group members retained in one namespace. Without them, the rest of a group
/// would appear to have completed.
#[derive(Default)]
struct GroupFailures<'a> {
    has_others: BTreeMap<&'a Name, bool>,
    exempted: usize,
}

impl<'a> GroupFailures<'a> {
    /// Limits retained failures, because a group that is used only as a label may never be rerun.
    const EXEMPT_MAX: usize = 1_000;

    fn try_exempt(&mut self, state: &'a State, job: &'a Job, now: TimeMs) -> bool {
        let has_failed =
            |job: &Job| job.record.state.is_final() && job.record.state != JobState::Completed;
        let spec = &*job.spec;
        let Some(group) = spec.group.as_ref().filter(|_| has_failed(job)) else {
            return false;
        };
        let newest = state.jobs_named(&spec.namespace, &spec.name).next_back();
        if newest.is_some_and(|other| other.id() != job.id() && other.spec.group == spec.group) {
            // The job was resubmitted.
            return false;
        }
        let has_others = *self.has_others.entry(group).or_insert_with(|| {
            let members = state.jobs_in_group(&spec.namespace, group.as_str());
            members
                .filter_map(|id| state.job(id))
                .any(|other| !has_failed(other))
        });
        let is_exempt = has_others
            && self.exempted < Self::EXEMPT_MAX
            && job.record.created.after(ADMINISTRATION_AGE_MIN) > now;
        self.exempted += usize::from(is_exempt);
        is_exempt
    }
}

/// A namespace's finished jobs, excluding those that this command has removed or exempted.
struct RemainingJobs<'a> {
    all: &'a Footprints,
    footprint: &'a Footprint,
    excluded: BTreeSet<JobId>,
    removed: BTreeSet<JobId>,
    released: BTreeMap<&'a str, u32>,
    bytes: u64,
    by_size: Peekable<Rev<btree_set::Iter<'a, (u64, JobId)>>>,
}

impl<'a> RemainingJobs<'a> {
    fn of(state: &'a State, footprint: &'a Footprint) -> Self {
        Self {
            all: &state.index.cluster.footprints,
            footprint,
            excluded: BTreeSet::new(),
            removed: BTreeSet::new(),
            released: BTreeMap::new(),
            bytes: footprint.finished_bytes,
            by_size: footprint.by_size.iter().rev().peekable(),
        }
    }

    fn jobs(&self) -> usize {
        self.footprint.finished.len() - self.excluded.len()
    }

    /// Returns the total size without the largest job. Otherwise one oversized job would evict all
    /// others and then itself.
    fn size(&mut self) -> u64 {
        let excluded = &self.excluded;
        while self
            .by_size
            .next_if(|(_, id)| excluded.contains(id))
            .is_some()
        {}
        let largest = self.by_size.peek().map_or(0, |(size, _)| *size);
        self.bytes.saturating_sub(largest)
    }

    /// Returns [`Self::size`] plus the same jobs in the leader's second copy of the state.
    fn memory(&mut self) -> u64 {
        self.size() + self.jobs().saturating_sub(1) as u64 * Footprints::COPY_OVERHEAD
    }

    /// Whether removing this job would make its name resolve to an older retained job.
    fn shadows_older(&self, state: &State, job: &Job) -> bool {
        let mut named = state
            .jobs_named(&job.spec.namespace, &job.spec.name)
            .map(Job::id);
        named.next_back() == Some(job.id()) && named.any(|id| !self.removed.contains(&id))
    }

    fn exclude(&mut self, job: &'a Job) {
        self.excluded.insert(job.id());
        let mut freed = self.all.size(job.id());
        for (sha, size) in Footprints::contents(&job.spec) {
            let released = self.released.entry(sha).or_default();
            *released += 1;
            freed += size * u64::from(self.footprint.finished_files.get(sha) == Some(released));
        }
        self.bytes = self.bytes.saturating_sub(freed);
    }
}
