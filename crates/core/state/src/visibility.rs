//! Resolves names and ids within the namespaces that a caller may see. Other namespaces never appear in results,
//! suggestions or errors.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{FailureCause, JobId, Name, Reason, Rejection, nearest};

use crate::namespace::default_name;
use crate::view::not_found;
use crate::{InstanceRecord, Job, NamespaceRecord, RemovedRecord, State, Usage, WorkloadRecord};

/// Namespaces named in a sentence.
const NAMED_MAX: usize = 6;

/// Which namespaces somebody sees, and where names are looked up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Visibility {
    /// Only these; all of them if `None`.
    pub only: Option<BTreeSet<Name>>,
    /// Names are looked up here alone. Ids say themselves what they mean.
    pub within: Option<Name>,
}

impl Visibility {
    /// Of one who sees everything.
    pub fn everything() -> Self {
        Self::default()
    }

    /// Of one who sees one namespace.
    pub fn of(namespace: &Name) -> Self {
        Self {
            only: Some(BTreeSet::from([namespace.clone()])),
            within: None,
        }
    }

    /// Whether what is in a namespace is there.
    pub fn sees(&self, namespace: &Name) -> bool {
        self.only
            .as_ref()
            .is_none_or(|only| only.contains(namespace))
    }

    /// Whether a name may mean something in this namespace.
    pub fn looks_in(&self, namespace: &Name) -> bool {
        self.sees(namespace)
            && self
                .within
                .as_ref()
                .is_none_or(|within| within == namespace)
    }

    fn known<'a, T>(
        &'a self,
        names: &'a BTreeMap<Name, BTreeMap<Name, T>>,
    ) -> impl Iterator<Item = &'a str> {
        let here = |by: &BTreeMap<Name, T>| by.keys().any(|namespace| self.looks_in(namespace));
        let names = names.iter().filter(move |(_, by)| here(by));
        names.map(|(name, _)| name.as_str())
    }
}

/// Among so many jobs a similar name is looked for.
const SUGGESTED_MAX: usize = 2_000;
/// So many of the newest jobs of a name can get it back by going on.
const REOPENED_MAX: usize = 64;

impl State {
    /// A job by id, or the one of a name that was last submitted or, of sweeps, gone on with.
    ///
    /// # Errors
    /// Those of [`State::job_called`]; and when there is none: the message says what became of it, or suggests the nearest name.
    pub fn find_job(&self, text: &str, visibility: &Visibility) -> Result<&Job, Rejection> {
        self.job_called(text, visibility)?.ok_or_else(|| {
            let removed = self.find_removed("job", text, visibility);
            let unknown = || not_found("job", text, self.job_names(visibility));
            removed.map_or_else(unknown, RemovedRecord::rejection)
        })
    }

