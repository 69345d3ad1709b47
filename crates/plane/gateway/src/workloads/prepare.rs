//! The steps that `apply` and `plan` share: parse a spec, check it and resolve its inputs.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_spec::{ImageRef, InstanceSpec, IsolationSpec, WorkloadSpec, parse_workload_request};
use prism_state::{Command, ExpectedVersion, Proposal, Reply, State, WorkloadRecord};
use prism_types::{Noun, Reason, TimeMs, Verb, WorkloadId};

use super::{image, preconditions, revisions};
use crate::admission::{AdmissionMode, AdmissionRequest, VolumeChange};
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::{contents, secrets, submit};

/// A spec that has passed admission. Nothing has been created for it yet.
pub(super) struct PreparedApply {
    /// The ID to use if the workload is new.
    pub new_id: WorkloadId,
    pub spec: WorkloadSpec,
    pub stopped: Option<bool>,
    /// The version that already had the request's `revision_id`. `spec` is then that version's.
    pub skipped_at: Option<ExpectedVersion>,
    pub volumes: Vec<VolumeChange>,
    pub warnings: Vec<String>,
}

impl PreparedApply {
    pub(super) async fn new(app: &App, request: &ApiRequest) -> ApiResult<Self> {
        app.control.read(State::check_workload_support).await?;
        let (ms, entropy) = app.control.mint();
        let spec = parse(app, request).await?;
        let mut prepared = Self {
            new_id: WorkloadId::new(ms, entropy),
            spec,
            stopped: request.query.text("state").map(|state| state == "stopped"),
            skipped_at: None,
            volumes: Vec::new(),
            warnings: Vec::new(),
        };
        let check = |s: &State| {
            prepared.authorize(s, request)?;
            prepared.skip_if_applied(s);
            ApiResult::Ok(())
        };
        app.control.read(check).await?;
        if prepared.skipped_at.is_none() {
            prepared.resolve(app).await?;
            prepared.admit(app, request, AdmissionMode::DryRun).await?;
        }
        Ok(prepared)
    }

    pub(super) fn existing<'a>(&self, state: &'a State) -> Option<&'a WorkloadRecord> {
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
        preconditions::check_host_access(state, request, &self.spec.instance)
            .map_err(|error| error.detail("field", host_access_field(&self.spec.instance)))?;
        preconditions::check(request, existing)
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
    async fn resolve(&mut self, app: &App) -> ApiResult<()> {
        let instance = &*self.spec.instance;
        let versions = |s: &State| secrets::versions(s, &instance.namespace, &instance.attached);
        let versions = app.control.read(versions).await?;
        contents::check(app, &instance.namespace, &instance.project).await?;
        let image = match instance.written_image() {
            Some(name) => Some(image::resolve(app, &self.spec, name).await?),
            None => None,
        };
        let instance = Arc::make_mut(&mut self.spec.instance);
        instance.resolved.secret_versions = versions;
        if let Some(image) = image {
            instance.set_resolved_image(image);
        }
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

    pub(super) async fn admit(
        &mut self,
        app: &App,
        request: &ApiRequest,
        mode: AdmissionMode,
    ) -> ApiResult<()> {
        // Scaling down must work after the last suitable node has left.
        let fit = match app.control.read(|s| self.adds_instances(s)).await {
            true => request.query.given("fit"),
            false => Some(false),
        };
        let instance = &*self.spec.instance;
        let mut attached = instance.attached.clone();
        let work = AdmissionRequest {
            noun: "workload",
            id: self.new_id.0,
            namespace: &instance.namespace,
            // `instance` has the resolved image.
            image: &mut ImageRef::Host,
            attached: &mut attached,
            paths: &[],
            isolation: IsolationSpec::Sandbox,
            instance: Some(instance),
            resources: instance.resources,
            may_run_plain: app.control.read(|s| request.may_run_plain(s)).await,
        };
        self.volumes = work.run(app, fit, mode).await?;
        Arc::make_mut(&mut self.spec.instance).attached = attached;
        Ok(())
    }

    pub(super) fn command(&self, expected: Option<ExpectedVersion>) -> Command {
        Command::ApplyWorkload {
            id: self.new_id,
            spec: Arc::new(self.spec.clone()),
            expected: self.skipped_at.or(expected),
            stopped: self.stopped,
        }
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

fn host_access_field(spec: &InstanceSpec) -> &'static str {
    match spec.needs_host_access() {
        Some(_) if spec.is_privileged() => "privileged",
        Some(_) => "kind",
        None if !spec.attached.paths.is_empty() => "volumes",
        None if spec
            .attached
            .network
            .iter()
            .any(|rule| rule.opens_private()) =>
        {
            "network"
        }
        None => "publish",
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
async fn parse(app: &App, request: &ApiRequest) -> ApiResult<WorkloadSpec> {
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
    if namespace.as_str() == "default" {
        *namespace = app.namespace(request).await?;
    }
    submit::put_into(&visibility, namespace)?;
    let quota = |s: &State| {
        s.find_namespace(namespace.as_str(), &visibility)
            .map(|record| record.quota.disk)
    };
    let quota = app.control.read(quota).await?;
    if let Some(quota) = quota.filter(|_| instance.resources.disk.0 == 0) {
        instance.resources.disk = submit::default_disk(quota, None, 0);
        instance.requests.disk = instance.resources.disk;
    }
    Ok(spec)
}
