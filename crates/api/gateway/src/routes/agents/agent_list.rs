//! Filters and pages the list of agents, starting from the narrowest index.

use std::ops::Bound;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agents::{AgentClass, AgentName, AgentRecord};
use prism_api::agent::AgentView;
use prism_state::{OwnedAgents, ScanOrder, State};
use prism_types::AgentId;

use super::scan::{self, AgentCandidates, AgentSelection};
use super::{attention, forks, resolve};
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

/// The parameters of a list request.
struct AgentQuery<'a> {
    app: &'a App,
    request: &'a ApiRequest,
    filter: list::Filter,
    order: ScanOrder,
    parent: Option<AgentId>,
    /// The agent whose forks are listed.
    original: Option<Arc<AgentRecord>>,
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (filter, limit) = (list::Filter::from_request(request)?, list::limit(request)?);
    let tag = list::tag(request, "agent", "asc");
    let after: Option<AgentId> = list::cursor(request, &tag)?;
    let parent = match request.query.text("parent") {
        Some(text) => Some(resolve(app, request, text).await?.id),
        None => None,
    };
    let original = match request.query.text("forked_from") {
        Some(text) => Some(resolve(app, request, text).await?),
        None => None,
    };
    let query = AgentQuery {
        app,
        request,
        filter,
        order: list::order(request),
        parent,
        original,
    };
    let scan_limit = list::scan_limit(request);
    let (items, stopped_at) = scan::collect_within(app, &query, after, limit + 1, scan_limit).await;
    let mut page = list::page(items, limit, &tag, |agent| agent.id.to_string());
    if let Some(id) = stopped_at {
        page.next = Some(list::cursor_after(&tag, id));
    }
    response::json(&page)
}

impl AgentQuery<'_> {
    /// Applies the filters `state`, `type`, `version`, `reason`, `label` and `namespace`.
    fn matches_class(&self, state: &State, class: &AgentClass) -> bool {
        let query = &self.request.query;
        let (of, version) = class.version.unzip();
        let has_type = |name: &str| {
            of.and_then(|id| state.agents().type_by_id(id))
                .is_some_and(|of| of.name.as_str() == name)
        };
        let has_reason = |name: &str| class.reason.is_some_and(|it| it.as_str() == name);
        query.matches_state(class.state.as_str())
            && query.text("type").is_none_or(has_type)
            && query
                .number("version")
                .is_none_or(|number| version.map(u64::from) == Some(number))
            && query.text("reason").is_none_or(has_reason)
            && state.program_with(&class.program).is_some_and(|program| {
                self.filter
                    .matches(&program.instance.labels, &class.namespace)
            })
    }

    fn matches_group(&self, state: &State, group: &OwnedAgents) -> bool {
        self.request.query.matches_state(group.state.as_str())
            && self.filter.matches_namespace(&group.namespace)
            && self.filter.accepts_owner(state, Some(&group.owner))
    }

    /// Whether the owner filter leaves fewer cold agents than the filters on classes.
    fn is_owner_narrower(&self, state: &State) -> bool {
        if self.request.query.text("owner").is_none() {
            return false;
        }
        let groups = state.cold_owned_agents();
        let groups = groups.filter(|(group, _)| self.matches_group(state, group));
        let classes = state.agents().cold_classes();
        let classes = classes.filter(|(class, _)| self.matches_class(state, class));
        groups.map(|it| it.1).sum::<u64>() <= classes.map(|it| it.1 as u64).sum::<u64>()
    }

    fn children<'s>(
        &self,
        state: &'s State,
        parent: AgentId,
        after: Option<AgentId>,
    ) -> AgentCandidates<'s> {
        let cursor = after.map_or(Bound::Unbounded, Bound::Excluded);
        let children = |range| state.agents().child_ids(parent, range).map(|id| (id, None));
        match self.order {
            ScanOrder::Ascending => Box::new(children((cursor, Bound::Unbounded))),
            ScanOrder::Descending => Box::new(children((Bound::Unbounded, cursor)).rev()),
        }
    }

    /// All forks of the original's family, whose size is bounded.
    fn family<'s>(
        &self,
        state: &'s State,
        original: &AgentRecord,
        after: Option<AgentId>,
    ) -> AgentCandidates<'s> {
        let mut ids = Vec::from_iter(state.agents().family_forks(original.family()));
        ids.sort_unstable();
        match self.order {
            ScanOrder::Ascending => ids.retain(|id| Some(*id) > after),
            ScanOrder::Descending => {
                ids.retain(|id| after.is_none_or(|after| *id < after));
                ids.reverse();
            }
        }
        Box::new(ids.into_iter().map(|id| (id, None)))
    }
}

impl AgentSelection for AgentQuery<'_> {
    type Item = AgentView;

    fn candidates<'s>(&'s self, state: &'s State, after: Option<AgentId>) -> AgentCandidates<'s> {
        if let Some(parent) = self.parent {
            self.children(state, parent, after)
        } else if let Some(original) = &self.original {
            self.family(state, original, after)
        } else if self.is_owner_narrower(state) {
            let wanted = |group: &OwnedAgents| self.matches_group(state, group);
            scan::with_names(state.agents_by_owner(after, self.order, &wanted))
        } else {
            let wanted = move |class: &AgentClass| self.matches_class(state, class);
            scan::with_names(state.agents().candidates(after, self.order, wanted))
        }
    }

    fn may_match(&self, id: AgentId, name: &AgentName) -> bool {
        self.filter.search.matches(name.as_str(), id.0)
    }

    fn item(&self, state: &State, agent: &AgentRecord) -> Option<AgentView> {
        let is_listed = self.may_match(agent.id, &agent.name)
            && (self.original.as_ref()).is_none_or(|it| forks::is_fork_of(agent, it.id))
            && self.matches_class(state, &agent.class())
            && self.filter.matches_owner(state, agent.id.0);
        is_listed.then(|| attention::view(self.app, state, agent))
    }
}
