//! Creates and upgrades agents. Both *pin* the program: they resolve its image and files to fixed
//! versions, so that every run uses the same code.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agents::{AgentCommand, AgentRecord, CommandReply, Payload};
use prism_api::agent::{AgentApplied, Json};
use prism_spec::{AgentSpec, ImageRef, IsolationSpec, WorkloadSpec, parse_agent_request};
use prism_state::{AccessNeeds, AgentStateCommand, Command, Proposal, State};
use prism_types::{AgentId, Name, Reason};

use super::{agent_reply, check_owner, find, path_text, read, stored_reply, unexpected};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::routes::admission::{AdmissionMode, AdmissionRequest};
use crate::routes::jobs::submit;
use crate::routes::sandboxes::sandbox_start;
use crate::routes::{contents, secrets, workloads};

/// Creates an agent, or *attaches* to it: returns the agent that an identical spec created earlier.
pub(crate) async fn put(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let reply = match stored_reply(app, request).await? {
        Some(reply) => reply,
        None => create(app, request).await?,
    };
    let (id, created) = match reply {
        CommandReply::Created(id) => (id, true),
        CommandReply::Attached(id) => (id, false),
        other => return Err(unexpected(other)),
    };
    response::json(&AgentApplied {
        created,
        agent: read::view(app, id).await?,
    })
}

async fn create(app: &App, request: &ApiRequest) -> ApiResult<CommandReply> {
    let spec = parse(app, request, path_text(request, "name"), None).await?;
    let (ms, entropy) = app.control.new_id_parts();
    let (id, digest) = (AgentId::new(ms, entropy), spec.request_digest());
    let mut new = Box::new(prism_state::new_agent(&spec, id, digest));
    // Look for an agent created from the same spec before pinning. Returning that agent must succeed
    // even if the image registry is down or the uploaded files are gone.
    let preview = |s: &State| {
        prism_agents::decide(
            s.agents(),
            &AgentCommand::Create(new.clone()),
            app.control.now(),
        )
    };
    if let attached @ CommandReply::Attached(_) = app.control.read(preview).await?.reply {
        return Ok(attached);
    }
    let spec = pin(app, request, spec).await?;
    new.input = app
        .agents()
        .payloads(&new.namespace)
        .store_optional(input(&spec)?.as_ref())
        .await?;
    new.methods = store_methods(app, &spec).await?;
    let command = |spec: &AgentSpec| {
        let mut new = new.clone();
        new.program = spec.program.digest();
        Command::Agent(AgentStateCommand::Create(
            new,
            Arc::new(spec.program.clone()),
        ))
    };
    admit_and_propose(app, request, id, spec, command).await
}

/// Replaces an agent's program. The budget stays as it is, because `resume` may have raised it.
pub(crate) async fn upgrade(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let agent = find(app, request).await?;
    if stored_reply(app, request).await?.is_none() {
        let spec = parse(app, request, agent.name.as_str(), Some(&agent.namespace)).await?;
        check_owner(app, request, &agent, true).await?;
        check_same_input(app, &agent, &spec, "an upgrade").await?;
        let digest = spec.request_digest();
        let spec = pin(app, request, spec).await?;
        let methods = store_methods(app, &spec).await?;
        let command = |spec: &AgentSpec| {
            let mut upgrade = Box::new(prism_state::agent_upgrade(spec, digest));
            upgrade.methods.clone_from(&methods);
            Command::Agent(AgentStateCommand::Upgrade(
                agent.id,
                upgrade,
                Arc::new(spec.program.clone()),
            ))
        };
        admit_and_propose(app, request, agent.id, spec, command).await?;
    }
    response::json(&read::view(app, agent.id).await?)
}

/// Refuses a spec with another input than the agent's, on which its journal depends.
pub(super) async fn check_same_input(
    app: &App,
    agent: &AgentRecord,
    spec: &AgentSpec,
    action: &str,
) -> ApiResult<()> {
    let Some(new) = input(spec)? else {
        return Ok(());
    };
    let store = app.agents().payloads(&agent.namespace);
    let old = store.load_optional(agent.input.as_deref()).await?;
    if new.canonical() == old.unwrap_or_default().canonical() {
        return Ok(());
    }
    let message =
        format!("{action} cannot change `input`; remove the field, or create a new agent");
    Err(ApiError::invalid(message).detail("field", "input"))
}

/// Parses the spec and resolves its namespace. `existing` is the namespace of the agent being upgraded.
pub(super) async fn parse(
    app: &App,
    request: &ApiRequest,
    name: &str,
    existing: Option<&Name>,
) -> ApiResult<AgentSpec> {
    parse_spec(app, request, request.body.clone(), name, existing).await
}

/// Like [`parse`], for a spec that is only a part of the request.
pub(super) async fn parse_spec(
    app: &App,
    request: &ApiRequest,
    body: bytes::Bytes,
    name: &str,
    existing: Option<&Name>,
) -> ApiResult<AgentSpec> {
    let mut spec = if body.len() <= submit::INLINE_PARSE_BYTES_MAX {
        parse_agent_request(&body)?
    } else {
        let _turn = app.lock_submissions().await;
        let parsed = prism_spawn::blocking(move || parse_agent_request(&body)).await;
        parsed.map_err(|e| {
            ApiError::new(Reason::Internal, format!("the spec could not be read: {e}"))
        })??
    };
    if spec.as_type.is_some() && request.route.op != prism_api::Op::AgentTypePut {
        let message = "this spec defines an agent type; use `prismctl agent deploy`";
        return Err(ApiError::invalid(message).detail("field", "type"));
    }
    if spec.name.as_str() != name {
        let message = format!(
            "the spec is for agent {}, but the request names another; use the same name in both",
            spec.name
        );
        return Err(ApiError::invalid(message).detail("field", "agent"));
    }
    let (namespace, visibility) = (
        &mut Arc::make_mut(&mut spec.program.instance).namespace,
        request.visibility(),
    );
    if let Some(existing) = existing.filter(|_| namespace.as_str() == "default") {
        namespace.clone_from(existing);
    }
    submit::apply_query_namespace(&visibility, namespace)?;
    app.control
        .read(|s| s.find_namespace(namespace.as_str(), &visibility).map(drop))
        .await?;
    Ok(spec)
}

