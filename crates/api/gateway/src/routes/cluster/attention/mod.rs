//! Lists and counts everything that needs a person. Only the listed items are described, and cold
//! records are counted from their totals.

mod work;

use prism_api::{AttentionItem, AttentionTotal, Op, OverviewAgent, WorkType};
use prism_state::State;
use prism_types::{Name, NodeState, TimeMs};

use crate::app::App;
use crate::handler::api_request::ApiRequest;
use crate::routes::agents;

/// What needs attention, as far as the caller may read it.
#[derive(Default)]
pub(crate) struct Attention {
    pub items: Vec<AttentionItem>,
    pub totals: Vec<AttentionTotal>,
    pub agents: Vec<OverviewAgent>,
    /// The most items of one kind.
    limit: usize,
}

impl Attention {
    pub(crate) fn collect(app: &App, state: &State, request: &ApiRequest, now: TimeMs) -> Self {
        let limit = request.query.number("attention_limit");
        let mut found = Self {
            limit: limit.unwrap_or(prism_api::ATTENTION_LIMIT_DEFAULT.into()) as usize,
            ..Self::default()
        };
        found.add_nodes(state, request);
        found.add_conditions(state, request);
        let visibility = request.visibility();
        let is_visible = |namespace: &Name| visibility.searches(namespace);
        for &kind in WorkType::ALL {
            match kind {
                WorkType::Agent => found.add_agents(app, state, request),
                _ if !request.may_call(kind.list_op()) => {}
                WorkType::Pipeline => found.add_pipelines(state, &is_visible, now),
                WorkType::Schedule => found.add_schedules(state, &is_visible),
                WorkType::Workload => found.add_workloads(state, &is_visible),
                WorkType::Build => found.add_builds(state, &is_visible, now),
                WorkType::Sandbox => found.add_sandboxes(state, &is_visible),
                // The overview has a section for failed tasks. A stack's services are workloads.
                WorkType::Job | WorkType::Sweep | WorkType::Stack => {}
            }
        }
        if request.may_call(Op::AgentTypeList) && request.may_call(Op::AgentGet) {
            found.add_agent_types(state, &is_visible);
        }
        found
    }

    /// Counts the problems of one kind, and describes the first ones.
    fn add<T>(
        &mut self,
        kind: &str,
        mut problems: impl Iterator<Item = T>,
        describe: impl Fn(T) -> AttentionItem,
    ) {
        let listed = Vec::from_iter(problems.by_ref().take(self.limit).map(describe));
        let rest = match listed.len() == self.limit {
            true => problems.count(),
            false => 0,
        };
        self.add_total(kind, (listed.len() + rest) as u64);
        let named = listed.into_iter().map(|item| AttentionItem {
            kind: kind.to_owned(),
            ..item
        });
        self.items.extend(named);
    }

    fn add_total(&mut self, kind: &str, total: u64) {
        let kind = kind.to_owned();
        self.totals
            .extend((total > 0).then_some(AttentionTotal { kind, total }));
    }

    fn add_nodes(&mut self, state: &State, request: &ApiRequest) {
        if !request.may_call(Op::NodeList) {
            return;
        }
        let nodes = state.nodes().map(|node| node.record());
        let offline = nodes.filter(|node| node.state == NodeState::Offline);
        self.add(AttentionItem::NODE, offline, |node| {
            let message = format!("no heartbeat; offline since {}", node.since.utc());
            item(&node.name, None, node.state.as_str(), message)
        });
    }

    fn add_conditions(&mut self, state: &State, request: &ApiRequest) {
        let visibility = request.visibility();
        let all = super::conditions::views(state, request).unwrap_or_default();
        let selected = all
            .into_iter()
            .filter(|it| (it.namespace.as_ref()).is_none_or(|name| visibility.searches(name)));
        self.add(AttentionItem::CONDITION, selected, |it| {
            let node = it.node.map(|node| format!(" on {node}"));
            let subject = format!("{} {}", it.kind, it.subject);
            let name = subject.trim_end().to_owned() + node.as_deref().unwrap_or_default();
            let severity = it.severity.to_uppercase();
            item(name, it.namespace.as_ref(), &severity, it.message)
        });
    }

    fn add_agents(&mut self, app: &App, state: &State, request: &ApiRequest) {
        self.agents = agents::attention::list(app, state, request, self.limit);
        self.items
            .extend(self.agents.iter().map(AttentionItem::from));
        let total = agents::attention::total(app, state, request);
        self.add_total(WorkType::Agent.as_str(), total);
    }
}

/// An item without its kind, which [`Attention::add`] sets.
fn item(
    name: impl ToString,
    namespace: Option<&Name>,
    state: &str,
    message: String,
) -> AttentionItem {
    AttentionItem {
        kind: String::new(),
        name: name.to_string(),
        id: None,
        namespace: namespace.cloned(),
        state: state.to_owned(),
        message,
    }
}
