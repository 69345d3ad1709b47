//! The stored records of metered model calls.

use std::collections::BTreeSet;

use prism_types::model::{ModelBudget, ModelSpend};
use prism_types::{AgentId, Id, Name, NodeId, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::{UsageAccount, UsageDate, WorkKind};

/// The totals and limits that a meter's calls count for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelAttribution {
    /// The namespace of the work.
    pub namespace: Name,
    pub(super) account: UsageAccount,
    pub(super) kind: WorkKind,
    /// The job, sandbox, workload or agent, followed by the agents above it.
    pub(super) lineage: Vec<Id>,
    /// The type of the top-level agent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) agent_type: Option<Name>,
}

/// A meter's high-water mark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeterMark {
    /// The calls that are already in the totals.
    pub spent: ModelSpend,
    /// Kept here, so that later calls still count after the job or instance is removed.
    pub attribution: ModelAttribution,
    pub(super) node: NodeId,
    pub(super) owner: Id,
    pub(super) is_final: bool,
    pub(super) updated: TimeMs,
}

/// The past of a job or instance with a model API. A meter's first report can arrive after its
/// task or instance has left the node, its step has finished or its work was removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MeterOwner {
    /// The agent whose step submitted the job.
    pub(crate) agent: Option<AgentId>,
    /// That agent's type, in case the job outlives the agent.
    pub(crate) agent_type: Option<Name>,
    /// The nodes that it has run on, and that may still have a meter of it. An instance's current
    /// node is added when it leaves.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// When it was removed, and its attribution until then.
    pub(crate) removed: Option<(TimeMs, ModelAttribution)>,
}

/// The calls of one job, sandbox, workload, agent or agent type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ModelTotal {
    pub(super) spent: ModelSpend,
    /// The month that `spent` covers, or `None` if it covers all time.
    pub(super) month: Option<UsageDate>,
    /// Whether a reply was unmetered since a user last accepted that. Only top-level work has it.
    pub(super) has_unaccepted: bool,
}

impl ModelTotal {
    pub(super) fn in_month(self, month: UsageDate) -> ModelSpend {
        match self.month {
            Some(covered) if covered != month => ModelSpend::default(),
            _ => self.spent,
        }
    }

    /// `month` is set for a total that restarts each month.
    pub(super) fn add(&mut self, growth: ModelSpend, month: Option<UsageDate>) {
        let before = month.map_or(self.spent, |month| self.in_month(month));
        (self.spent, self.month) = (before.plus(growth), month);
    }
}

/// A budget that a user has set for existing work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetOverride {
    pub(super) budget: ModelBudget,
    /// The spec's budget at that time. The override does not hide a later change of the spec.
    pub(super) replaces: ModelBudget,
}

impl BudgetOverride {
    /// Returns `None` if the spec has this budget anyway.
    pub(super) fn of(budget: ModelBudget, replaces: ModelBudget) -> Option<Self> {
        (budget != replaces).then_some(Self { budget, replaces })
    }

    /// The budget in force. Each limit is overridden until the spec changes that limit.
    pub(super) fn over(self, spec: ModelBudget) -> ModelBudget {
        fn limit<T: PartialEq>(own: T, replaced: T, of_spec: T) -> T {
            if replaced == of_spec { own } else { of_spec }
        }
        let (own, replaced) = (self.budget, self.replaces);
        ModelBudget {
            cost: limit(own.cost, replaced.cost, spec.cost),
            tokens: limit(own.tokens, replaced.tokens, spec.tokens),
            calls_per_minute: limit(
                own.calls_per_minute,
                replaced.calls_per_minute,
                spec.calls_per_minute,
            ),
        }
    }
}

/// A node's latest report of one meter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MeterReport {
    /// The reporting node.
    pub node: NodeId,
    /// The meter.
    pub meter: Id,
    /// The job or instance that it belongs to.
    pub owner: Id,
    /// The totals of all its finished calls.
    pub spent: ModelSpend,
    /// Whether its run has ended.
    pub is_final: bool,
}
