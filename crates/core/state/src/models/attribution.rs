//! Finds the work, account and agent type that a meter's calls count for.

use std::collections::BTreeMap;

use prism_agents::{AgentChange, AgentRecord, Record, RecordKey};
use prism_types::model::ModelBudget;
use prism_types::{AgentId, Id, InstanceId, JobId, Name, NodeId, RolloutPhase, TimeMs};

use super::record::{BudgetOverride, MeterOwner, ModelAttribution};
use crate::{
    AgentStateChange, Change, InstanceChange, InstanceRecord, Job, JobChange, ModelChange, Parent,
    State, WorkKind, WorkloadRecord, WorkloadRecordChange,
};

impl State {
    /// `None` unless `owner` has a model API, and runs or ran on `node`.
    pub(super) fn meter_attribution(
        &self,
        node: NodeId,
        meter: Id,
        owner: Id,
    ) -> Option<ModelAttribution> {
        if let Some(mark) = self.models.marks.get(&meter) {
            return (mark.node == node).then(|| mark.attribution.clone());
        }
        let past = self.meter_owner(owner);
        let was_there = past.is_some_and(|it| it.nodes.contains(&node));
        if let Some(instance) = self.instance(InstanceId(owner)) {
            let is_known = was_there || host_of(instance) == Some(node);
            return self.instance_attribution_of(instance).filter(|_| is_known);
        }
        let attribution = match &past?.removed {
            Some((_, attribution)) => Some(attribution.clone()),
            None => self.job_attribution_of(self.job(JobId(owner))?),
        };
        attribution.filter(|_| was_there)
    }

    fn job_attribution_of(&self, job: &Job) -> Option<ModelAttribution> {
        let id = job.id().0;
        let past = self.meter_owner(id)?;
        let namespace = &job.spec().namespace;
        let mut attribution = self.attribute(namespace, id, WorkKind::Task, Some(id), past.agent);
        attribution.agent_type = attribution.agent_type.or_else(|| past.agent_type.clone());
        Some(attribution)
    }

    fn instance_attribution_of(&self, instance: &InstanceRecord) -> Option<ModelAttribution> {
        if instance.spec.attached.model_apis.is_empty() {
            return None;
        }
        let work = match instance.parent {
            Parent::Sandbox => Some(instance.id.0),
            Parent::Workload { id, .. } => Some(id.0),
            Parent::Agent { .. } | Parent::Build { .. } => None,
        };
        let (namespace, kind) = (&instance.spec.namespace, instance.work_kind());
        let agent = instance.parent.agent();
        Some(self.attribute(namespace, instance.id.0, kind, work, agent))
    }

    fn attribute(
        &self,
        namespace: &Name,
        owner: Id,
        kind: WorkKind,
        work: Option<Id>,
        agent: Option<AgentId>,
    ) -> ModelAttribution {
        let agent = agent.and_then(|id| self.agents.agent(id));
        let agents = agent.into_iter().flat_map(|it| self.budget_lineage(it));
        ModelAttribution {
            namespace: namespace.clone(),
            account: self.account_of(owner),
            kind,
            lineage: work.into_iter().chain(agents.map(|it| it.id.0)).collect(),
            agent_type: agent.and_then(|it| self.root_type(it)),
        }
    }

