//! Explains a limit on model calls: whose it is, how much is used, and the command that raises it.

use prism_types::model::{ModelBudget, ModelSpend};
use prism_types::{AgentId, Id, Name, WorkloadId};

use super::limits::{LimitKind, ModelScope};
use crate::{AllowanceHolder, State};

/// A scope's limits, and the calls that count against them.
#[derive(Clone, Copy)]
pub(super) struct ScopeUsage<'a> {
    pub state: &'a State,
    pub scope: &'a ModelScope,
    pub budget: ModelBudget,
    pub spent: ModelSpend,
}

impl ScopeUsage<'_> {
    pub fn spent_message(&self, kind: LimitKind) -> String {
        let (name, used, fix) = (self.name(), self.used(kind), self.raise_command(kind));
        format!("{name} is used up ({used}); raise it with `{fix}`")
    }

    pub fn reserved_message(&self, kind: LimitKind) -> String {
        let (name, used, fix) = (self.name(), self.used(kind), self.raise_command(kind));
        format!(
            "calls in progress have reserved the rest of {name} ({used}); try again when they finish, or raise it with `{fix}`"
        )
    }

    pub fn rate_message(&self) -> String {
        let (name, used) = (self.name(), self.used(LimitKind::Rate));
        let fix = self.raise_command(LimitKind::Rate);
        format!("the rate limit in {name} is reached ({used}); raise it with `{fix}`")
    }

    pub fn unpriced_message(&self, model: &str) -> String {
        let (name, model) = (self.name(), &model[..model.floor_char_boundary(200)]);
        format!(
            "model {model:?} has no price, and {name} limits cost; limit tokens instead, or set a price on the server with `prismctl model price set {model:?} --input-usd N --output-usd N`"
        )
    }

    pub fn unmeterable_message(&self) -> String {
        let kind = match self.budget.cost {
            Some(_) => LimitKind::Cost,
            None => LimitKind::Tokens,
        };
        let (name, fix) = (self.name(), self.command(kind, false, "none"));
        format!(
            "Prism cannot meter this endpoint, so {name} does not allow it; remove the limit with `{fix}`"
        )
    }

    pub fn unaccepted_message(&self, work: Id) -> String {
        let (name, work) = (self.name(), self.state.work_argument(work));
        format!(
            "an earlier reply could not be metered, so {name} may be exceeded; continue with `prismctl model budget {work} --accept-unmetered`"
        )
    }

    fn name(&self) -> String {
        let state = self.state;
        match self.scope {
            ModelScope::Work(id) => {
                let subject = state.work_subject(*id);
                let name = subject.and_then(|it| state.subject_name(&it));
                let period = state.workload(WorkloadId(*id)).map_or("", |_| "monthly ");
                format!("the {period}model budget of {}", name.unwrap_or_default())
            }
            ModelScope::Holder(holder) => {
                let holder = state.holder_name(holder);
                format!("the monthly model allowance of {holder}")
            }
        }
    }

    fn used(&self, kind: LimitKind) -> String {
        let (budget, spent) = (self.budget, self.spent);
        match kind {
            LimitKind::Cost => {
                format!(
                    "{} of {} spent",
                    spent.cost,
                    budget.cost.unwrap_or_default()
                )
            }
            LimitKind::Tokens => {
                let limit = budget.tokens.unwrap_or_default();
                format!("{} of {limit} tokens spent", spent.tokens())
            }
            LimitKind::Rate => {
                let limit = budget.calls_per_minute.unwrap_or_default();
                format!("{limit} calls per minute")
            }
        }
    }

    fn raise_command(&self, kind: LimitKind) -> String {
        self.command(kind, kind != LimitKind::Rate, "N")
    }

    fn command(&self, kind: LimitKind, resumes: bool, value: &str) -> String {
        let state = self.state;
        let unit = match kind {
            LimitKind::Cost => "usd",
            LimitKind::Tokens => "tokens",
            LimitKind::Rate => "rate",
        };
        match self.scope {
            ModelScope::Work(id) => {
                let subcommand = match resumes && state.agents.agent(AgentId(*id)).is_some() {
                    true => "agent resume",
                    false => "model budget",
                };
                let work = state.work_argument(*id);
                format!("prismctl {subcommand} {work} --max-model-{unit} {value}")
            }
            ModelScope::Holder(holder) => {
                let holder = match holder {
                    AllowanceHolder::AgentType(namespace, name) => {
                        in_namespace(format!("type:{name}"), namespace)
                    }
                    other => state.holder_name(other),
                };
                format!("prismctl allowance set {holder} --model-{unit} {value}")
            }
        }
    }
}

impl State {
    /// Selects work on a command line. The names of jobs and sandboxes may be shared or missing.
    fn work_argument(&self, id: Id) -> String {
        if let Some(agent) = self.agents.agent(AgentId(id)) {
            return in_namespace(agent.name.to_string(), &agent.namespace);
        }
        match self.workload(WorkloadId(id)) {
            Some(workload) => in_namespace(workload.name.to_string(), &workload.namespace),
            None => id.to_string(),
        }
    }
}

fn in_namespace(argument: String, namespace: &Name) -> String {
    match namespace.as_str() {
        "default" => argument,
        _ => format!("{argument} --namespace {namespace}"),
    }
}
