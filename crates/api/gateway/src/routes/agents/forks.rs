//! Forks an agent after a past turn, and lists what the fork could repeat.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agent_service::ResentMessages;
use prism_agents::{
    AgentName, AgentRecord, CommandReply, Digest, ForkMessage, ForkPoint, NewFork, PendingUpgrade,
    Text,
};
use prism_api::agent::{AgentForked, ForkBody, ForkPlan, Json, parse_body};
use prism_api::{Op, Role};
use prism_spec::AgentSpec;
use prism_state::{AgentStateCommand, Command, State};
use prism_types::{AgentId, Reason};

use super::{agent_reply, apply, check_owner, find, read, stored_reply, unexpected};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::response;

pub(crate) async fn plan(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let original = find(app, request).await?;
    let point = usable_point(app, &original, request.query.number("at")).await?;
    response::json(&app.agents().fork_plan(&original, point.turn).await?)
}

pub(crate) async fn create(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let body: ForkBody = parse_body(&request.body)?;
    if body.consent.is_some() && body.resend != Some(true) {
        let message = "`consent` applies only to `resend`; add `resend: true`, or remove it";
        return Err(ApiError::invalid(message).detail("field", "consent"));
    }
    let reply = match stored_reply(app, request).await? {
        Some(reply) => reply,
        None => fork(app, request, &body).await?,
    };
    let (id, created) = match reply {
        CommandReply::Created(id) => (id, true),
        CommandReply::Attached(id) => (id, false),
        other => return Err(unexpected(other)),
    };
    let record = app.agents().agent(id).await?;
    let origin = record.fork.as_ref().filter(|_| body.message.is_some());
    response::json(&AgentForked {
        created,
        agent: read::view(app, id).await?,
        resent: body.consent.as_deref().map_or(0, ResentMessages::count_in),
        message: origin.map(|origin| origin.last_message.to_string()),
    })
}

/// The commit checks that the original still has the point, so collection cannot have removed its blobs.
async fn fork(app: &App, request: &ApiRequest, body: &ForkBody) -> ApiResult<CommandReply> {
    let original = find(app, request).await?;
    check_rights(app, request, &original).await?;
    let name = body.name.parse::<AgentName>();
    let name = name.map_err(|why| ApiError::from(why).detail("field", "name"))?;
    let point = usable_point(app, &original, body.at).await?;
    let spec = match &body.program {
        Some(program) => Some(parse_program(app, request, &original, &name, program).await?),
        None => None,
    };
    let program = spec.as_ref().map(AgentSpec::request_digest);
    let identity = (
        (original.id, point.turn, program),
        (
            &body.message,
            &body.consent,
            body.keep_triggers == Some(true),
        ),
    );
    let request_digest = Digest::of(Json::of(&identity).canonical().as_bytes());
    // Pinning can take minutes, and stored messages must be proposed promptly.
    let spec = match spec {
        Some(spec) => Some(apply::pin(app, request, spec).await?),
        None => None,
    };
    let (ms, entropy) = app.control.new_id_parts();
    let new = Box::new(NewFork {
        id: AgentId::new(ms, entropy),
        name,
        request: request_digest,
        original: original.id,
        messages: messages(app, &original, point.turn, body).await?,
        point,
        program: None,
        keeps_triggers: body.keep_triggers == Some(true),
    });
    let Some(spec) = spec else {
        let command = Command::Agent(AgentStateCommand::Fork(new, None));
        return agent_reply(app.propose(request, command).await?);
    };
    let methods = apply::store_methods(app, &spec).await?;
    let command = |spec: &AgentSpec| {
        let mut new = new.clone();
        new.program = Some(PendingUpgrade {
            program: spec.program.digest(),
            grace: spec.program.grace(),
            methods: methods.clone(),
        });
        let program = Some(Arc::new(spec.program.clone()));
        Command::Agent(AgentStateCommand::Fork(new, program))
    };
    apply::admit_and_propose(app, request, new.id, spec, command).await
}

