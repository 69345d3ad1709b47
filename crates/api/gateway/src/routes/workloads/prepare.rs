//! The steps that `apply` and `plan` share: parse a spec, check it and resolve its inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::{
    Attachments, ImageRef, InstanceSpec, IsolationSpec, WorkloadSpec, parse_workload_request,
};
use prism_state::{
    Command, ExpectedVersion, Proposal, Reply, ServiceEditRequest, StackCommand, State,
    WorkloadCommand, WorkloadRecord,
};
use prism_types::{Bytes, NodeId, Noun, Reason, TimeMs, Verb, WorkloadId};

use super::edit::EditOrigin;
use super::{image, preconditions, revisions};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::routes::admission::{AdmissionMode, AdmissionRequest, VolumeChange};
use crate::routes::jobs::submit;
use crate::routes::sandboxes::sandbox_start;
use crate::routes::{contents, secrets};

/// A spec that has passed admission. Nothing has been created for it yet.
#[derive(Debug)]
pub struct PreparedApply {
    /// The ID to use if the workload is new.
    pub(crate) new_id: WorkloadId,
    /// The spec with its image and secrets resolved.
    pub spec: WorkloadSpec,
    /// Whether the apply stops or starts the workload. `None` does neither.
    pub stopped: Option<bool>,
    /// The version that already had the request's `revision_id`. `spec` is then that version's.
    pub(crate) skipped_at: Option<ExpectedVersion>,
    /// The volumes to create or grow.
    pub volumes: Vec<VolumeChange>,
    /// Whether the apply has to give up lost data.
    has_lost_data: bool,
    /// The node that a stack has chosen for new volumes.
    pub volume_node: Option<NodeId>,
    pub(crate) warnings: Vec<String>,
    /// Names the nodes that a new login would not reach.
    pub login_warning: Option<String>,
    /// Set if `spec` is an edit of the workload's own spec.
    pub(super) edit: Option<EditOrigin>,
}

impl PreparedApply {
    pub(super) fn unchecked(app: &App, request: &ApiRequest, spec: WorkloadSpec) -> Self {
        let (ms, entropy) = app.control.new_id_parts();
        Self {
            new_id: WorkloadId::new(ms, entropy),
            spec,
            stopped: request.query.text("state").map(|state| state == "stopped"),
            skipped_at: None,
            volumes: Vec::new(),
            has_lost_data: false,
            volume_node: None,
            warnings: Vec::new(),
            login_warning: None,
            edit: None,
        }
    }

    /// Admits a workload of a stack or app. `new_secrets` has the versions that are about to be stored.
    pub async fn for_service(
        app: &App,
        request: &ApiRequest,
        spec: WorkloadSpec,
        new_secrets: &BTreeMap<String, TimeMs>,
    ) -> ApiResult<Self> {
        let mut prepared = Self::unchecked(app, request, spec);
        prepared.stopped.get_or_insert(false);
        prepared.check_derived(app, request, new_secrets).await
    }

    /// Admits a spec that the server has built, instead of parsing it from the request.
    pub(super) async fn check_derived(
        mut self,
        app: &App,
        request: &ApiRequest,
        new_secrets: &BTreeMap<String, TimeMs>,
    ) -> ApiResult<Self> {
        app.control.read(|s| self.check_rights(s, request)).await?;
        self.resolve(app, request, new_secrets).await?;
        self.admit(app, request, AdmissionMode::DryRun).await?;
        Ok(self)
    }

    pub(super) async fn new(app: &App, request: &ApiRequest) -> ApiResult<Self> {
        app.control.read(State::check_workload_support).await?;
        let mut prepared = Self::unchecked(app, request, parse(app, request).await?);
        let check = |s: &State| {
            prepared.authorize(s, request)?;
            prepared.skip_if_applied(s);
            ApiResult::Ok(())
        };
        app.control.read(check).await?;
        if prepared.skipped_at.is_none() {
            prepared.resolve(app, request, &BTreeMap::new()).await?;
            prepared.admit(app, request, AdmissionMode::DryRun).await?;
        }
        Ok(prepared)
    }

