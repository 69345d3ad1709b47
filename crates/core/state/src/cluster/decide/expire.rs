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

/// So long a job stays in any case, for those who have waited for its end.
const LEAST: Millis = Millis(5_000);
/// Of so many removed things a namespace remembers when and why.
const REMEMBERED: usize = 10_000;
/// A cluster that is older than this when it gets its first rule has kept everything so far.
const NEW: Millis = Millis(60_000);

/// Sets what is said of the cluster's rule; the rest of it stays.
pub(crate) fn set_default(d: &mut ChangeBuilder<'_>, said: Retention) -> Reply {
    let state = d.state;
    let oldest = state.jobs().next().map(|job| job.record.created);
    let since = oldest.map_or(state.meta.created, |at| at.min(state.meta.created));
    let first = || RetentionRecord::first(since.after(NEW) < d.now, d.now);
    let old = state.retention.unwrap_or_else(first);
    let rule = said.or(old.rule);
    let new = RetentionRecord { rule, ..old };
    if state.retention != Some(new) {
        d.push(ClusterChange::Retention(new));
    }
    if rule != old.rule {
        let message = format!("retention of finished work changed: {}", words(rule));
        d.event("cluster.retention", Subject::Cluster, None, message);
    }
    Reply::Ok
}

/// Replaces a namespace's own rule.
pub(crate) fn set(
    d: &mut ChangeBuilder<'_>,
    name: &Name,
    rule: Retention,
) -> Result<Reply, Rejection> {
    let old = d
        .state
        .find_namespace(name.as_str(), &Visibility::everything())?;
    if old.retention != rule {
        let (new, before) = (words(rule), words(old.retention));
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

fn words(rule: Retention) -> String {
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

/// Keeps when and why a node has removed a snapshot.
pub(crate) fn note(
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

/// One bounded step; the next goes on.
pub(crate) fn expire(d: &mut ChangeBuilder<'_>, expiry: &Expiry) -> Reply {
    let (state, now) = (d.state, d.now);
    let footprints = &state.index.cluster.footprints.of;
    // Who keeps for ever has no part in this, so that it takes nothing from the others.
    let shares = |name: &Name| state.limits(Some(name), now).age.is_some();
    let sharing = footprints.iter().filter(|(name, _)| shares(name));
    let sizes = sharing.map(|(_, footprint)| RemainingJobs::of(state, footprint).size());
    let share = fair_limit(sizes.collect(), expiry.budget.0);
    let needed = LazyCell::new(|| remove::needed(state));
    let mut keys = 0;
    for (name, footprint) in footprints {
        let limits = state.limits(Some(name), now);
        let age = limits.age.filter(|_| expiry.by_age);
        let (mut left, mut failures) = (
            RemainingJobs::of(state, footprint),
            GroupFailures::default(),
        );
        for (ended, id) in &footprint.finished {
            if keys >= remove::KEYS_AT_ONCE || ended.after(LEAST) > now {
                break;
            }
            let keeps = if let Some(age) = age.filter(|age| state.is_older(*ended, *age, now)) {
                format!("finished work for {}", age.to_exact_string())
            } else if let Some(most) = limits.jobs.filter(|most| left.jobs() > *most as usize) {
                format!("{most} finished jobs")
            } else if let Some(most) = limits.size.filter(|most| left.size() > most.0) {
                format!("{most} of finished jobs")
            } else if shares(name) && left.size() > share {
                let share = Bytes::mib(share >> 20);
                format!("{share} of finished jobs, its share of the server's memory")
            } else {
                break;
            };
            let is_in_use = expiry.in_use.contains(id)
                || needed.contains_key(id)
                || state.agents.job_step(*id).is_some()
                || is_held_for_home(state, *id, now) && !(shares(name) && left.size() > share);
            if let Some(job) = state.job(*id).filter(|job| {
                !is_in_use && !left.hides_older(state, job) && !failures.spare(state, job, now)
            }) {
                keys += remove::told(
                    d,
                    job,
                    format!("by the retention policy: namespace {name} keeps {keeps}"),
                );
                left.removed.insert(*id);
            }
            // What is spared stays beyond the limits, or newer jobs would go in its place.
            if let Some(job) = state.job(*id) {
                left.take(job);
            }
        }
    }
    for removed in state.index.cluster.removed.values() {
        let surplus = removed.len().saturating_sub(REMEMBERED);
        let gone = removed.iter().enumerate().take_while(|(n, (at, _))| {
            *n < surplus || expiry.by_age && at.after(ADMINISTRATION_AGE_MIN) <= now
        });
        let gone = gone.map(|(_, (_, id))| Change::Cluster(ClusterChange::RemovedForgotten(*id)));
        d.changes.extend(gone);
    }
    if expiry.by_age {
        crate::agents::decide::removal::expire(d, LEAST);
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

/// The failures of groups that stay, in one namespace: without them what is left of a group would seem to have completed.
#[derive(Default)]
struct GroupFailures<'a> {
    has_others: BTreeMap<&'a Name, bool>,
    spared: usize,
}

impl<'a> GroupFailures<'a> {
    /// A group that is only a label, and is never mended, must not keep all its failures.
    const MOST: usize = 1_000;

    fn spare(&mut self, state: &'a State, job: &'a Job, now: TimeMs) -> bool {
        let has_failed =
            |job: &Job| job.record.state.is_final() && job.record.state != JobState::Completed;
        let spec = &*job.spec;
        let Some(group) = spec.group.as_ref().filter(|_| has_failed(job)) else {
            return false;
        };
        let newest = state.jobs_named(&spec.namespace, &spec.name).next_back();
        if newest.is_some_and(|other| other.id() != job.id() && other.spec.group == spec.group) {
            // It was submitted anew.
            return false;
        }
        let has_others = *self.has_others.entry(group).or_insert_with(|| {
            let members = state.jobs_in_group(&spec.namespace, group.as_str());
            members
                .filter_map(|id| state.job(id))
                .any(|other| !has_failed(other))
        });
        let stays = has_others
            && self.spared < Self::MOST
            && job.record.created.after(ADMINISTRATION_AGE_MIN) > now;
        self.spared += usize::from(stays);
        stays
    }
}

/// What a namespace keeps without the jobs that this decision has removed or spared.
struct RemainingJobs<'a> {
    all: &'a Footprints,
    footprint: &'a Footprint,
    taken: BTreeSet<JobId>,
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
            taken: BTreeSet::new(),
            removed: BTreeSet::new(),
            released: BTreeMap::new(),
            bytes: footprint.kept,
            by_size: footprint.by_size.iter().rev().peekable(),
        }
    }

    fn jobs(&self) -> usize {
        self.footprint.finished.len() - self.taken.len()
    }

    /// Without the largest job: one that is larger than the limit would push out all others, and then itself.
    fn size(&mut self) -> u64 {
        let taken = &self.taken;
        while self.by_size.next_if(|(_, id)| taken.contains(id)).is_some() {}
        let largest = self.by_size.peek().map_or(0, |(size, _)| *size);
        self.bytes.saturating_sub(largest)
    }

    /// Whether it is the newest of its name and an older one stays, which would pass for it.
    fn hides_older(&self, state: &State, job: &Job) -> bool {
        let mut named = state
            .jobs_named(&job.spec.namespace, &job.spec.name)
            .map(Job::id);
        named.next_back() == Some(job.id()) && named.any(|id| !self.removed.contains(&id))
    }

    fn take(&mut self, job: &'a Job) {
        self.taken.insert(job.id());
        let mut freed = self.all.size(job.id());
        for (sha, size) in Footprints::contents(&job.spec) {
            let released = self.released.entry(sha).or_default();
            *released += 1;
            freed += size * u64::from(self.footprint.kept_files.get(sha) == Some(released));
        }
        self.bytes = self.bytes.saturating_sub(freed);
    }
}
