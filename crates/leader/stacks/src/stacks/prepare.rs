//! The steps that `apply` and `plan` share: each service passes a workload's checks and admission.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_api::{Op, StackBody};
use prism_gateway::resources::stacks::StackKey;
use prism_gateway::resources::volumes;
use prism_gateway::resources::workloads::{AdmissionMode, PreparedApply};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App};
use prism_spec::{StackService, StackSource, StackSpec};
use prism_stack::ServiceKeys;
use prism_state::{StackRequest, State, check_stack};
use prism_types::{Id, Name, NodeId, TimeMs};

use super::edits::{self, StackEdits};
use super::load::LoadedStack;
use super::{quota, selection};
use crate::error::about_service;
use crate::secrets::{SavedRequest, SecretWrites, saved_repository};

/// A stack that has passed admission. Nothing has been created for it yet.
pub(super) struct PreparedStack {
    /// The spec without its services.
    pub header: StackSpec,
    pub services: Vec<(String, PreparedApply)>,
    pub secrets: SecretWrites,
    pub warnings: Vec<String>,
    /// Effects on data that the services' specs do not show.
    pub impact: Vec<prism_state::DataImpact>,
    /// Host paths whose data the services still get, at another path.
    pub moved_paths: Vec<String>,
    /// The mounted bind sources to create.
    missing_binds: BTreeSet<String>,
    /// The workloads that get empty storage in place of lost or removed data.
    emptied: Vec<Name>,
    service_keys: BTreeMap<String, ServiceKeys>,
    edits: StackEdits,
    seed: Id,
}

impl PreparedStack {
    pub(super) async fn new(
        app: &App,
        request: &ApiRequest,
        body: &StackBody,
        loaded: LoadedStack,
    ) -> ApiResult<Self> {
        let LoadedStack {
            translation,
            mut warnings,
            mut binds,
            selected,
            followed_ref,
        } = loaded;
        let (mut header, mut secrets) = (translation.spec, SecretWrites::default());
        let repeat = |s: &State| edits::repeat(s, &mut header, &selected, &mut warnings);
        let edits = app.control.read(repeat).await?;
        warnings.extend(app.control.read(|s| quota::enforce(s, &mut header)).await?);
        let assumed = |s: &State| super::binds::origin::assumed_match(s, body, &header);
        warnings.extend(app.control.read(assumed).await);
        let record = |s: &State| super::binds::origin::record(s, body, binds.files, &mut header);
        binds.impact.extend(app.control.read(record).await);
        warnings.extend(binds.warnings);
        if let Some(select) = &body.select {
            let narrow = |s: &State| selection::narrow(s, select, &selected, &mut header);
            app.control.read(narrow).await?;
        }
        for (name, value) in translation.secrets {
            if header.secrets.contains(&name) {
                secrets.add(app, &header.namespace, &name, value.0).await?;
            }
        }
        if !header.partial {
            save_git_request(app, request, body, &header, followed_ref, &mut secrets).await?;
        }
        let (mut services, versions) = (Vec::new(), secrets.versions());
        for StackService { name, workload } in std::mem::take(&mut header.services) {
            let service = PreparedApply::for_service(app, request, workload, &versions).await;
            let service = service
                .map_err(|e| admission_error(&name, translation.service_keys.get(&name), e))?;
            services.push((name, service));
        }
        let (ms, entropy) = app.control.new_id_parts();
        let mut prepared = Self {
            emptied: app.control.read(|s| emptied(s, &services)).await,
            header,
            services,
            secrets,
            warnings,
            impact: binds.impact,
            moved_paths: binds.moved_paths,
            missing_binds: binds.host.missing,
            service_keys: translation.service_keys,
            edits,
            seed: Id::new(ms, entropy),
        };
        app.control.read(|s| prepared.place_volumes(s)).await?;
        let inexact = app
            .control
            .read(|s| super::binds::inexact_imports(s, &prepared))
            .await;
        prepared.warnings.extend(inexact);
        Ok(prepared)
    }

    /// A volume ties its colocation group to its node, so that node must suit the whole group.
    fn place_volumes(&mut self, state: &State) -> ApiResult<()> {
        state.check_colocated_volumes(self.services.iter().map(|(_, it)| &it.spec).collect())?;
        let creating = self
            .services
            .iter()
            .filter(|(_, it)| it.volumes.iter().any(|volume| volume.is_new));
        let groups: BTreeSet<Name> = creating
            .filter_map(|(_, it)| it.spec.policy.colocate.clone())
            .collect();
        // A new volume must be on the node that has the service's other data.
        for (_, service) in &mut self.services {
            if service.volumes.iter().any(|volume| volume.is_new)
                && let Some(node) = state.kept_data_nodes(&service.spec).into_values().next()
            {
                service.volume_node = Some(node);
                service
                    .volumes
                    .iter_mut()
                    .for_each(|volume| volume.node = node);
            }
        }
        for group in groups {
            let node = self.group_node(state, &group)?;
            for (_, service) in &mut self.services {
                if service.spec.policy.colocate.as_ref() == Some(&group) {
                    service.volume_node = Some(node);
                    service
                        .volumes
                        .iter_mut()
                        .for_each(|volume| volume.node = node);
                }
            }
        }
        Ok(())
    }