    /// The workload of this name, if there is one.
    pub fn existing<'a>(&self, state: &'a State) -> Option<&'a WorkloadRecord> {
        state.workload_named(&self.spec.instance.namespace, &self.spec.name)
    }

    /// Whether the workload is stopped after the apply.
    pub(super) fn will_be_stopped(&self, state: &State) -> bool {
        self.stopped
            .unwrap_or_else(|| self.existing(state).is_some_and(|old| old.stopped))
    }

    /// Checks the caller's rights and conditions, and returns the condition for the command.
    pub(super) fn authorize(
        &self,
        state: &State,
        request: &ApiRequest,
    ) -> ApiResult<Option<ExpectedVersion>> {
        self.check_rights(state, request)?;
        preconditions::check(request, self.existing(state).filter(|old| !old.deleting))
    }

    fn check_rights(&self, state: &State, request: &ApiRequest) -> ApiResult<()> {
        let existing = self.existing(state).filter(|old| !old.deleting);
        let caller = request.caller.as_ref();
        // The route itself needs only the verb `change`.
        if existing.is_none()
            && caller.is_some_and(|caller| !caller.scope.allows(Noun::Workloads, Verb::Create))
        {
            let message = format!(
                "creating workload {} requires a token with the verbs create and change",
                self.spec.name
            );
            return Err(ApiError::new(Reason::Forbidden, message));
        }
        preconditions::check_host_access(state, request, &self.spec)
    }

    fn skip_if_applied(&mut self, state: &State) {
        let Some(old) = self
            .existing(state)
            .filter(|old| old.has_applied(&self.spec))
        else {
            return;
        };
        let Some(current) = revisions::current_spec(state, old.id) else {
            return;
        };
        let sent = InstanceSpec {
            resolved: current.instance.resolved.clone(),
            ..InstanceSpec::clone(&self.spec.instance)
        };
        let named = state
            .revisions_of(old.id)
            .rfind(|revision| revision.revision_id == old.revision_id);
        if let Some(failure) = named.and_then(|revision| revision.failure.as_ref()) {
            self.warnings.push(format!(
                "This revision_id was already applied as revision {}, which failed: {}. Use a new revision_id to try again.",
                failure.revision, failure.message
            ));
        } else if !sent.same_meaning(&current.instance)
            || self.spec.policy != old.policy
            || self
                .spec
                .replicas
                .is_some_and(|count| count != old.replicas)
        {
            let warning = "The spec differs from the current one, but its revision_id was already applied. Use a new revision_id to apply the changes.";
            self.warnings.push(warning.to_owned());
        }
        self.skipped_at = Some(ExpectedVersion {
            revision: old.revision,
            version: Some(old.version),
        });
        self.spec = current;
    }

    /// The image comes last, so that a spec with another error pulls nothing.
    async fn resolve(
        &mut self,
        app: &App,
        request: &ApiRequest,
        new_secrets: &BTreeMap<String, TimeMs>,
    ) -> ApiResult<()> {
        let instance = &*self.spec.instance;
        let mut stored = instance.attached.clone();
        stored
            .secrets
            .retain(|secret| !new_secrets.contains_key(&secret.name));
        let mut versions = app
            .control
            .read(|s| secrets::versions(s, &instance.namespace, &stored))
            .await?;
        for secret in &instance.attached.secrets {
            versions.extend(
                new_secrets
                    .get(&secret.name)
                    .map(|version| (secret.name.clone(), *version)),
            );
        }
        contents::check(app, &instance.namespace, &instance.tree_digests()).await?;
        app.control
            .check_route_certificates(&instance.namespace, &self.spec.policy.routes)
            .await?;
        let caller = request.caller.as_ref().map(|it| it.token);
        let image = match instance
            .written_image()
            .filter(|_| instance.resolved.image.is_none())
        {
            Some(name) => Some(image::resolve(app, &self.spec, name, caller).await?),
            None => None,
        };
        super::host_ports::refresh(app, &self.spec).await;
        self.login_warning = super::logins::apply_warning(&app.control, &self.spec).await;
        let instance = Arc::make_mut(&mut self.spec.instance);
        instance.resolved.secret_versions = versions;
        if let Some(image) = image {
            instance.set_resolved_image(image);
        }
        app.control
            .read(|s| super::vm_addresses::restrict(s, request, &mut self.spec))
            .await?;
        let invalid = |field: &str, why: String| ApiError::invalid(why).detail("field", field);
        self.spec
            .check_update()
            .map_err(|why| invalid("update.max_unavailable", why))?;
        self.spec
            .check_resolved()
            .map_err(|why| invalid("image", why))
    }

    /// Whether the apply asks for instances that the workload does not have yet.
    fn adds_instances(&self, state: &State) -> bool {
        let is_running = self.existing(state).is_some_and(|old| {
            !old.stopped
                && self.spec.replicas.is_none_or(|count| count <= old.replicas)
                && state
                    .matching_revision(old, &self.spec)
                    .is_some_and(|same| same.number == old.revision)
        });
        !is_running && self.spec.replicas != Some(0) && !self.will_be_stopped(state)
    }

    /// Checks the spec against the nodes, and lists or applies the changes to volumes.
    pub async fn admit(
        &mut self,
        app: &App,
        request: &ApiRequest,
        mode: AdmissionMode,
    ) -> ApiResult<()> {
        let mode = match mode {
            AdmissionMode::Apply => {
                self.abandon_lost_data(app, request).await?;
                mode
            }
            _ => {
                self.has_lost_data = app
                    .control
                    .read(|s| !s.lost_data_for(&self.spec).is_empty())
                    .await;
                AdmissionMode::DryRunReplacingLost
            }
        };
        // Scaling down must work after the last suitable node has left.
        let needs_own_node =
            |s: &State| self.adds_instances(s) && s.pools_for(&self.spec.instance).next().is_none();
        let fit = match app.control.read(needs_own_node).await {
            // A stack is refused if no node's operator permits one of its services.
            true => request.query.optional_flag("fit").or(self
                .spec
                .instance
                .service
                .stack
                .as_ref()
                .map(|_| true)),
            false => Some(false),
        };
        let (mut image, mut attached) = (ImageRef::Host, self.spec.instance.attached.clone());
        let rights = app.control.read(|s| request.rights(s)).await;
        let work = self.admission(&mut image, &mut attached, rights);
        self.volumes = work.run(app, fit, mode).await?;
        Arc::make_mut(&mut self.spec.instance).attached = attached;
        Ok(())
    }

    /// Whether admission has anything to apply.
    pub fn changes_volumes(&self) -> bool {
        self.has_lost_data || !self.volumes.is_empty()
    }

    async fn abandon_lost_data(&self, app: &App, request: &ApiRequest) -> ApiResult<()> {
        let lost = app.control.read(|s| s.lost_data_for(&self.spec)).await;
        let Some(first) = lost.first() else {
            return Ok(());
        };
        if !super::impact::is_accepted(request) {
            return Err(ApiError::new(Reason::Conflict, first.to_string()));
        }
        let command = Command::Volume(prism_state::VolumeCommand::Abandon(lost));
        app.propose_step(request, command).await?;
        Ok(())
    }

    /// `image` is a placeholder, because the instance has the resolved image.
    fn admission<'a>(
        &'a self,
        image: &'a mut ImageRef,
        attached: &'a mut Attachments,
        rights: prism_types::Rights,
    ) -> AdmissionRequest<'a> {
        let instance = &*self.spec.instance;
        AdmissionRequest {
            kind_name: "workload",
            id: self.new_id.0,
            namespace: &instance.namespace,
            image,
            attached,
            paths: &[],
            isolation: IsolationSpec::Sandbox,
            instance: Some(instance),
            volume_node: self.volume_node,
            resources: instance.charged(),
            rights,
            caller: None,
        }
    }

    /// The nodes that can run the workload.
    pub fn eligible_nodes(&self, state: &State) -> ApiResult<Vec<NodeId>> {
        let mut attached = self.spec.instance.attached.clone();
        self.admission(
            &mut ImageRef::Host,
            &mut attached,
            prism_types::Rights::NONE,
        )
        .nodes(state, usize::MAX)
    }

    pub(super) fn command(&self, expected: Option<ExpectedVersion>) -> Command {
        if let Some(EditOrigin {
            id,
            version,
            kept: Some(edits),
        }) = &self.edit
        {
            return Command::Stack(StackCommand::EditService(Box::new(ServiceEditRequest {
                id: *id,
                expected: *version,
                spec: self.spec.clone(),
                edits: edits.clone(),
            })));
        }
        let edited = self.edit.as_ref().map(|it| it.version);
        Command::Workload(WorkloadCommand::Apply {
            id: self.new_id,
            spec: Arc::new(self.spec.clone()),
            expected: self.skipped_at.or(edited).or(expected),
            stopped: self.stopped,
        })
    }

    /// Decides the command without committing it, which checks quotas and limits.
    pub(super) fn dry_run(
        &self,
        state: &State,
        request: &ApiRequest,
        now: TimeMs,
    ) -> ApiResult<Reply> {
        let proposal = Proposal {
            command: self.command(None),
            key: None,
            origin: request.origin(),
        };
        prism_state::propose(state, &proposal, now)
            .map(|decided| decided.reply)
            .map_err(|why| preconditions::command_error(request, why))
    }
}