    /// The same without a word of why there is none, which takes long to find.
    ///
    /// # Errors
    /// When no namespace was said and several have the name, unless the last of all is in `default`, where work goes that names none.
    pub fn job_called(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<Option<&Job>, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.jobs.get(&id));
        if let Some(job) = by_id.filter(|job| visibility.sees(&job.spec.namespace)) {
            return Ok(Some(job));
        }
        let named = text
            .parse()
            .ok()
            .and_then(|name: Name| self.index.jobs_by_name.get(&name));
        let here = || {
            named
                .into_iter()
                .flatten()
                .filter(|(space, _)| visibility.looks_in(space))
        };
        let last = here().flat_map(|(_, ids)| ids.iter().rev().take(REOPENED_MAX));
        let began = |job: &&Job| {
            let reopened = job.sweep().map_or(0, |sweep| sweep.record.reopened.0);
            (job.id().0.unix_ms().max(reopened), job.id())
        };
        let last = last.filter_map(|id| self.jobs.get(id)).max_by_key(began);
        let mut spaces: Vec<&str> = here().map(|(space, _)| space.as_str()).collect();
        // Who means a job of `default` that was removed is not to be shown another team's.
        let default = default_name();
        if spaces.len() == 1 && spaces[0] != "default" && visibility.looks_in(&default) {
            let removed = self.find_removed("job", text, &Visibility::of(&default));
            spaces.extend(removed.map(|_| "default (removed)"));
        }
        if spaces.len() < 2 || last.is_some_and(|job| job.spec.namespace == default) {
            return Ok(last);
        }
        spaces.truncate(NAMED_MAX);
        let spaces = spaces.join(", ");
        let why = format!(
            "job {text:?} exists in the namespaces {spaces}: select one with --namespace, or use the job id"
        );
        Err(Rejection::new(Reason::Conflict, why))
    }

    /// A job of a namespace by id, or the latest of a name there.
    pub(crate) fn job_in(&self, namespace: &Name, text: &str) -> Option<&Job> {
        self.job_called(text, &Visibility::of(namespace)).ok()?
    }

    /// The names of the newest jobs: comparing with all would hold everybody up.
    fn job_names<'a>(&'a self, visibility: &'a Visibility) -> BTreeSet<&'a str> {
        let here = self
            .jobs()
            .rev()
            .filter(|job| visibility.looks_in(&job.spec.namespace));
        here.take(SUGGESTED_MAX)
            .map(|job| job.spec.name.as_str())
            .collect()
    }

    /// The jobs of a name, oldest first.
    pub(crate) fn jobs_named<'a>(
        &'a self,
        namespace: &Name,
        name: &Name,
    ) -> impl DoubleEndedIterator<Item = &'a Job> + use<'a> {
        let named = self.index.jobs_by_name.get(name);
        let ids = named.and_then(|spaces| spaces.get(namespace));
        ids.into_iter().flatten().filter_map(|id| self.jobs.get(id))
    }

    /// The jobs of a group, oldest first.
    pub(crate) fn jobs_in_group(
        &self,
        namespace: &Name,
        group: &str,
    ) -> impl Iterator<Item = JobId> + '_ {
        let key = group.parse().ok().map(|group| (namespace.clone(), group));
        let ids = key.and_then(|key| self.index.jobs_by_group.get(&key));
        ids.into_iter().flatten().copied()
    }

    /// Names of the newest jobs of a namespace, and of their groups.
    pub(crate) fn job_names_in<'a>(&'a self, namespace: &'a Name) -> impl Iterator<Item = &'a str> {
        let here = self
            .jobs()
            .rev()
            .filter(move |job| job.spec.namespace == *namespace);
        let names = |job: &'a Job| job.spec.group.iter().chain([&job.spec.name]);
        here.take(SUGGESTED_MAX).flat_map(names).map(Name::as_str)
    }

    /// A sandbox by id, or a living one by name.
    ///
    /// # Errors
    /// When there is none (the message suggests the nearest name), or when several namespaces have one of that name.
    pub fn find_sandbox(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&InstanceRecord, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.sandbox(id));
        if let Some(sandbox) = by_id.filter(|s| visibility.sees(&s.spec.namespace)) {
            return Ok(sandbox);
        }
        let named = text.parse::<Name>().ok();
        let named = named.and_then(|name| self.index.instances.sandbox_by_name.get(&name));
        let named = named.into_iter().flatten();
        let mut here = named.filter(|(space, _)| visibility.looks_in(space));
        match (here.next(), here.next()) {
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
            Some(over) if over.is_kept() => {
                let (state, why) = (over.state, &over.message);
                let text = format!("no sandbox {text:?} is active; the last one with that name is {state} ({why}), and its files are kept: prismctl sandbox start {text}");
                Rejection::new(Reason::NotFound, text)
            }
            Some(over) if over.is_deleted() => {
                let id = over.id;
                let at = over.finished.filter(|_| over.state.is_final()).map(|at| format!(" at {}", at.utc())).unwrap_or_default();
                let text = format!("no sandbox {text:?} is active; the last one with that name was removed on request{at}, with its files: see prismctl events --subject {id}");
                Rejection::new(Reason::NotFound, text)
            }
            Some(over) => {
                let (state, id) = (over.state, over.id);
                let text = format!("no sandbox {text:?} is active; the last one with that name is {state}: see prismctl explain {id}");
                Rejection::new(Reason::NotFound, text)
            }
            None => match self.find_removed("sandbox", text, visibility) {
                Some(removed) => removed.rejection(),
                None => not_found("sandbox", text, visibility.known(&self.index.instances.sandbox_by_name)),
            },
        })
    }

    /// As [`State::find_sandbox`], or else the newest of the name if its files are kept, and that in one namespace only.
    ///
    /// # Errors
    /// Those of `find_sandbox`.
    pub fn find_kept_sandbox(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&InstanceRecord, Rejection> {
        self.find_sandbox(text, visibility).or_else(|none| {
            let has_files =
                |s: &InstanceRecord| s.is_kept() || !s.state.is_final() && !s.is_deleted();
            // A name never goes back to an earlier holder: a repeated removal would take that one too.
            let mut seen = std::collections::BTreeSet::new();
            let mut named = self.sandboxes().rev().filter(|s| {
                s.spec
                    .name
                    .as_ref()
                    .is_some_and(|name| name.as_str() == text)
                    && visibility.looks_in(&s.spec.namespace)
                    && seen.insert(s.spec.namespace.clone())
                    && has_files(s)
            });
            named
                .next()
                .filter(|last| named.all(|s| s.spec.namespace == last.spec.namespace))
                .ok_or(none)
        })
    }

    /// The newest sandbox of a name, over or not.
    pub fn last_sandbox(&self, name: &str, visibility: &Visibility) -> Option<&InstanceRecord> {
        let name = name.parse::<Name>().ok()?;
        let mut latest = self.sandboxes().rev();
        latest
            .find(|s| s.spec.name.as_ref() == Some(&name) && visibility.looks_in(&s.spec.namespace))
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
        if let Some(workload) = by_id.filter(|w| visibility.sees(&w.namespace)) {
            return Ok(workload);
        }
        let names = &self.index.workload_by_name;
        let named = text.parse::<Name>().ok().and_then(|name| names.get(&name));
        let mut visible = named
            .into_iter()
            .flatten()
            .filter(|(namespace, _)| visibility.looks_in(namespace))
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
            (None, _) => Err(not_found("workload", text, visibility.known(names))),
        }
    }

    /// Every namespace by name, with what is in use there; `default` is always among them.
    pub fn namespaces(&self) -> impl Iterator<Item = (&NamespaceRecord, Usage)> {
        let all = self.namespaces.0.values();
        all.map(|record| (record, self.usage(&record.name)))
    }

    /// A namespace, if there is one.
    pub fn namespace(&self, name: &Name) -> Option<&NamespaceRecord> {
        self.namespaces.0.get(name)
    }

    /// What is in use in a namespace.
    pub fn usage(&self, namespace: &Name) -> Usage {
        let mut usage = self.index.usage.get(namespace).copied().unwrap_or_default();
        let snapshots = self
            .namespace(namespace)
            .map_or(0, |record| record.snapshots);
        let stored = snapshots.saturating_add(self.agents.directory_bytes(namespace));
        usage.resources.disk.0 = usage.resources.disk.0.saturating_add(stored);
        usage
    }

    /// A namespace by name.
    ///
    /// # Errors
    /// When there is none; the message suggests the nearest name, and says which there are for one who sees some only.
    pub fn find_namespace(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&NamespaceRecord, Rejection> {
        let found = text.parse().ok().and_then(|name| self.namespace(&name));
        if let Some(record) = found.filter(|record| visibility.sees(&record.name)) {
            return Ok(record);
        }
        let known = || {
            self.namespaces
                .0
                .keys()
                .filter(|name| visibility.sees(name))
        };
        let near = nearest(text, known().map(Name::as_str));
        let text: String = text.chars().take(80).collect();
        // Released clients match the start of this message.
        let mut message = format!("there is no namespace {text:?}");
        if let Some(near) = near {
            message.push_str(&format!("; did you mean {near}"));
        } else if visibility.only.is_some() {
            let some: Vec<&str> = known().take(NAMED_MAX).map(Name::as_str).collect();
            message.push_str(&format!(
                "; you can use {}: select one with --namespace or the namespace field",
                some.join(", ")
            ));
        } else {
            message.push_str("; an administrator can create it with prismctl namespace create");
        }
        Err(Rejection::new(Reason::NotFound, message).with_cause(FailureCause::NamespaceMissing))
    }
}