    fn group_node(&self, state: &State, group: &Name) -> ApiResult<NodeId> {
        let namespace = &self.header.namespace;
        let mut nodes: Vec<NodeId> = state.nodes().map(|node| node.record().id).collect();
        let (mut new, mut kept) = (BTreeSet::new(), Vec::new());
        for (name, service) in self
            .services
            .iter()
            .filter(|(_, it)| it.spec.policy.colocate.as_ref() == Some(group))
        {
            let eligible = BTreeSet::from_iter(
                service
                    .eligible_nodes(state)
                    .map_err(|e| about_service(name, &["volumes"], e))?,
            );
            nodes.retain(|node| eligible.contains(node));
            if nodes.is_empty() {
                let message = "no node can run it together with the services that it must share a node with; check their volumes, images and constraints";
                return Err(about_service(
                    name,
                    &["volumes"],
                    ApiError::invalid(message),
                ));
            }
            kept.extend(state.kept_data_nodes(&service.spec).into_values());
            new.extend(
                service
                    .volumes
                    .iter()
                    .filter(|it| it.is_new)
                    .map(|it| (&it.name, it.size.0)),
            );
        }
        if let Some(current) = kept
            .first()
            .copied()
            .or_else(|| state.colocation_node(namespace, group))
            .filter(|node| nodes.contains(node))
        {
            nodes = vec![current];
        }
        volumes::place(
            state,
            &nodes,
            namespace,
            new.iter().fold(0_u64, |sum, it| sum.saturating_add(it.1)),
        )
    }

    pub(super) async fn create_volumes(
        &mut self,
        app: &App,
        request: &ApiRequest,
    ) -> ApiResult<()> {
        super::binds::create_missing(app, &mut self.header.files, &self.missing_binds).await?;
        for (name, service) in &mut self.services {
            if service.changes_volumes() {
                service
                    .admit(app, request, AdmissionMode::Apply)
                    .await
                    .map_err(|e| about_service(name, &["volumes"], e))?;
                request.effect.mark();
            }
        }
        Ok(())
    }

    pub(super) fn request(&self) -> StackRequest {
        let services = self.services.iter().map(|(name, it)| StackService {
            name: name.clone(),
            workload: it.spec.clone(),
        });
        let spec = StackSpec {
            services: services.collect(),
            ..self.header.clone()
        };
        let keys = self.service_keys.iter();
        StackRequest {
            compose_keys: keys
                .map(|(name, it)| (name.clone(), it.by_field()))
                .collect(),
            emptied: self.emptied.clone(),
            edits: self.edits.clone(),
            ..state_request(spec, self.seed)
        }
    }
}

async fn save_git_request(
    app: &App,
    request: &ApiRequest,
    body: &StackBody,
    header: &StackSpec,
    followed_ref: Option<String>,
    secrets: &mut SecretWrites,
) -> ApiResult<()> {
    let (StackSource::Git(source), Op::StackApply | Op::StackPlan) =
        (&header.source, request.route.op)
    else {
        return Ok(());
    };
    let repeated = StackBody {
        git: saved_repository(body.git.as_ref()),
        // A later push must not repeat a change of storage, nor be skipped for its `revision_id`.
        binds: None,
        revision_id: None,
        ..body.clone()
    };
    if let Some(saved) = SavedRequest::of_caller(app, request, repeated, followed_ref).await {
        secrets
            .add_git(app, &header.namespace, source, body.git.as_ref(), saved)
            .await?;
    }
    Ok(())
}

fn emptied(state: &State, services: &[(String, PreparedApply)]) -> Vec<Name> {
    let mut names = Vec::new();
    for (_, service) in services {
        let spec = &service.spec;
        let old = state
            .workload_named(&spec.instance.namespace, &spec.name)
            .and_then(|it| state.workload_spec(it.id));
        let recreates_volume = service.volumes.iter().any(|volume| {
            volume.is_new
                && old
                    .is_some_and(|old| old.attached.volumes.iter().any(|it| it.name == volume.name))
        });
        if recreates_volume || !state.lost_data_for(spec).is_empty() {
            names.push(spec.name.clone());
        }
    }
    names
}

/// Admission reports a workload's field, which can have another name in the Compose file.
fn admission_error(service: &str, keys: Option<&ServiceKeys>, error: ApiError) -> ApiError {
    let field = error
        .details
        .get("field")
        .and_then(serde_json::Value::as_str);
    let keys = keys.zip(field).map(|(keys, field)| keys.behind(field));
    about_service(service, &keys.unwrap_or_default(), error)
}

/// The stack's lock makes a version condition unnecessary.
fn state_request(spec: StackSpec, seed: Id) -> StackRequest {
    StackRequest {
        spec: Arc::new(spec),
        seed,
        expected_version: None,
        checked_services: Vec::new(),
        emptied: Vec::new(),
        compose_keys: BTreeMap::new(),
        edits: BTreeMap::new(),
    }
}

/// Whether the state would skip the request for its `revision_id`, whatever its content.
pub(super) fn is_skipped(state: &State, key: &StackKey, body: &StackBody, now: TimeMs) -> bool {
    key.get(state)
        .filter(|old| body.revision_id.is_some() && old.revision_id == body.revision_id)
        .is_some_and(|old| {
            // Unless it is skipped, a spec without services removes them all.
            let empty = StackSpec {
                name: old.name.clone(),
                namespace: old.namespace.clone(),
                engine: old.engine,
                services: Vec::new(),
                inactive: Vec::new(),
                partial: false,
                source: StackSource::Files,
                revision_id: old.revision_id.clone(),
                secrets: Vec::new(),
                files: old.files.clone(),
            };
            check_stack(state, &state_request(empty, Id::new(0, 0)), now)
                .is_ok_and(|changes| changes.is_empty())
        })
}
