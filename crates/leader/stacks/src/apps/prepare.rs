//! Admits the workloads of an app, and collects the secrets that it needs. Nothing is stored yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_api::{AppBody, DataImpactView};
use prism_gateway::resources::workloads::{AdmissionMode, PreparedApply, apply_quota};
use prism_gateway::resources::{impact, sandboxes, volumes};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App};
use prism_spec::{NamedVolume, WorkloadSpec};
use prism_state::{AppRecord, AppRequest, DataAction, ExpectedVersion, State, WorkloadRecord};
use prism_types::{Bytes, Id, InstanceId, Reason, TimeMs, WorkloadId};

use super::edit::BuiltSource;
use crate::push;
use crate::secrets::{self, SavedRequest, SecretWrites, saved_repository};
use crate::stacks::images;

pub(super) struct PreparedApp {
    pub record: AppRecord,
    /// The workloads by add-on or process, in the order in which they start.
    pub workloads: Vec<(String, PreparedApply)>,
    pub secrets: SecretWrites,
    /// The versions of the existing workloads when the record was read.
    checked: Vec<(WorkloadId, ExpectedVersion)>,
    seed: Id,
}

/// An automatic rollback changes the running image without taking a lock, so the command checks these.
pub(super) fn versions(state: &State, record: &AppRecord) -> Vec<(WorkloadId, ExpectedVersion)> {
    let version = |it: &WorkloadRecord| ExpectedVersion {
        revision: it.revision,
        version: Some(it.version),
    };
    Vec::from_iter(
        state
            .app_workloads(record)
            .into_iter()
            .map(|it| (it.id, version(it))),
    )
}

impl PreparedApp {
    pub(super) async fn new(
        app: &App,
        request: &ApiRequest,
        record: &AppRecord,
        specs: Vec<(String, WorkloadSpec)>,
        checked: Vec<(WorkloadId, ExpectedVersion)>,
    ) -> ApiResult<Self> {
        Self::with_secrets(app, request, record, specs, checked, &BTreeMap::new()).await
    }

    /// `pending` has the versions of secrets that a plan assumes, and that the caller stores later.
    pub(super) async fn with_secrets(
        app: &App,
        request: &ApiRequest,
        record: &AppRecord,
        mut specs: Vec<(String, WorkloadSpec)>,
        checked: Vec<(WorkloadId, ExpectedVersion)>,
        pending: &BTreeMap<String, TimeMs>,
    ) -> ApiResult<Self> {
        let secrets = addon_secrets(app, record).await?;
        let complete = |s: &State| specs.iter_mut().for_each(|(_, spec)| complete(s, spec));
        app.control.read(complete).await;
        let (mut workloads, mut versions) = (Vec::new(), secrets.versions());
        versions.extend(pending.clone());
        for (role, spec) in specs {
            let is_main = spec.name == record.name;
            let prepared = PreparedApply::for_service(app, request, spec, &versions).await;
            let mut prepared = prepared.map_err(|mut error| {
                if !is_main {
                    error.rejection.message.insert_str(0, &format!("{role}: "));
                }
                error
            })?;
            // A stopped app stays stopped.
            prepared.stopped = None;
            workloads.push((role, prepared));
        }
        let (ms, entropy) = app.control.new_id_parts();
        Ok(Self {
            record: record.clone(),
            workloads,
            secrets,
            checked,
            seed: Id::new(ms, entropy),
        })
    }

    /// Saves the request for later pushes, which then have this caller's rights.
    pub(super) async fn save_git_request(
        &mut self,
        app: &App,
        request: &ApiRequest,
        body: &AppBody,
        source: Option<&BuiltSource>,
    ) -> ApiResult<()> {
        let git = source.and_then(|it| it.git.clone());
        let Some((git, followed_ref)) = git.filter(|_| !push::is_push(request)) else {
            return Ok(());
        };
        let repeated = AppBody {
            git: saved_repository(body.git.as_ref()),
            ..AppBody::default()
        };
        if let Some(saved) = SavedRequest::of_caller(app, request, repeated, followed_ref).await {
            let (namespace, given) = (&self.record.namespace, body.git.as_ref());
            self.secrets
                .add_git(app, namespace, &git, given, saved)
                .await?;
        }
        Ok(())
    }