fn offered_kinds(state: &State) -> BTreeSet<String> {
    state
        .nodes()
        .flat_map(|node| &node.record().offers.kinds)
        .cloned()
        .collect()
}

/// Parses the body, and resolves its namespace and disk size.
pub async fn parse(app: &App, request: &ApiRequest) -> ApiResult<WorkloadSpec> {
    let kinds = app.control.read(offered_kinds).await;
    let mut spec = parse_workload_request(&request.body, &kinds)?;
    let name = request.param("name")?;
    if name != spec.name.as_str() {
        let message = format!(
            "the path specifies workload {name:?}, but the body specifies {}",
            spec.name
        );
        return Err(ApiError::invalid(message).detail("field", "workload"));
    }
    let visibility = request.visibility();
    let instance = Arc::make_mut(&mut spec.instance);
    let namespace = &mut instance.namespace;
    submit::apply_query_namespace(&visibility, namespace)?;
    let quota = |s: &State| {
        s.find_namespace(namespace.as_str(), &visibility)
            .map(|record| record.quota)
    };
    let quota = app.control.read(quota).await?;
    apply_quota(quota.memory.is_some(), quota.disk, instance);
    Ok(spec)
}

/// Under a quota, an instance is charged for all that it may use.
pub fn apply_quota(limits_memory: bool, disk: Option<Bytes>, instance: &mut InstanceSpec) {
    if limits_memory {
        instance.requests.memory = instance.requests.memory.max(instance.resources.memory);
    }
    if let Some(quota) = disk.filter(|_| instance.resources.disk.0 == 0 && instance.vm().is_none())
    {
        instance.resources.disk = sandbox_start::default_disk(quota, None, 0);
        instance.requests.disk = instance.resources.disk;
    }
}
