//! Lists and pauses the webhooks, schedules and agents of tokens that are no longer valid.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::http::Response;
use prism_agents::{AgentCommand, AgentRecord};
use prism_api::{OrphanOwner, OrphanView};
use prism_state::{AgentStateCommand, OwnedAgents, OwnedAutomation, ScanOrder, State};
use prism_types::{AgentId, Id, Noun, Reason, TimeMs, TokenId, Verb};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};
use crate::routes::agents::scan::{self, AgentCandidates, AgentSelection};

/// The agents that are read before they are paused.
const PAUSE_BATCH: usize = 1_000;

fn can_see(request: &ApiRequest, item: &OwnedAutomation) -> bool {
    match &item.namespace {
        Some(namespace) => request.can_see(namespace),
        None => request.visibility().allowed.is_none(),
    }
}

fn permits(request: &ApiRequest, item: &OwnedAutomation, verb: Verb) -> bool {
    let caller = request.caller.as_ref();
    can_see(request, item) && caller.is_none_or(|it| it.scope.allows(item.resource, verb))
}

/// Selects the automation of some owners.
#[derive(Clone, Copy)]
enum OwnerSelection<'a> {
    /// The owners that are no longer valid. With a text, only those with this name or token ID.
    Orphaned(TimeMs, Option<&'a str>),
    Tokens(&'a BTreeSet<TokenId>),
}

/// The automation of the selected owners that the caller can see.
struct AutomationQuery<'a> {
    request: &'a ApiRequest,
    owners: OwnerSelection<'a>,
}

impl AutomationQuery<'_> {
    fn matches(&self, state: &State, item: &OwnedAutomation) -> bool {
        match self.owners {
            OwnerSelection::Orphaned(now, owner) => {
                let is_meant = |text: &str| {
                    item.owner == text || text.parse().is_ok_and(|id| item.tokens.contains(&id))
                };
                owner.is_none_or(is_meant)
                    && item.is_orphaned(state, now)
                    && permits(self.request, item, Verb::Read)
            }
            OwnerSelection::Tokens(tokens) => {
                can_see(self.request, item) && item.tokens.iter().any(|id| tokens.contains(id))
            }
        }
    }

    /// Whether a group of agents matches. An agent's ID, name and command do not affect that.
    fn matches_group(&self, state: &State, group: &OwnedAgents) -> bool {
        let typical = OwnedAutomation {
            resource: Noun::Agents,
            id: String::new(),
            pause: AgentStateCommand::Table(AgentCommand::Pause(AgentId::default())).into(),
            namespace: Some(group.namespace.clone()),
            name: String::new(),
            owner: group.owner.name.to_string(),
            tokens: vec![group.owner.token],
            paused: false,
            lacks_right: false,
        };
        !group.state.is_finished() && self.matches(state, &typical)
    }

    /// Everything except agents, which can be too many to read at once.
    async fn others(&self, app: &App) -> Vec<OwnedAutomation> {
        let select =
            |s: &State| Vec::from_iter(s.automation_of_others().filter(|it| self.matches(s, it)));
        app.control.read(select).await
    }
}

impl AgentSelection for AutomationQuery<'_> {
    type Item = OwnedAutomation;

    fn candidates<'s>(&'s self, state: &'s State, after: Option<AgentId>) -> AgentCandidates<'s> {
        let wanted = |group: &OwnedAgents| self.matches_group(state, group);
        scan::with_names(state.agents_by_owner(after, ScanOrder::Ascending, &wanted))
    }

    fn item(&self, state: &State, agent: &AgentRecord) -> Option<OwnedAutomation> {
        let item = state.agent_automation(agent)?;
        self.matches(state, &item).then_some(item)
    }
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let view = |item: OwnedAutomation| OrphanView {
        id: item.id,
        resource: item.resource,
        namespace: item.namespace,
        name: item.name,
        owner: item.owner,
        owner_token: item.tokens.first().copied(),
        paused: item.paused,
    };
    let owners = OwnerSelection::Orphaned(app.control.now(), None);
    let query = AutomationQuery { request, owners };
    let after = list::cursor::<String>(request, "o")?.and_then(|text| agent_up_to(&text));
    let agents = scan::collect(app, &query, after, list::limit(request)? + 1).await;
    let all = query.others(app).await.into_iter().chain(agents);
    let mut items = Vec::from_iter(all.map(view));
    items.sort_by(|a, b| a.id.cmp(&b.id));
    response::json(&list::paginate(request, items, "o", |it| it.id.clone())?)
}

/// The last agent ID that does not sort after `cursor`. A backup hook's cursor is not an ID.
pub fn agent_up_to(cursor: &str) -> Option<AgentId> {
    let is_covered = |id: u128| Id(id).to_string().as_str() <= cursor;
    let bits = (0..u128::BITS).rev().map(|bit| 1 << bit);
    let last = bits.fold(
        0,
        |id, bit| if is_covered(id | bit) { id | bit } else { id },
    );
    is_covered(last).then_some(AgentId(Id(last)))
}

pub(crate) async fn pause(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let body: OrphanOwner = request.json()?;
    let owner = prism_api::without_secret(&body.owner);
    let owners = OwnerSelection::Orphaned(app.control.now(), Some(&body.owner));
    let query = AutomationQuery { request, owners };
    let mut items = query.others(app).await;
    // The caller may change either all of the agents that it can see, or none.
    items.extend(scan::collect(app, &query, None, 1).await);
    if items.is_empty() {
        return Err(ApiError::not_found(format!(
            "no revoked or expired token {owner:?} has webhooks, schedules or agents; see prismctl token orphans"
        )));
    }
    if let Some(item) = items.iter().find(|it| !permits(request, it, Verb::Change)) {
        let message = format!("this token may not change {}", item.resource);
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    pause_all(app, &query).await?;
    Ok(response::no_content())
}

/// Pauses the automation of tokens that the caller may revoke.
pub(crate) async fn pause_owned(
    app: &App,
    request: &ApiRequest,
    tokens: &BTreeSet<TokenId>,
) -> ApiResult<()> {
    if tokens.is_empty() {
        return Ok(());
    }
    let owners = OwnerSelection::Tokens(tokens);
    pause_all(app, &AutomationQuery { request, owners }).await
}

async fn pause_all(app: &App, query: &AutomationQuery<'_>) -> ApiResult<()> {
    pause_each(app, query.request, query.others(app).await).await?;
    let mut after = None;
    loop {
        let agents = scan::collect(app, query, after, PAUSE_BATCH).await;
        let Some(last) = agents.last().and_then(|it| it.id.parse().ok()) else {
            return Ok(());
        };
        after = Some(last);
        pause_each(app, query.request, agents).await?;
    }
}

async fn pause_each(app: &App, request: &ApiRequest, items: Vec<OwnedAutomation>) -> ApiResult<()> {
    for item in items {
        if !item.paused
            && let Err(error) = app.propose_step(request, item.pause).await
        {
            // It may have finished or been removed in the meantime.
            let remains = |s: &State| {
                let agent = item.id.parse().ok().and_then(|id| s.agents().agent(id));
                agent.is_some_and(|agent| s.agent_automation(agent).is_some())
                    || s.automation_of_others().any(|it| it.id == item.id)
            };
            if app.control.read(remains).await {
                return Err(error.into());
            }
        }
    }
    Ok(())
}
