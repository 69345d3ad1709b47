//! Lists, shows and removes agent types.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agents::{AgentCommand, AgentType, AgentTypeCommand};
use prism_api::agent::{AgentTypeSchedule, AgentTypeState, AgentTypeVersion, AgentTypeView};
use prism_api::{Page, Role};
use prism_state::{DataAction, State};
use prism_types::Reason;

use super::tasks::{access, card};
use super::{missing, path_text, propose, stored_reply};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};
use crate::routes::workloads::impact;

/// The type in the path.
pub(crate) async fn find(app: &App, request: &ApiRequest) -> ApiResult<Arc<AgentType>> {
    let (namespace, text) = (app.namespace(request).await?, path_text(request, "name"));
    let named = |s: &State| {
        s.agents()
            .type_named(&namespace, &text.parse().ok()?)
            .filter(|of| access::shows(request, of))
            .cloned()
    };
    app.control.read(named).await.ok_or_else(|| {
        let mut error = missing("agent type", text);
        error.rejection.message += &format!(" in namespace {namespace}");
        error
    })
}

/// Requires the owner's token or an operator's. Any token passes once the owner's is invalid.
pub(super) async fn check_owner(app: &App, request: &ApiRequest, of: &AgentType) -> ApiResult<()> {
    let other_owner = |s: &State| {
        let caller = request
            .caller
            .as_ref()
            .filter(|it| it.role < Role::Operator)?;
        let key = of.owner_key(of.current);
        let token = s.valid_owner_token(key, &of.namespace, app.control.now())?;
        s.owner(key)
            .filter(|_| token != s.principal(caller.token))
            .map(|owner| owner.name.clone())
    };
    match app.control.read(other_owner).await {
        None => Ok(()),
        Some(name) => Err(ApiError::new(
            Reason::Forbidden,
            format!(
                "agent type {} belongs to another token ({name:?}); use that token or an operator's",
                of.name
            ),
        )),
    }
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let filter = list::Filter::from_request(request)?;
    let select = |s: &State| {
        let listed = s.agents().types().filter(|of| {
            let program = s.version_program(of, of.current);
            access::shows(request, of)
                && filter.search.matches(of.name.as_str(), of.id.0)
                && program.is_some_and(|it| filter.matches(&it.instance.labels, &of.namespace))
        });
        Vec::from_iter(listed.map(|of| (Arc::clone(of), view(s, of))))
    };
    let key = |of: &AgentTypeView| format!("{} {}", of.namespace, of.name);
    let items = app.control.read(select).await;
    let page = list::paginate_by_digest(request, items, "at", |(_, of)| key(of))?;
    let mut items = Vec::new();
    for (of, view) in page.items {
        let view = for_caller(app, request, &of, view).await;
        items.push(AgentTypeView {
            schemas: None,
            ..view
        });
    }
    let next = page.next;
    response::json(&Page { items, next })
}

/// Adds the methods, and whether the caller may call them.
async fn for_caller(
    app: &App,
    request: &ApiRequest,
    of: &AgentType,
    view: AgentTypeView,
) -> AgentTypeView {
    let may_call = |s: &State| access::may_call(s, request, of);
    let may_call = app.control.read(may_call).await;
    // A type whose schemas are lost must stay visible, so that its owner can repair it.
    let schemas = app.agents().type_methods(of).await.ok();
    let schemas = schemas.filter(|all| !all.is_empty());
    AgentTypeView {
        may_call: Some(may_call && !of.deleting),
        methods: schemas.as_ref().map(|all| all.keys().cloned().collect()),
        schemas,
        ..access::redact(request, card::with_public_url(app, view))
    }
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let of = find(app, request).await?;
    let view = app.control.read(|s| view(s, &of)).await;
    response::json(&for_caller(app, request, &of, view).await)
}

pub(crate) async fn delete(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    if stored_reply(app, request).await?.is_none() {
        let of = find(app, request).await?;
        check_owner(app, request, &of).await?;
        let losses = |s: &State| impact::of(s, &DataAction::RemoveAgentType(of.id));
        impact::require_consent(request, &app.control.read(losses).await)?;
        let with_agents = request.query.flag("accept_data_loss");
        let command = AgentTypeCommand::Remove(of.namespace.clone(), of.name.clone(), with_agents);
        propose(app, request, AgentCommand::Type(command)).await?;
    }
    Ok(response::no_content())
}

pub(super) fn view(state: &State, of: &AgentType) -> AgentTypeView {
    let mut counts = state.agents().version_counts(of.id);
    for version in &of.versions {
        counts.entry(version.number).or_default();
    }
    let versions = Vec::from_iter(counts.into_iter().map(|(number, count)| AgentTypeVersion {
        number,
        agents: count.agents as u64,
        broken: count.broken as u64,
        rejected: of.version(number).is_some_and(|it| it.rejected),
        created: of.version(number).map(|it| it.created),
    }));
    let (halt, program) = (
        of.rollout.halt.as_ref(),
        state.version_program(of, of.current),
    );
    let agents = versions.iter().map(|it| it.agents).sum();
    AgentTypeView {
        name: of.name.to_string(),
        namespace: of.namespace.to_string(),
        owner: state
            .agent_type_owner(of)
            .map(|owner| owner.name.to_string()),
        state: match halt {
            _ if of.deleting => AgentTypeState::Removing,
            _ if of.paused => AgentTypeState::Paused,
            Some(_) => AgentTypeState::Halted,
            None if of.sweep.is_some() && agents > 0 => AgentTypeState::Updating,
            None => AgentTypeState::Active,
        },
        message: halt.map(|halt| halt.message.to_string()),
        version: of.current,
        serving: of.serving().number,
        rollback_version: of.rollback_target().map(|it| it.number),
        upgrade: of.upgrade.to_string(),
        max_failure_percent: of.max_failure_percent.into(),
        agents,
        versions,
        schedule: of.schedule.as_ref().map(|it| AgentTypeSchedule {
            cron: it.cron.to_string(),
            time_zone: it.time_zone.to_string(),
            key: it.key.as_deref().map(str::to_owned),
            next: of.next_due(),
            last: it.last_due,
            error: it.error.as_deref().map(str::to_owned),
        }),
        labels: program
            .map(|it| it.instance.labels.clone())
            .unwrap_or_default(),
        created: of.created,
        description: of.listing.description.clone(),
        a2a: card::settings(of),
        may_call: None,
        methods: None,
        schemas: None,
    }
}