/// Fails early, before a person reviews a plan or a program is pinned. The commit checks again.
async fn usable_point(
    app: &App,
    original: &AgentRecord,
    at: Option<u64>,
) -> ApiResult<Arc<ForkPoint>> {
    let refusal = |problem: String| {
        let message = format!("agent {} cannot be forked {problem}", original.name);
        ApiError::new(Reason::WrongState, message)
    };
    if original.parent.is_some() {
        let problem = "because it is a sub-agent; fork its top-level agent";
        return Err(refusal(problem.to_owned()));
    }
    let point = app.agents().fork_point(original.id, at).await?;
    match &point.obstacle {
        Some(obstacle) => Err(refusal(format!(
            "after turn {}, because {obstacle}; choose another turn",
            point.turn
        ))),
        None => Ok(point),
    }
}

/// A fork can read the original's files and masked values, so it needs the rights of an upgrade.
async fn check_rights(app: &App, request: &ApiRequest, original: &AgentRecord) -> ApiResult<()> {
    if request.caller.is_some() && !request.may_call(Op::AgentUpgrade) {
        let message = "a fork requires a token with the verbs create and change";
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    // A fork leaves the original as it is, so nobody would notice a submitter copying an orphan.
    let is_operator = (request.caller.as_ref()).is_some_and(|it| it.role >= Role::Operator);
    check_owner(app, request, original, is_operator).await
}

async fn parse_program(
    app: &App,
    request: &ApiRequest,
    original: &AgentRecord,
    name: &AgentName,
    program: &Json,
) -> ApiResult<AgentSpec> {
    let text = program.as_str().to_owned().into();
    let spec = apply::parse_spec(app, request, text, name.as_str(), Some(&original.namespace));
    let spec = spec.await?;
    apply::check_same_input(app, original, &spec, "a fork").await?;
    let shared = |s: &State| {
        let holder = s.agents().budget_holder(original);
        holder.map_or(original, |it| &**it).budget.clone()
    };
    let budget = spec.budget.boxed();
    if budget.is_some() && budget != app.control.read(shared).await {
        request.effect.warn("a fork shares the original's budget, so the spec's `budget` was ignored; change the shared one with `prismctl agent resume`");
    }
    Ok(spec)
}

/// The fork's first messages: those that it is given again, and then the request's own.
async fn messages(
    app: &App,
    original: &AgentRecord,
    at: u64,
    body: &ForkBody,
) -> ApiResult<Vec<ForkMessage>> {
    let mut messages = Vec::new();
    if body.resend == Some(true) {
        let consent = body.consent.as_deref();
        messages = match app.agents().resent_messages(original, at, consent).await? {
            ResentMessages::Stored(messages) => messages,
            ResentMessages::NeedConsent(plan) => {
                return Err(needs_consent(original, &plan, consent.is_some()));
            }
        };
    }
    if let Some(message) = &body.message {
        let store = app.agents().payloads(&original.namespace);
        messages.push(ForkMessage {
            subject: message.subject.as_deref().map(Text::from),
            body: store.store_field(&message.body).await?,
        });
    }
    Ok(messages)
}

fn needs_consent(original: &AgentRecord, plan: &ForkPlan, is_stale: bool) -> ApiError {
    let effects: usize = plan.turns.iter().map(|turn| turn.effects.len()).sum();
    let problem = match is_stale {
        true => "`consent` does not match the current plan",
        false => "resending needs `consent`",
    };
    let bound = if plan.complete { "" } else { "at least " };
    let message = format!(
        "{problem}: the fork would repeat {bound}{effects} of the steps that agent {} ran after turn {}; review them in the fork's plan, and pass its `consent`",
        original.name, plan.at
    );
    ApiError::new(Reason::Conflict, message).detail("field", "consent")
}

/// Counts the top-level forks of an agent. That reads its family, whose size is bounded.
pub(super) fn count_direct(state: &State, original: &AgentRecord) -> u64 {
    let first = original.fork.as_ref().map_or(0, |origin| origin.turn);
    // Only an agent with a turn of its own can have been forked.
    if original.turns.as_ref().is_none_or(|it| it.last <= first) {
        return 0;
    }
    let family = state.agents().family_forks(original.family());
    let forks = family.filter_map(|id| state.agents().agent(id));
    forks.filter(|fork| is_fork_of(fork, original.id)).count() as u64
}

pub(super) fn is_fork_of(agent: &AgentRecord, original: AgentId) -> bool {
    agent.fork.as_ref().is_some_and(|it| it.agent == original)
}
