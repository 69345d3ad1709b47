//! Resolves names and ids within the namespaces that a caller may see. Other namespaces never appear in results,
//! suggestions or errors.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{FailureCause, Name, Reason, Rejection, nearest};

use super::namespace::default_name;
use crate::view::not_found;
use crate::{
    InstanceRecord, Job, JobFilter, JobSummary, NamespaceRecord, RemovedRecord, State, Usage,
    WorkloadRecord,
};

/// Maximum number of namespaces listed in an error message.
const LISTED_NAMESPACES_MAX: usize = 6;

/// The namespaces that a caller may access, and the namespace in which names are resolved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Visibility {
    /// The accessible namespaces. `None` allows all.
    pub allowed: Option<BTreeSet<Name>>,
    /// If set, names resolve only in this namespace. IDs are unique, so they are unaffected.
    pub within: Option<Name>,
}

impl Visibility {
    /// Access to all namespaces.
    pub fn everything() -> Self {
        Self::default()
    }

    /// Access to a single namespace.
    pub fn of(namespace: &Name) -> Self {
        Self {
            allowed: Some(BTreeSet::from([namespace.clone()])),
            within: None,
        }
    }

    /// Whether the caller may access `namespace`.
    pub fn can_access(&self, namespace: &Name) -> bool {
        self.allowed
            .as_ref()
            .is_none_or(|allowed| allowed.contains(namespace))
    }

    /// The namespace in which the caller works, unless a spec names another.
    pub fn namespace(&self) -> Name {
        self.within.clone().unwrap_or_else(|| {
            let implied = prism_types::implied_namespace(self.allowed.iter().flatten());
            implied.parse().unwrap_or_else(|_| default_name())
        })
    }

    /// Whether name lookups include `namespace`.
    pub fn searches(&self, namespace: &Name) -> bool {
        self.can_access(namespace)
            && self
                .within
                .as_ref()
                .is_none_or(|within| within == namespace)
    }

    fn visible_names<'a, T>(
        &'a self,
        names: &'a BTreeMap<Name, BTreeMap<Name, T>>,
    ) -> impl Iterator<Item = &'a str> {
        let in_scope = |by_namespace: &BTreeMap<Name, T>| {
            by_namespace
                .keys()
                .any(|namespace| self.searches(namespace))
        };
        let names = names
            .iter()
            .filter(move |(_, by_namespace)| in_scope(by_namespace));
        names.map(|(name, _)| name.as_str())
    }
}

/// Maximum number of jobs searched for a name suggestion.
const SUGGESTION_CANDIDATES_MAX: usize = 2_000;
/// Only this many of the newest jobs with a name can reclaim that name by being resumed.
const REOPENED_MAX: usize = 64;

impl State {
    /// Finds a job by id or name. A name resolves to the job that was most recently submitted,
    /// resumed as a sweep, or taken from a pipeline's cache.
    ///
    /// # Errors
    /// Fails like [`State::lookup_job`], or if no job matches. The message then reports the job's
    /// removal or suggests the closest name.
    pub fn find_job(&self, text: &str, visibility: &Visibility) -> Result<&Job, Rejection> {
        self.lookup_job(text, visibility)?.ok_or_else(|| {
            let removed = self.find_removed("job", text, visibility);
            let unknown = || {
                let newest = self.newest_jobs(visibility);
                let names = BTreeSet::from_iter(newest.iter().map(|job| job.name.as_str()));
                not_found("job", text, names)
            };
            removed.map_or_else(unknown, RemovedRecord::rejection)
        })
    }