    /// The main workload waits for a volume that takes over a worker's files, and the volume waits
    /// for that worker to stop. So the worker must not wait for the main workload this time.
    pub(super) fn let_sources_stop(
        &mut self,
        state: &State,
        sources: impl Iterator<Item = InstanceId>,
    ) -> ApiResult<()> {
        let main = &self.record.name;
        for source in sources.filter_map(|id| state.instance(id)) {
            let worker = source.parent.workload().and_then(|id| state.workload(id));
            let mut specs = self.workloads.iter_mut().map(|it| &mut it.1.spec);
            let Some(spec) = specs
                .find(|it| it.name != *main && worker.is_some_and(|worker| worker.name == it.name))
            else {
                continue;
            };
            if spec.instance.written_image() != source.spec.written_image() {
                let message = format!(
                    "a new volume takes over the files of {}, which would then run new code before the app is ready for it; first add the volume with: prismctl deploy --name {main} --no-build --volume PATH",
                    spec.name
                );
                return Err(ApiError::new(Reason::Conflict, message));
            }
            let service = &mut Arc::make_mut(&mut spec.instance).service;
            service.depends_on.retain(|it| it.workload != *main);
        }
        Ok(())
    }

    pub(super) async fn create_volumes(
        &mut self,
        app: &App,
        request: &ApiRequest,
    ) -> ApiResult<()> {
        for (_, workload) in self
            .workloads
            .iter_mut()
            .filter(|it| it.1.changes_volumes())
        {
            workload.admit(app, request, AdmissionMode::Apply).await?;
            request.effect.mark();
        }
        Ok(())
    }

    pub(super) fn specs(&self) -> impl Iterator<Item = &WorkloadSpec> {
        self.workloads.iter().map(|(_, it)| &it.spec)
    }

    /// The workloads that the app no longer has.
    pub(super) fn removed<'a>(&self, state: &'a State) -> Vec<&'a WorkloadRecord> {
        let mut all = state.app_workloads(&self.record);
        all.retain(|old| self.specs().all(|it| it.name != old.name));
        all
    }

    pub(super) fn data_impact(&self, state: &State) -> Vec<DataImpactView> {
        let removed = self.removed(state).into_iter();
        let removals = removed.map(|it| DataAction::RemoveWorkload {
            id: it.id,
            volumes: false,
        });
        let actions = self.specs().map(DataAction::Apply).chain(removals);
        let entries = actions.flat_map(|action| prism_state::data_impact(state, &action));
        impact::views(state, prism_state::DataImpact::merged(entries.collect()))
    }

    pub(super) fn request(&self) -> AppRequest {
        AppRequest {
            record: self.record.clone(),
            workloads: Vec::from_iter(
                self.workloads
                    .iter()
                    .map(|(role, it)| (role.clone(), it.spec.clone())),
            ),
            seed: self.seed,
            checked: self.checked.clone(),
        }
    }
}

/// Applies the namespace's quota. An add-on keeps its image's digest, so that a deploy of the app
/// neither needs the registry nor restarts the database.
fn complete(state: &State, spec: &mut WorkloadSpec) {
    let is_addon = !spec
        .instance
        .labels
        .contains_key(prism_spec::APP_ORIGIN_LABEL);
    if let Some(image) = images::current_image(state, spec).filter(|_| is_addon) {
        Arc::make_mut(&mut spec.instance).set_resolved_image(image);
    }
    limit_to_quota(state, spec);
}

/// Gives the instances and the volumes without a size the limits that the namespace's quota requires.
pub(crate) fn limit_to_quota(state: &State, spec: &mut WorkloadSpec) {
    let instance = Arc::make_mut(&mut spec.instance);
    let quota = state
        .namespace(&instance.namespace)
        .map(|it| it.quota)
        .unwrap_or_default();
    apply_quota(quota.memory.is_some(), quota.disk, instance);
    let unlimited = instance
        .attached
        .volumes
        .iter_mut()
        .filter(|it| it.size == Some(Bytes(0)));
    for (volume, disk) in unlimited.zip(std::iter::from_fn(|| quota.disk)) {
        let existing = volumes::find(
            state,
            &NamedVolume::key(&instance.namespace, &volume.name, None),
        );
        volume.size = Some(existing.map_or(sandboxes::default_disk(disk, None, 0), |it| it.1));
    }
}

/// A password is generated once. It outlives the add-on, because the database in its volume has it.
async fn addon_secrets(app: &App, record: &AppRecord) -> ApiResult<SecretWrites> {
    let (mut writes, namespace) = (SecretWrites::default(), &record.namespace);
    for addon in prism_app::addons(&record.settings)? {
        let name = addon.password_secret(&record.name);
        let password = if app
            .control
            .read(|s| s.secret(namespace, &name).is_some())
            .await
        {
            String::from_utf8_lossy(&secrets::read(app, namespace, &name, &name).await?)
                .into_owned()
        } else {
            let password = secrets::random_text()?;
            writes
                .add(app, namespace, &name, password.clone().into_bytes())
                .await?;
            password
        };
        let url = addon.url(&record.name, &password).into_bytes();
        writes
            .add(app, namespace, &addon.url_secret(&record.name), url)
            .await?;
    }
    Ok(writes)
}