    /// An agent and its ancestors, followed by the agent whose budget they share as a fork.
    fn budget_lineage<'a>(
        &'a self,
        agent: &'a AgentRecord,
    ) -> impl Iterator<Item = &'a AgentRecord> {
        let top = self.agent_lineage(agent).last();
        let holder = top.and_then(|it| self.agents.budget_holder(it));
        self.agent_lineage(agent).chain(holder.map(|it| &**it))
    }

    pub(super) fn root_type(&self, agent: &AgentRecord) -> Option<Name> {
        let root = self.agent_lineage(agent).last()?;
        Some(self.agents.type_of(root)?.name.clone())
    }

    /// The agent with the budget of a sub-agent, a fork or a step's job, and otherwise the work itself.
    pub(super) fn top_level_work(&self, work: Id) -> Id {
        let of_job = self.meter_owner(work).and_then(|it| it.agent);
        let agent = self.agents.agent(of_job.unwrap_or(AgentId(work)));
        let root = agent.and_then(|it| self.budget_lineage(it).last());
        root.map_or(work, |it| it.id.0)
    }

    /// Records where `changes` place metered work, and follows their removals of work.
    pub(crate) fn model_changes(&self, changes: &[Change], now: TimeMs) -> Vec<Change> {
        let (mut out, mut owners) = (Vec::new(), BTreeMap::<Id, MeterOwner>::new());
        if !self.records_model_usage() {
            return out;
        }
        for change in changes {
            match change {
                Change::Job(JobChange::Added(job, spec))
                    if !spec.attached.0.model_apis.is_empty() =>
                {
                    let past = owners.entry(job.id.0).or_default();
                    past.agent = submitting_agent(changes, job.id);
                    let agent = past.agent.and_then(|id| self.agents.agent(id));
                    past.agent_type = agent.and_then(|it| self.root_type(it));
                }
                Change::Job(JobChange::Slots { job, node, .. }) => {
                    let past = self.meter_owner(job.0);
                    if let Some((past, node)) = past.zip(self.node_id(*node))
                        && !past.nodes.contains(&node)
                    {
                        let past = owners.entry(job.0).or_insert_with(|| past.clone());
                        past.nodes.insert(node);
                    }
                }
                Change::Job(JobChange::Removed(job)) => {
                    owners.extend(self.removed_job(job.id, now));
                    self.remove_model_work(job.id.0, &mut out);
                }
                Change::Instance(InstanceChange::Put(new)) => {
                    if let Some((id, past)) = self.moved_instance(new) {
                        owners.entry(id).or_insert(past);
                    }
                }
                Change::Instance(InstanceChange::Removed(id)) => {
                    let instance = self.instance(*id);
                    owners.extend(instance.and_then(|it| self.removed_instance(it, now)));
                    self.remove_model_work(id.0, &mut out);
                }
                Change::Workload(WorkloadRecordChange::Removed(id)) => {
                    let instances = self.instances_of(*id);
                    owners.extend(instances.filter_map(|it| self.removed_instance(it, now)));
                    self.remove_model_work(id.0, &mut out);
                }
                Change::Agent(AgentStateChange::Table(AgentChange::Remove(RecordKey::Agent(
                    id,
                )))) => self.remove_model_agent(*id, changes, &mut out),
                Change::Workload(WorkloadRecordChange::Put(workload))
                    if self.is_past_rollback(workload) =>
                {
                    self.remove_outdated_budget(workload.id.0, &mut out);
                }
                Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Agent(agent)))) => {
                    self.remove_outdated_budget(agent.id.0, &mut out);
                }
                _ => {}
            }
        }
        for (id, past) in owners {
            out.push(ModelChange::Owner(id, Some(Box::new(past))).into());
        }
        out
    }

    fn removed_job(&self, id: JobId, now: TimeMs) -> Option<(Id, MeterOwner)> {
        let mut past = self.meter_owner(id.0)?.clone();
        past.removed = Some((now, self.job_attribution_of(self.job(id)?)?));
        Some((id.0, past))
    }

    fn removed_instance(&self, instance: &InstanceRecord, now: TimeMs) -> Option<(Id, MeterOwner)> {
        let attribution = self.instance_attribution_of(instance)?;
        let mut past = self.past_with_host(instance);
        past.removed = Some((now, attribution));
        (!past.nodes.is_empty()).then_some((instance.id.0, past))
    }

    fn moved_instance(&self, new: &InstanceRecord) -> Option<(Id, MeterOwner)> {
        let old = self.instance(new.id)?;
        let has_left = host_of(old).is_some_and(|node| host_of(new) != Some(node));
        let is_metered = !old.spec.attached.model_apis.is_empty();
        (has_left && is_metered).then(|| (old.id.0, self.past_with_host(old)))
    }

    fn past_with_host(&self, instance: &InstanceRecord) -> MeterOwner {
        let past = self.meter_owner(instance.id.0);
        let mut past = past.cloned().unwrap_or_default();
        past.nodes.extend(host_of(instance));
        past
    }

    /// Whether `new` completes the current revision or replaces it at a user's request. Until then,
    /// an automatic rollback can return to the earlier spec, and must find its override.
    fn is_past_rollback(&self, new: &WorkloadRecord) -> bool {
        let old = self.workload(new.id);
        let is_replaced = old.is_some_and(|it| it.revision != new.revision);
        new.rollout.phase == RolloutPhase::Complete
            || (is_replaced && new.rollout.failure.is_none())
    }

    /// Removes the overridden limits that a change of the spec has ended. Otherwise they would apply
    /// again if the spec returned to its earlier budget.
    fn remove_outdated_budget(&self, work: Id, out: &mut Vec<Change>) {
        let Some(changed) = self.budget_override(work) else {
            return;
        };
        let of_spec = self.spec_model_budget(work);
        if changed.replaces != of_spec {
            let kept = BudgetOverride::of(changed.over(of_spec), of_spec);
            out.push(ModelChange::Budget(work, kept.map(Box::new)).into());
        }
    }

    /// Passes a family's total, limits and meters on to the fork that takes over its budget.
    fn remove_model_agent(&self, id: AgentId, changes: &[Change], out: &mut Vec<Change>) {
        self.remove_model_work(id.0, out);
        let is_holder = |it: &AgentRecord| self.top_level_work(it.id.0) == id.0;
        let Some(agent) = self.agents.agent(id).filter(|it| is_holder(it)) else {
            return;
        };
        let is_removed = |fork: AgentId| {
            let removal = AgentChange::Remove(RecordKey::Agent(fork));
            changes.contains(&Change::Agent(AgentStateChange::Table(removal)))
        };
        let mut forks = self.agents.family_forks(agent.family());
        let Some(heir) = forks.find(|fork| !is_removed(*fork)) else {
            return;
        };
        if let Some(total) = self.work_total(id.0) {
            out.push(ModelChange::WorkTotal(heir.0, Some(Box::new(*total))).into());
        }
        let budget = self.model_budget(id.0);
        if budget != ModelBudget::default() {
            let kept = BudgetOverride::of(budget, self.declared_model_budget(heir.0));
            out.push(ModelChange::Budget(heir.0, kept.map(Box::new)).into());
        }
        // A running fork's meter would otherwise count for the removed agent, and so for no limit.
        let marks = self.models.marks.iter();
        for (meter, mark) in marks.filter(|(_, it)| it.attribution.lineage.last() == Some(&id.0)) {
            let mut mark = Box::new(mark.clone());
            let lineage = &mut mark.attribution.lineage;
            lineage.retain(|it| ![id.0, heir.0].contains(it));
            lineage.push(heir.0);
            out.push(ModelChange::Mark(*meter, Some(mark)).into());
        }
    }

    fn remove_model_work(&self, work: Id, out: &mut Vec<Change>) {
        if self.work_total(work).is_some() {
            out.push(ModelChange::WorkTotal(work, None).into());
        }
        if self.budget_override(work).is_some() {
            out.push(ModelChange::Budget(work, None).into());
        }
    }
}

fn host_of(instance: &InstanceRecord) -> Option<NodeId> {
    instance.node.or(instance.disk_node)
}

fn submitting_agent(changes: &[Change], job: JobId) -> Option<AgentId> {
    changes.iter().find_map(|change| match change {
        Change::Agent(AgentStateChange::Table(AgentChange::SubmitJob(agent, id))) if *id == job => {
            Some(*agent)
        }
        _ => None,
    })
}