pub(super) fn input(spec: &AgentSpec) -> ApiResult<Option<Json>> {
    let input = spec.input.clone().map(Json::new).transpose();
    input.map_err(|why| ApiError::invalid(format!("input: {why}")).detail("field", "input"))
}

pub(super) async fn store_methods(app: &App, spec: &AgentSpec) -> ApiResult<Option<Payload>> {
    let methods = spec
        .methods
        .as_deref()
        .map(serde_json::from_str)
        .transpose();
    let methods = methods.map_err(|why| ApiError::invalid(format!("methods: {why}")))?;
    let stored = app
        .agents()
        .payloads(&spec.program.instance.namespace)
        .store_methods(methods.as_ref())
        .await;
    stored.map_err(|why| ApiError::from(why).detail("field", "methods"))
}

/// Resolves the secrets, disk size and image, and copies the files to every server.
pub(super) async fn pin(
    app: &App,
    request: &ApiRequest,
    mut spec: AgentSpec,
) -> ApiResult<AgentSpec> {
    if spec.program.external {
        return Ok(spec);
    }
    let submitted = spec.program.instance.clone();
    let (namespace, trees) = (&submitted.namespace, submitted.tree_digests());
    app.control
        .read(|s| AccessNeeds::of_instance(&submitted).check(s, request.rights(s)))
        .await?;
    let instance = Arc::make_mut(&mut spec.program.instance);
    instance.resolved.secret_versions = app
        .control
        .read(|s| secrets::versions(s, namespace, &submitted.attached))
        .await?;
    let quota = app
        .control
        .read(|s| s.namespace(namespace)?.quota.disk)
        .await;
    if let Some(quota) = quota.filter(|_| instance.resources.disk.0 == 0) {
        instance.resources.disk = sandbox_start::default_disk(quota, None, 0);
        instance.requests.disk = instance.resources.disk;
    }
    contents::check(app, namespace, &trees).await?;
    if let Some(image) = submitted.written_image() {
        let mut replica =
            WorkloadSpec::new(super::jobs::last_segment(&spec.name), 1, submitted.clone());
        let caller = request.caller.as_ref().map(|it| it.token);
        instance.set_resolved_image(workloads::image::resolve(app, &replica, image, caller).await?);
        replica.instance = Arc::new(instance.clone());
        replica
            .check_resolved()
            .map_err(|why| ApiError::invalid(why).detail("field", "image"))?;
    }
    contents::replicate(app, &request.effect, namespace, &trees, contents::COPY_WAIT).await?;
    let is_on_etcd = app.config.store.is_some();
    if is_on_etcd && app.control.read(|s| s.servers().count() <= 1).await {
        request.effect.warn("agents' directories and programs are not in etcd, so this server's disk has the only copy; join a second server before you replace it");
    }
    Ok(spec)
}

pub(super) async fn admit_and_propose(
    app: &App,
    request: &ApiRequest,
    id: AgentId,
    mut spec: AgentSpec,
    command: impl Fn(&AgentSpec) -> Command,
) -> ApiResult<CommandReply> {
    if !spec.program.external && admit(app, request, id, &mut spec, AdmissionMode::DryRun).await? {
        // Admission will create or grow persistent volumes, which a rejection would leave behind. Check
        // first, without committing, that the command would be accepted.
        let proposal = Proposal {
            command: command(&spec),
            key: None,
            origin: request.origin(),
        };
        app.control
            .read(|s| prism_state::propose(s, &proposal, app.control.now()))
            .await?;
        admit(app, request, id, &mut spec, AdmissionMode::Apply).await?;
    }
    let reply = agent_reply(app.propose(request, command(&spec)).await?)?;
    let inherits_host_access = |s: &State| {
        s.data_format() >= prism_state::DataFormat::Volumes
            && !request.rights(s).is_empty()
            && match s.agents().type_by_id(id) {
                Some(of) => s
                    .version_program(of, of.current)
                    .is_some_and(|it| it.rights.is_none()),
                None => s
                    .agents()
                    .agent(id)
                    .is_some_and(|it| s.agent_rights(it).next().is_none()),
            }
    };
    if app.control.read(inherits_host_access).await {
        request.effect.warn("the agent's jobs inherit your token's host access; limit the agent with `rights` in its spec, such as `rights: {}`");
    }
    Ok(reply)
}

/// Runs the admission checks. Returns whether the spec creates or grows a volume.
pub(super) async fn admit(
    app: &App,
    request: &ApiRequest,
    id: AgentId,
    spec: &mut AgentSpec,
    mode: AdmissionMode,
) -> ApiResult<bool> {
    let instance = spec.program.instance.clone();
    let work = AdmissionRequest {
        kind_name: "agent",
        id: id.0,
        namespace: &instance.namespace,
        image: &mut ImageRef::Host,
        attached: &mut Arc::make_mut(&mut spec.program.instance).attached,
        paths: &[],
        isolation: IsolationSpec::Sandbox,
        instance: Some(&instance),
        volume_node: None,
        resources: instance.charged(),
        rights: app.control.read(|s| request.rights(s)).await,
        caller: None,
    };
    Ok(!work
        .run(app, request.query.optional_flag("fit"), mode)
        .await?
        .is_empty())
}
