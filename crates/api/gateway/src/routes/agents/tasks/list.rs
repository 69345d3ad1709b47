//! Lists a caller's tasks. It reads that caller's agents and no others, and loads the values of one page.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::str::FromStr;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agent_service::{TaskDetail, TaskSnapshot};
use prism_agents::{AgentName, AgentRecord};
use prism_api::agent::AgentTaskPage;
use prism_state::State;
use prism_types::{AgentId, TimeMs};

use super::access::TaskCaller;
use super::address::{TaskAddress, parse_context};
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

const TAG: &str = "task";

/// A task's place in the list, which is in descending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TaskPosition(TimeMs, AgentId, u64);

impl FromStr for TaskPosition {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let parts = Vec::from_iter(text.split('.'));
        let [time, agent, key] = parts[..] else {
            return Err(());
        };
        Ok(Self(
            TimeMs(time.parse().map_err(drop)?),
            agent.parse().map_err(drop)?,
            key.parse().map_err(drop)?,
        ))
    }
}

/// Counts the matching tasks, and keeps the latest ones before the cursor.
struct TaskCollector<'a> {
    caller: &'a TaskCaller,
    request: &'a ApiRequest,
    before: Option<TaskPosition>,
    capacity: usize,
    total: u64,
    latest: BTreeMap<TaskPosition, (TaskAddress, TaskSnapshot)>,
}

impl TaskCollector<'_> {
    fn add(&mut self, state: &State, agent: &Arc<AgentRecord>) {
        let Some(context) = self.caller.prefix.context_of(agent) else {
            return;
        };
        let query = &self.request.query;
        let since = TimeMs(query.number("updated_after").unwrap_or(0));
        for task in state.agents().tasks(agent) {
            if task.updated < since || !query.matches_state(task.stage.as_str()) {
                continue;
            }
            self.total += 1;
            let position = TaskPosition(task.updated, agent.id, task.key);
            if self.before.is_some_and(|end| position >= end) {
                continue;
            }
            let address = TaskAddress {
                context: context.clone(),
                key: task.key,
            };
            let snapshot = TaskSnapshot::new(state.agents(), agent, task);
            self.latest.insert(position, (address, snapshot));
            if self.latest.len() > self.capacity {
                self.latest.pop_first();
            }
        }
    }

    async fn add_context(&mut self, app: &App, name: &AgentName) {
        let namespace = self.caller.namespace().clone();
        let read = |state: &State| {
            if let Some(agent) = state.agents().named(&namespace, name) {
                self.add(state, agent);
            }
        };
        app.control.read(read).await;
    }

    async fn add_all(&mut self, app: &App) {
        let (caller, mut after) = (self.caller, String::new());
        let scan = app.control.scan(|state, budget| {
            let prefix = caller.prefix.as_str();
            let agents = state
                .agents()
                .named_with_prefix(caller.namespace(), prefix, &after);
            for agent in agents {
                after = agent.name.to_string();
                budget.count_record();
                self.add(state, agent);
                if budget.is_spent() {
                    return ControlFlow::Continue(());
                }
            }
            ControlFlow::Break(())
        });
        scan.await;
    }
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (caller, limit) = (TaskCaller::of(app, request).await?, list::limit(request)?);
    let mut found = TaskCollector {
        caller: &caller,
        request,
        before: list::cursor(request, TAG)?,
        capacity: limit + 1,
        total: 0,
        latest: BTreeMap::new(),
    };
    match request.query.text("context") {
        Some(text) => {
            let name = caller.prefix.agent(&parse_context(text)?)?;
            found.add_context(app, &name).await;
        }
        None => found.add_all(app).await,
    }
    let latest = Vec::from_iter(found.latest.into_iter().rev());
    let page = list::page(latest, limit, TAG, |(TaskPosition(time, agent, key), _)| {
        format!("{}.{agent}.{key}", time.0)
    });
    let mut items = Vec::new();
    for (_, (address, snapshot)) in &page.items {
        items.push(
            caller
                .view(app, address, snapshot, TaskDetail::Bounded)
                .await?,
        );
    }
    response::json(&AgentTaskPage {
        items,
        next: page.next,
        total: found.total,
    })
}
