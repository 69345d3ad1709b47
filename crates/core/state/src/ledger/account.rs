//! Attributes work to accounts.

use prism_spec::KindSpec;
use prism_types::metering::MeteredRun;
use prism_types::{Id, InstanceId, TaskRef, TimeMs};

use super::record::{RemovedInstance, RunAttribution, UsageAccount, WorkKind};
use crate::jobs::job::aggregate_task_index;
use crate::{
    AccessChange, Change, InstanceChange, InstanceRecord, LedgerChange, OwnerRecord, Parent, Role,
    State, TokenRecord, WorkloadRecordChange,
};

impl InstanceRecord {
    pub(crate) fn work_kind(&self) -> WorkKind {
        match (self.parent, &self.spec.kind) {
            (Parent::Sandbox | Parent::Build { .. }, _) => WorkKind::Sandbox,
            (Parent::Agent { .. }, _) => WorkKind::Agent,
            (_, KindSpec::Docker(_)) => WorkKind::Docker,
            (_, KindSpec::Vm(_) | KindSpec::MicroVm(_)) => WorkKind::Vm,
            _ => WorkKind::Workload,
        }
    }
}

impl State {
    /// The account of a job, instance, workload or agent.
    pub fn account_of(&self, id: Id) -> UsageAccount {
        let owned = match self.instances.get(&InstanceId(id)).map(|it| it.parent) {
            Some(Parent::Workload { id, .. }) => id.0,
            Some(Parent::Agent { id, .. }) => id.0,
            Some(Parent::Sandbox | Parent::Build { .. }) | None => id,
        };
        match (self.owner(owned), self.ledger.removed.get(&InstanceId(id))) {
            (Some(owner), _) => self.account_of_owner(owner),
            (None, Some(removed)) => removed.attribution.account.clone(),
            (None, None) => UsageAccount::Unknown,
        }
    }

    /// The account of a resource's creator, even if the token was revoked.
    pub fn account_of_owner(&self, owner: &OwnerRecord) -> UsageAccount {
        let user = owner.user.map(UsageAccount::User);
        user.or_else(|| self.ledger.inherited.get(&owner.token).cloned())
            .unwrap_or_else(|| UsageAccount::Token(owner.name.clone()))
    }

    /// The account of the work that a token creates.
    pub fn account_of_token(&self, token: &TokenRecord) -> UsageAccount {
        let user = token.user.map(UsageAccount::User);
        user.or_else(|| self.ledger.inherited.get(&token.id).cloned())
            .unwrap_or_else(|| UsageAccount::Token(token.name.as_str().into()))
    }

    /// `None` if the run can no longer be charged.
    pub(super) fn attribution(&self, run: MeteredRun) -> Option<RunAttribution> {
        match run {
            MeteredRun::Task(task) => self.task_attribution(task),
            MeteredRun::Instance { id, .. } | MeteredRun::Sampled { id, .. } => {
                match self.instances.get(&id) {
                    Some(instance) => Some(self.instance_attribution(instance)),
                    None => Some(self.ledger.removed.get(&id)?.attribution.clone()),
                }
            }
        }
    }

    fn task_attribution(&self, task: TaskRef) -> Option<RunAttribution> {
        let job = self.jobs.get(&task.job)?;
        let cell = job
            .cell(task.index)
            .filter(|it| it.attempt == task.attempt)?;
        let reserves = if aggregate_task_index(&job.spec) == Some(task.index) {
            job.spec.aggregate_reserves().unwrap_or(job.reserves)
        } else {
            job.reserves
        };
        Some(RunAttribution {
            node: self.node_id(cell.placed_on()?),
            namespace: job.spec.namespace.clone(),
            account: self.account_of(task.job.0),
            kind: WorkKind::Task,
            milli_gpu: reserves.gpu.0,
        })
    }

    fn instance_attribution(&self, instance: &InstanceRecord) -> RunAttribution {
        RunAttribution {
            namespace: instance.spec.namespace.clone(),
            account: self.account_of(instance.id.0),
            kind: instance.work_kind(),
            milli_gpu: instance.spec.reserves().gpu.0,
            node: instance.node.or(instance.disk_node),
        }
    }

    /// Only an unrestricted admin, who can change any limit, creates tokens with new accounts.
    fn inherited_account(&self, creator: &OwnerRecord) -> Option<UsageAccount> {
        let token = self.tokens.get(&creator.token)?;
        let is_unrestricted = token.role == Role::Admin && token.scope == Default::default();
        (!is_unrestricted).then(|| self.account_of_owner(creator))
    }

    /// Records the accounts of the tokens that `changes` create, and of the instances that they remove.
    pub(crate) fn attribution_changes(
        &self,
        actor: Option<&OwnerRecord>,
        changes: &[Change],
        at: TimeMs,
    ) -> Vec<Change> {
        let (mut out, mut removed) = (Vec::new(), Vec::<&InstanceRecord>::new());
        if !self.records_usage() {
            return out;
        }
        for change in changes {
            match change {
                Change::Instance(InstanceChange::Removed(id)) => {
                    removed.extend(self.instances.get(id))
                }
                Change::Workload(WorkloadRecordChange::Removed(id)) => {
                    removed.extend(self.instances_of(*id))
                }
                Change::Access(AccessChange::Token(new)) if !self.tokens.contains_key(&new.id) => {
                    let of_agent = new.agent.map(|agent| self.account_of(agent.0));
                    if let Some(account) = of_agent.or_else(|| self.inherited_account(actor?)) {
                        out.push(Change::Ledger(LedgerChange::Account(new.id, Some(account))));
                    }
                }
                _ => {}
            }
        }
        for instance in removed.into_iter().filter(|it| it.node.is_some()) {
            let attribution = self.instance_attribution(instance);
            let record = Box::new(RemovedInstance { attribution, at });
            out.push(Change::Ledger(LedgerChange::Instance(
                instance.id,
                Some(record),
            )));
        }
        out
    }
}
