//! App records, and queries on them.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{APP_ORIGIN_LABEL, AppRelease, AppSettings, GitSource, WorkloadSpec};
use prism_types::{Name, Reason, Rejection, TimeMs, WorkloadId, is_default};
use serde::{Deserialize, Serialize};

use crate::{State, WorkloadRecord};

/// `apps/NAMESPACE/NAME`: what an app's owner wants. Failed rollouts and rollbacks change only its
/// workloads. The main workload has the app's name, and the others are named `NAME-PROCESS`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppRecord {
    /// Unique within the namespace.
    pub name: Name,
    /// The namespace that owns the app.
    pub namespace: Name,
    /// The result of the app's file and all edits.
    pub settings: AppSettings,
    /// The settings in `prism.yaml` when the source was last deployed.
    pub file: Option<AppSettings>,
    /// The values that commands have set, including those that the file overrides.
    #[serde(default, skip_serializing_if = "is_default")]
    pub manual: AppSettings,
    /// Identifies the source, so that another directory of the same name does not replace the app.
    pub origin: String,
    /// The repository, unless the source is a directory.
    pub git: Option<GitSource>,
    /// Whether an app that states neither `publish` nor `routes` listens only on loopback.
    pub private: bool,
    /// The releases that retained revisions run, least recently deployed first.
    pub releases: Vec<AppRelease>,
    /// The workload of each process and add-on.
    pub workloads: BTreeMap<String, WorkloadId>,
    /// Workloads that the settings no longer have, but that the main workload's stable revision may need.
    #[serde(default)]
    pub retired: BTreeSet<WorkloadId>,
    /// The revision of the main workload whose completed rollout removes `retired`.
    #[serde(default)]
    pub retired_until: Option<u64>,
    /// The image that each added server last had, including removed servers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub server_images: BTreeMap<String, String>,
    /// The keys of the volumes of added servers, including removed servers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub server_volumes: BTreeSet<String>,
    /// Raised by each change. It is 0 until the record is stored.
    pub version: u64,
    /// The name of the token or certificate that made the last change.
    pub author: Option<String>,
    /// Why a push has failed since the last deploy.
    pub last_error: Option<String>,
    /// When a request last changed the app.
    pub updated: TimeMs,
}

impl AppRecord {
    /// The record of an app before its first deploy.
    pub fn new(namespace: Name, name: Name) -> Self {
        Self {
            name,
            namespace,
            settings: AppSettings::default(),
            file: None,
            manual: AppSettings::default(),
            origin: String::new(),
            git: None,
            private: true,
            releases: Vec::new(),
            workloads: BTreeMap::new(),
            retired: BTreeSet::new(),
            retired_until: None,
            server_images: BTreeMap::new(),
            server_volumes: BTreeSet::new(),
            version: 0,
            author: None,
            last_error: None,
            updated: TimeMs::default(),
        }
    }

    /// The release of an image.
    pub fn release(&self, image: &str) -> Option<&AppRelease> {
        self.releases.iter().find(|it| it.image == image)
    }

    /// Adds a release, in place of an earlier one of the same image.
    pub fn add_release(&mut self, release: AppRelease) {
        self.releases.retain(|it| it.image != release.image);
        self.releases.push(release);
    }

    /// The ids of the app's workloads, including the retired ones.
    pub fn members(&self) -> impl Iterator<Item = WorkloadId> {
        self.workloads.values().chain(&self.retired).copied()
    }

    pub(crate) fn forget(&mut self, workload: WorkloadId) {
        self.workloads.retain(|_, id| *id != workload);
        self.retired.remove(&workload);
    }
}

impl State {
    /// Every stored app, by namespace and name.
    pub fn apps(&self) -> impl Iterator<Item = &AppRecord> {
        self.apps.values()
    }

    /// A stored app.
    pub fn app(&self, namespace: &Name, name: &Name) -> Option<&AppRecord> {
        self.apps.get(&(namespace.clone(), name.clone()))
    }

