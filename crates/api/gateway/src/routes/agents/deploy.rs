//! Deploys and rolls back agent types.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agents::{AgentChange, AgentCommand, AgentType, AgentTypeCommand, CommandReply, Record};
use prism_api::agent::{AgentTypeDeployed, AgentTypeRollbackBody, parse_body};
use prism_spec::AgentSpec;
use prism_state::{AgentStateChange, AgentStateCommand, Change, Command, Proposal, State};
use prism_types::{AgentId, Name, Reason};

use super::{agent_reply, apply, missing, path_text, stored_reply, types, unexpected};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::routes::admission::AdmissionMode;
use crate::routes::{contents, secrets};

pub(crate) async fn put(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let text = path_text(request, "name");
    let name = text.parse::<Name>();
    let name = name.map_err(|why| ApiError::invalid(why.to_string()).detail("field", "agent"))?;
    let spec = apply::parse(app, request, text, None).await?;
    let namespace = spec.program.instance.namespace.clone();
    let named = |s: &State| s.agents().type_named(&namespace, &name).cloned();
    if let Some(reply) = stored_reply(app, request).await? {
        let of = app.control.read(named).await;
        return report(app, &*of.ok_or_else(|| missing("agent type", text))?, reply).await;
    }
    let old = app.control.read(named).await;
    if let Some(old) = &old {
        types::check_owner(app, request, old).await?;
    }
    let (ms, entropy) = app.control.new_id_parts();
    let id = old.as_ref().map_or(AgentId::new(ms, entropy), |old| old.id);
    let mut spec = apply::pin(app, request, spec).await?;
    if let Some(old) = &old {
        keep_equal_files(app, old, &mut spec).await;
    }
    let input = apply::input(&spec)?;
    let input = app
        .agents()
        .payloads(&namespace)
        .store_optional(input.as_ref())
        .await?;
    let methods = apply::store_methods(app, &spec).await?;
    let command = |spec: &AgentSpec| {
        let mut new = Box::new(prism_state::new_version(spec, name.clone(), id));
        new.template.input.clone_from(&input);
        new.template.methods.clone_from(&methods);
        Command::Agent(AgentStateCommand::Deploy(
            new,
            Arc::new(spec.program.clone()),
        ))
    };
    let mut admitted = spec.clone();
    apply::admit(app, request, id, &mut admitted, AdmissionMode::DryRun).await?;
    let planned = preview(app, request, command(&admitted), old.as_deref()).await?;
    if request.query.flag("dry_run") {
        return response::json(&planned);
    }
    let reply = apply::admit_and_propose(app, request, id, spec, command).await?;
    let of = app.control.read(named).await;
    confirm(
        app,
        planned,
        &*of.ok_or_else(|| missing("agent type", text))?,
        reply,
    )
    .await
}

/// Uses the current version's upload if only file times differ, as after a fresh checkout.
async fn keep_equal_files(app: &App, of: &AgentType, spec: &mut AgentSpec) {
    let current = |s: &State| Some(s.version_program(of, of.current)?.instance.clone());
    if let Some(old) = app.control.read(current).await
        && old.same_meaning(&spec.program.instance)
        && contents::check(app, &of.namespace, &old.tree_digests())
            .await
            .is_ok()
    {
        let trees = &mut Arc::make_mut(&mut spec.program.instance).project.trees;
        trees.clone_from(&old.project.trees);
    }
}

pub(crate) async fn rollback(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let of = types::find(app, request).await?;
    if let Some(reply) = stored_reply(app, request).await? {
        return report(app, &of, reply).await;
    }
    types::check_owner(app, request, &of).await?;
    let body: AgentTypeRollbackBody = parse_body(&request.body)?;
    let to = body.version.or(of.rollback_target().map(|it| it.number)).ok_or_else(|| {
        let message = format!(
            "agent type {} has no version before {} that is safe to return to; name a version, or deploy a fix",
            of.name, of.current
        );
        ApiError::new(Reason::WrongState, message)
    })?;
    let has_secrets = |s: &State| {
        let program = s.version_program(&of, to);
        program.map(|it| secrets::versions(s, &of.namespace, &it.instance.attached))
    };
    app.control.read(has_secrets).await.transpose()?;
    let command = AgentTypeCommand::Rollback(of.namespace.clone(), of.name.clone(), to);
    let command = Command::Agent(AgentStateCommand::Table(AgentCommand::Type(command)));
    let planned = preview(app, request, command.clone(), Some(&of)).await?;
    if request.query.flag("dry_run") {
        return response::json(&planned);
    }
    let reply = agent_reply(app.propose(request, command).await?)?;
    let of = types::find(app, request).await?;
    confirm(app, planned, &of, reply).await
}

/// Evaluates a command without committing it. Agents move so soon after the commit that they can
/// be counted only before it.
async fn preview(
    app: &App,
    request: &ApiRequest,
    command: Command,
    old: Option<&AgentType>,
) -> ApiResult<AgentTypeDeployed> {
    let proposal = Proposal {
        command,
        key: None,
        origin: request.origin(),
    };
    let evaluate = |s: &State| -> ApiResult<AgentTypeDeployed> {
        let decided = prism_state::propose(s, &proposal, app.control.now())?;
        let new = decided.changes.iter().find_map(|change| match change {
            Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Type(new)))) => {
                Some(&**new)
            }
            _ => None,
        });
        let of = new.or(old).ok_or_else(|| {
            ApiError::new(
                Reason::Conflict,
                "another request has just created the type; try again",
            )
        })?;
        Ok(outcome(s, of, new.is_some()))
    };
    app.control.read(evaluate).await
}

fn outcome(state: &State, of: &AgentType, changed: bool) -> AgentTypeDeployed {
    let plan = state.agents().rollout_plan(of);
    AgentTypeDeployed {
        changed,
        upgraded: plan.now,
        resumed: plan.resumed,
        deferred: plan.later,
        replaying: plan.replaying,
        unchanged: plan.unchanged,
        agent_type: types::view(state, of),
    }
}

/// Answers a repeated request. The counts show what is left to do.
async fn report(app: &App, of: &AgentType, reply: CommandReply) -> ApiResult<Response<Body>> {
    let remaining = app.control.read(|s| outcome(s, of, false)).await;
    confirm(app, remaining, of, reply).await
}

async fn confirm(
    app: &App,
    planned: AgentTypeDeployed,
    of: &AgentType,
    reply: CommandReply,
) -> ApiResult<Response<Body>> {
    let CommandReply::Deployed(_, changed) = reply else {
        return Err(unexpected(reply));
    };
    let view = app.control.read(|s| types::view(s, of)).await;
    let agent_type = super::tasks::card::with_public_url(app, view);
    response::json(&AgentTypeDeployed {
        changed,
        agent_type,
        ..planned
    })
}
