//! The limits on model calls, and the committed totals that count against them.

use prism_types::agent::UpgradePolicy;
use prism_types::model::{ModelBudget, ModelSpend};
use prism_types::{AgentId, Id, InstanceId, JobId, Name, TimeMs, WorkloadId};

use super::record::ModelAttribution;
use crate::{AllowanceHolder, AllowanceRecord, State, Subject, UsageAccount, UsageDate};

/// Something that has a total of model calls, and may have limits on it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ModelScope {
    /// A job, sandbox, workload or agent.
    Work(Id),
    /// A namespace, account or agent type.
    Holder(AllowanceHolder),
}

/// One of the limits of a [`ModelBudget`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LimitKind {
    Cost,
    Tokens,
    Rate,
}

impl LimitKind {
    /// The limit on cost or tokens that `amount` has reached.
    pub fn reached(budget: ModelBudget, amount: ModelSpend) -> Option<Self> {
        let cost = budget.cost.filter(|limit| amount.cost >= *limit);
        let tokens = budget.tokens.filter(|limit| amount.tokens() >= *limit);
        cost.map(|_| Self::Cost).or(tokens.map(|_| Self::Tokens))
    }
}

/// The scopes of `works`, followed by those of the holders that they share.
pub(super) fn scopes_of(
    works: &[Id],
    namespace: &Name,
    account: UsageAccount,
    agent_type: Option<Name>,
) -> Vec<ModelScope> {
    let agent_type = agent_type.map(|name| AllowanceHolder::AgentType(namespace.clone(), name));
    let holders = agent_type.into_iter().chain([
        AllowanceHolder::Account(account),
        AllowanceHolder::Namespace(namespace.clone()),
    ]);
    let works = works.iter().copied().map(ModelScope::Work);
    works.chain(holders.map(ModelScope::Holder)).collect()
}

impl ModelAttribution {
    pub(super) fn scopes(&self) -> Vec<ModelScope> {
        let (account, agent_type) = (self.account.clone(), self.agent_type.clone());
        scopes_of(&self.lineage, &self.namespace, account, agent_type)
    }
}

impl State {
    /// The calls that count against the budget of a job, sandbox, workload or agent. A workload's
    /// are those of this month. An agent's include those of its sub-agents and jobs.
    pub fn model_spend(&self, work: Id) -> ModelSpend {
        let total = self.work_total(work).copied().unwrap_or_default();
        match self.time() {
            // A copy of the state that no leader drives has no clock.
            TimeMs(0) => total.spent,
            now => total.in_month(UsageDate::of(now).month()),
        }
    }

    /// The work's own budget. Those of the agents above it apply as well.
    pub fn model_budget(&self, work: Id) -> ModelBudget {
        let of_spec = self.spec_model_budget(work);
        let changed = self.budget_override(work);
        changed.map_or(of_spec, |it| it.over(of_spec))
    }

    /// Whether a later change has replaced the budget in the work's spec.
    pub fn has_model_budget_override(&self, work: Id) -> bool {
        self.model_budget(work) != self.spec_model_budget(work)
    }

    /// The agent whose limits a fork shares, unless the fork's own program declares other ones.
    pub fn model_budget_holder(&self, work: Id) -> Option<Id> {
        let fork = self.agents.agent(AgentId(work))?;
        let holder = self.agents.budget_holder(fork)?.id.0;
        let own = self.declared_model_budget(work);
        let is_shared = own == ModelBudget::default() || own == self.declared_model_budget(holder);
        is_shared.then_some(holder)
    }

    /// The budget in the work's spec, unless that is the one which a fork shares with its original.
    pub(super) fn spec_model_budget(&self, work: Id) -> ModelBudget {
        let declared = self.declared_model_budget(work);
        match declared != ModelBudget::default() && self.model_budget_holder(work).is_some() {
            true => ModelBudget::default(),
            false => declared,
        }
    }

    /// A sub-agent shares its parent's spec, whose budget belongs to the top-level agent.
    pub(super) fn declared_model_budget(&self, work: Id) -> ModelBudget {
        let attached = || match self.work_subject(work)? {
            Subject::Job(id) => Some(&self.job(id)?.spec().attached.0),
            Subject::Sandbox(id) => Some(&self.sandbox(id)?.spec.attached),
            Subject::Workload(id) => Some(&self.workload_spec(id)?.attached),
            Subject::Agent(id) => {
                let agent = self.agents.agent(id).filter(|it| it.parent.is_none())?;
                // An agent moves to a new version between turns, and a spent budget holds its turn open.
                let followed = self.agents.type_of(agent);
                let followed = followed.filter(|it| it.upgrade != UpgradePolicy::Pinned);
                let program = followed.map_or(&agent.program, |it| &it.serving().template.program);
                Some(&self.agent_programs.get(program)?.program.instance.attached)
            }
            _ => None,
        };
        attached().map(|it| it.model_budget).unwrap_or_default()
    }

    /// Whether a limit on cost or tokens would refuse the work's calls because of an earlier
    /// unmetered reply. An agent, its sub-agents and their jobs share the answer.
    pub fn has_unaccepted_unmetered(&self, work: Id) -> bool {
        let total = self.work_total(self.top_level_work(work));
        total.is_some_and(|it| it.has_unaccepted)
    }

    /// The calls that count against an allowance this month.
    pub fn allowance_model_spend(&self, record: &AllowanceRecord) -> ModelSpend {
        let month = UsageDate::of(TimeMs(record.renews.0.saturating_sub(1))).month();
        let table = &self.models;
        let spent = match &record.holder {
            AllowanceHolder::AgentType(namespace, name) => {
                let total = table.types.get(&(namespace.clone(), name.clone()));
                total.map(|it| it.in_month(month))
            }
            holder => {
                let sum = table.months.get(&(month, holder.clone()));
                sum.map(|it| it.saturated())
            }
        };
        spent.unwrap_or_default()
    }

    /// Whether an allowance's limit on the cost or tokens of model calls is used up.
    pub fn is_model_allowance_spent(&self, record: &AllowanceRecord) -> bool {
        LimitKind::reached(record.limits.models, self.allowance_model_spend(record)).is_some()
    }

    /// A scope's limits and the committed total that counts against them, if it has any limit.
    pub(super) fn scope_limits(&self, scope: &ModelScope) -> Option<(ModelBudget, ModelSpend)> {
        let (budget, spent) = match scope {
            ModelScope::Work(id) => (self.model_budget(*id), self.model_spend(*id)),
            ModelScope::Holder(holder) => {
                let record = self.allowance(holder)?;
                (record.limits.models, self.allowance_model_spend(record))
            }
        };
        (budget != ModelBudget::default()).then_some((budget, spent))
    }

    /// The job, sandbox, workload or agent with this ID.
    pub(super) fn work_subject(&self, id: Id) -> Option<Subject> {
        let job = self.job(JobId(id)).map(|it| Subject::Job(it.id()));
        job.or_else(|| Some(Subject::Sandbox(self.sandbox(InstanceId(id))?.id)))
            .or_else(|| Some(Subject::Workload(self.workload(WorkloadId(id))?.id)))
            .or_else(|| Some(Subject::Agent(self.agents.agent(AgentId(id))?.id)))
    }
}