    /// The stored app that a workload belongs to.
    pub fn app_of(&self, workload: &WorkloadRecord) -> Option<&AppRecord> {
        let has_it = |app: &&AppRecord| app.members().any(|id| id == workload.id);
        let name = workload.name.as_str();
        let ends = name
            .match_indices('-')
            .map(|(at, _)| at)
            .chain([name.len()]);
        let mut named =
            ends.filter_map(|end| self.app(&workload.namespace, &name[..end].parse().ok()?));
        named.find(has_it)
    }

    /// The stored app whose main workload this is.
    pub fn app_led_by(&self, workload: &WorkloadRecord) -> Option<&AppRecord> {
        self.app_of(workload)
            .filter(|app| app.name == workload.name)
    }

    /// The app of this name. For a workload that an earlier release deployed, the record is derived.
    ///
    /// # Errors
    /// A conflict if the name belongs to another workload.
    pub fn find_app(&self, namespace: &Name, name: &Name) -> Result<Option<AppRecord>, Rejection> {
        if let Some(app) = self.app(namespace, name) {
            return Ok(Some(app.clone()));
        }
        let Some(workload) = self
            .workload_named(namespace, name)
            .filter(|it| !it.deleting)
        else {
            return Ok(None);
        };
        let refuse = |why: &str| Rejection::new(Reason::Conflict, format!("workload {name} {why}"));
        if let Some(app) = self.app_of(workload) {
            return Err(refuse(&format!("is a part of the app {}", app.name)));
        }
        let spec = self.target_spec(workload);
        let origin = spec
            .as_ref()
            .and_then(|it| it.instance.labels.get(APP_ORIGIN_LABEL));
        let (Some(spec), Some(origin), None) = (&spec, origin, self.stack_of(workload)) else {
            return Err(refuse("was created from a spec"));
        };
        Ok(Some(AppRecord {
            settings: AppSettings::of_workload(spec, &BTreeSet::new()),
            origin: origin.clone(),
            releases: vec![AppRelease::of_workload(spec)],
            workloads: BTreeMap::from([("web".to_owned(), workload.id)]),
            updated: workload.updated,
            ..AppRecord::new(namespace.clone(), name.clone())
        }))
    }

    /// The app's workloads that are not being deleted.
    pub fn app_workloads<'a>(&'a self, app: &AppRecord) -> Vec<&'a WorkloadRecord> {
        let all = app.members().filter_map(|id| self.workload(id));
        all.filter(|it| !it.deleting).collect()
    }

    /// The release that the app's main workload runs or is rolling out.
    pub fn running_release(&self, app: &AppRecord) -> Option<AppRelease> {
        let spec = self.target_spec(self.workload_named(&app.namespace, &app.name)?)?;
        if let Some(known) = app.release(spec.instance.written_image()?) {
            return Some(known.clone());
        }
        // The image is older than the record, or came from `workload apply`.
        let own = AppRelease::of_workload(&spec);
        Some(AppRelease {
            image: own.image,
            port: own.port,
            commit: None,
            source: None,
            rolled_back: false,
            ..app.releases.last().cloned().unwrap_or_default()
        })
    }

    /// The workloads that a request to delete this one removes: all of its app's, if it is the main one.
    pub fn deleted_with<'a>(&'a self, workload: &'a WorkloadRecord) -> Vec<&'a WorkloadRecord> {
        match self.app_led_by(workload) {
            Some(app) => self.app_workloads(app),
            None => vec![workload],
        }
    }

    pub(crate) fn target_spec(&self, workload: &WorkloadRecord) -> Option<WorkloadSpec> {
        let instance = self.workload_spec(workload.id)?.clone();
        Some(WorkloadSpec {
            policy: workload.policy.clone(),
            ..WorkloadSpec::new(workload.name.clone(), workload.replicas, instance)
        })
    }
}