    /// Like [`State::find_job`], but returns `None` instead of building the expensive not-found message.
    ///
    /// # Errors
    /// Fails if no namespace is selected and several contain the name, unless the newest match is in `default`.
    pub fn lookup_job(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<Option<&Job>, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.job(id));
        if let Some(job) = by_id.filter(|job| visibility.can_access(&job.spec.namespace)) {
            return Ok(Some(job));
        }
        let Ok(name) = text.parse::<Name>() else {
            return Ok(None);
        };
        let mut in_scope = self.namespaces_of_jobs(&name);
        in_scope.retain(|namespace| visibility.searches(namespace));
        let newest = |namespace| (self.jobs_named(namespace, &name, ..).rev()).take(REOPENED_MAX);
        let recency = |job: JobSummary| (job.id.0.unix_ms().max(job.reopened.0), job.id);
        let reused = in_scope.iter().filter_map(|namespace| {
            let mut jobs = self.reused_jobs(namespace, &name).take(REOPENED_MAX);
            jobs.find_map(|(at, id)| self.job(id).map(|_| (at.0, id)))
        });
        let submitted = in_scope.iter().flat_map(newest).map(recency);
        let last = submitted.chain(reused).max();
        let last = last.and_then(|(_, id)| self.job(id));
        let mut namespaces = Vec::from_iter(in_scope.iter().map(Name::as_str));
        // A caller who means a removed job in `default` must not get another team's job instead.
        let default = default_name();
        if namespaces.len() == 1 && namespaces[0] != "default" && visibility.searches(&default) {
            let removed = self.find_removed("job", text, &Visibility::of(&default));
            namespaces.extend(removed.map(|_| "default (removed)"));
        }
        if namespaces.len() < 2 || last.is_some_and(|job| job.spec.namespace == default) {
            return Ok(last);
        }
        namespaces.truncate(LISTED_NAMESPACES_MAX);
        let namespaces = namespaces.join(", ");
        let why = format!(
            "job {text:?} exists in the namespaces {namespaces}: select one with --namespace, or use the job id"
        );
        Err(Rejection::new(Reason::Conflict, why))
    }

    /// Finds a job in `namespace` by id, or the latest one with that name.
    pub(crate) fn job_in(&self, namespace: &Name, text: &str) -> Option<&Job> {
        self.lookup_job(text, &Visibility::of(namespace)).ok()?
    }

    /// The jobs whose names are suggested. Comparing all names would block other requests.
    pub(crate) fn newest_jobs(&self, visibility: &Visibility) -> Vec<JobSummary> {
        let filter = JobFilter {
            visibility: visibility.clone(),
            ..JobFilter::default()
        };
        let newest = self.matching_jobs(&filter, ..).rev();
        newest.take(SUGGESTION_CANDIDATES_MAX).collect()
    }

    /// A sandbox by id, or an active one by name.
    ///
    /// # Errors
    /// Fails if the name exists in several namespaces or in none. In the latter case the message
    /// suggests the closest name.
    pub fn find_sandbox(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&InstanceRecord, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.sandbox(id));
        if let Some(sandbox) = by_id.filter(|s| visibility.can_access(&s.spec.namespace)) {
            return Ok(sandbox);
        }
        let named = text.parse::<Name>().ok();
        let named = named.and_then(|name| self.index.instances.sandbox_by_name.get(&name));
        let named = named.into_iter().flatten();
        let mut in_scope = named.filter(|(namespace, _)| visibility.searches(namespace));
        match (in_scope.next(), in_scope.next()) {
            (Some((_, id)), None) => self.instances.get(id),
            (Some((one, _)), Some((other, _))) => {
                return Err(Rejection::new(
                    Reason::Conflict,
                    format!("sandbox {text:?} exists in the namespaces {one} and {other}: select one with --namespace, or use the sandbox id"),
                ));
            }
            (None, _) => None,
        }
        .ok_or_else(|| match self.last_sandbox(text, visibility) {
            Some(latest) if latest.is_kept() => {
                let (state, why) = (latest.state, &latest.message);
                let text = format!("no sandbox {text:?} is active; the last one with that name is {state} ({why}), and its files are kept: prismctl sandbox start {text}");
                Rejection::new(Reason::NotFound, text)
            }
            Some(latest) if latest.is_deleted() => {
                let id = latest.id;
                let at = latest.finished.filter(|_| latest.state.is_final()).map(|at| format!(" at {}", at.utc())).unwrap_or_default();
                let text = format!("no sandbox {text:?} is active; the last one with that name was removed on request{at}, with its files: see prismctl events --subject {id}");
                Rejection::new(Reason::NotFound, text)
            }
            Some(latest) => {
                let (state, id) = (latest.state, latest.id);
                let text = format!("no sandbox {text:?} is active; the last one with that name is {state}: see prismctl explain {id}");
                Rejection::new(Reason::NotFound, text)
            }
            None => match self.find_removed("sandbox", text, visibility) {
                Some(removed) => removed.rejection(),
                None => not_found("sandbox", text, visibility.visible_names(&self.index.instances.sandbox_by_name)),
            },
        })
    }

    /// Like [`State::find_sandbox`], but falls back to the newest sandbox with that name if its
    /// files are retained and only one namespace has such a sandbox.
    ///
    /// # Errors
    /// Fails like `find_sandbox`.
    pub fn find_kept_sandbox(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&InstanceRecord, Rejection> {
        self.find_sandbox(text, visibility).or_else(|error| {
            let has_files =
                |s: &InstanceRecord| s.is_kept() || !s.state.is_final() && !s.is_deleted();
            // Never fall back to an older sandbox with the name: a repeated removal would delete that one too.
            let mut seen = std::collections::BTreeSet::new();
            let mut named = self.sandboxes().rev().filter(|s| {
                s.spec
                    .name
                    .as_ref()
                    .is_some_and(|name| name.as_str() == text)
                    && visibility.searches(&s.spec.namespace)
                    && seen.insert(s.spec.namespace.clone())
                    && has_files(s)
            });
            named
                .next()
                .filter(|last| named.all(|s| s.spec.namespace == last.spec.namespace))
                .ok_or(error)
        })
    }

    /// The newest sandbox with this name, active or finished.
    pub fn last_sandbox(&self, name: &str, visibility: &Visibility) -> Option<&InstanceRecord> {
        let name = name.parse::<Name>().ok()?;
        let mut latest = self.sandboxes().rev();
        latest
            .find(|s| s.spec.name.as_ref() == Some(&name) && visibility.searches(&s.spec.namespace))
    }

    /// A workload by id or name.
    ///
    /// # Errors
    /// When there is none, or when several visible namespaces have one of that name.
    pub fn find_workload(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&WorkloadRecord, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.workload(id));
        if let Some(workload) = by_id.filter(|w| visibility.can_access(&w.namespace)) {
            return Ok(workload);
        }
        let names = &self.index.workloads.by_name;
        let named = text.parse::<Name>().ok().and_then(|name| names.get(&name));
        let mut visible = named
            .into_iter()
            .flatten()
            .filter(|(namespace, _)| visibility.searches(namespace))
            .filter_map(|(_, id)| self.workload(*id));
        match (visible.next(), visible.next()) {
            (Some(workload), None) => Ok(workload),
            (Some(one), Some(other)) => {
                let message = format!(
                    "workload {text:?} exists in the namespaces {} and {}: select one with --namespace",
                    one.namespace, other.namespace
                );
                Err(Rejection::new(Reason::Conflict, message))
            }
            (None, _) => Err(not_found("workload", text, visibility.visible_names(names))),
        }
    }

    /// All namespaces in name order, with their usage. Always includes `default`.
    pub fn namespaces(&self) -> impl Iterator<Item = (&NamespaceRecord, Usage)> {
        let all = self.namespaces.0.values();
        all.map(|record| (record, self.usage(&record.name)))
    }

    /// A namespace by name.
    pub fn namespace(&self, name: &Name) -> Option<&NamespaceRecord> {
        self.namespaces.0.get(name)
    }

    /// A namespace's current usage.
    pub fn usage(&self, namespace: &Name) -> Usage {
        let mut usage = self
            .index
            .access
            .usage
            .get(namespace)
            .copied()
            .unwrap_or_default();
        let record = self.namespace(namespace);
        let is_limited = record.is_some_and(|it| it.quota.disk.is_some());
        let images = self.index.images.get(namespace).filter(|_| is_limited);
        let stored = record
            .map_or(0, |it| it.snapshots)
            .saturating_add(images.map_or(0, |it| it.bytes))
            .saturating_add(self.agents.directory_bytes(namespace));
        usage.resources.disk.0 = usage.resources.disk.0.saturating_add(stored);
        usage
    }

    /// A namespace by name.
    ///
    /// # Errors
    /// Fails if no visible namespace matches. The message suggests the closest name, or lists a
    /// restricted caller's namespaces.
    pub fn find_namespace(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&NamespaceRecord, Rejection> {
        let found = text.parse().ok().and_then(|name| self.namespace(&name));
        if let Some(record) = found.filter(|record| visibility.can_access(&record.name)) {
            return Ok(record);
        }
        let visible = || {
            self.namespaces
                .0
                .keys()
                .filter(|name| visibility.can_access(name))
        };
        let near = nearest(text, visible().map(Name::as_str));
        let text: String = text.chars().take(80).collect();
        // Released clients match the start of this message.
        let mut message = format!("there is no namespace {text:?}");
        if let Some(near) = near {
            message.push_str(&format!("; did you mean {near}"));
        } else if visibility.allowed.is_some() {
            let listed: Vec<&str> = visible()
                .take(LISTED_NAMESPACES_MAX)
                .map(Name::as_str)
                .collect();
            message.push_str(&format!(
                "; you can use {}: select one with --namespace or the namespace field",
                listed.join(", ")
            ));
        } else {
            message.push_str("; an administrator can create it with prismctl namespace create");
        }
        Err(Rejection::new(Reason::NotFound, message).with_cause(FailureCause::NamespaceMissing))
    }
}
