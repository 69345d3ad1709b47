//! Decides whether allowances hold work back, and explains why.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use prism_types::{Id, InstanceState, MilliGpu, Name, Reason, Rejection};

use super::{AllowanceHolder, AllowanceRecord};
use crate::decide::draft::ChangeBuilder;
use crate::{Change, InstanceChange, InstanceRecord, Job, State, UsageAccount, UsageDate};

/// The allowances of a namespace and of an account.
type AllowancePair<'a> = [Option<&'a AllowanceRecord>; 2];

/// The GPUs allocated to a holder, in thousandths.
#[derive(Clone, Copy, Debug, Default)]
pub struct GpuUse {
    /// For tasks and instances.
    pub total: u32,
    /// For instances only.
    pub instances: u32,
}

/// Checks work against the allowances of one state. GPUs are counted once, and only if needed.
#[derive(Debug)]
pub struct AllowanceCheck<'a> {
    pub(super) state: &'a State,
    gpus: OnceCell<BTreeMap<&'a AllowanceHolder, GpuUse>>,
}

impl<'a> AllowanceCheck<'a> {
    /// Creates a check without doing any work yet.
    pub fn new(state: &'a State) -> Self {
        Self {
            state,
            gpus: OnceCell::new(),
        }
    }

    pub(super) fn of_account(&self, namespace: &Name, account: UsageAccount) -> AllowancePair<'a> {
        let state = self.state;
        [
            AllowanceHolder::Namespace(namespace.clone()),
            AllowanceHolder::Account(account),
        ]
        .map(|holder| state.allowance(&holder))
    }

    /// The allowances that apply to a job, instance or workload.
    pub fn of(&self, namespace: &Name, id: Id) -> AllowancePair<'a> {
        match self.state.has_allowances() {
            true => self.of_account(namespace, self.state.account_of(id)),
            false => [None; 2],
        }
    }

    /// The GPUs that count against an allowance.
    pub fn gpu_use(&self, record: &AllowanceRecord) -> GpuUse {
        let all = self.gpus.get_or_init(|| self.count_gpus());
        all.get(&record.holder).copied().unwrap_or_default()
    }

    /// The unused part of a GPU quota, in thousandths. `None` without a quota.
    pub fn gpus_left(&self, record: &AllowanceRecord) -> Option<u32> {
        Some(
            record
                .limits
                .gpu?
                .0
                .saturating_sub(self.gpu_use(record).total),
        )
    }

    fn count_gpus(&self) -> BTreeMap<&'a AllowanceHolder, GpuUse> {
        let (state, mut all) = (self.state, BTreeMap::new());
        let mut add = |namespace: &Name, id: Id, gpu: MilliGpu, is_instance: bool| {
            for record in self.of(namespace, id).into_iter().flatten() {
                let used: &mut GpuUse = all.entry(&record.holder).or_default();
                used.total = used.total.saturating_add(gpu.0);
                used.instances = used
                    .instances
                    .saturating_add(gpu.0 * u32::from(is_instance));
            }
        };
        for node in state.nodes().filter(|node| node.reserved().gpu.0 > 0) {
            for job in node.slots().keys().filter_map(|id| state.job(*id)) {
                add(
                    &job.spec().namespace,
                    job.id().0,
                    job.granted_on(node.record().no).gpu,
                    false,
                );
            }
            for it in state.instances_on(node).filter(|it| !it.disconnected) {
                add(&it.spec.namespace, it.id.0, it.spec.resources.gpu, true);
            }
        }
        for workload in state.workloads() {
            if let Some(gpu) = super::rollouts::promised_gpus(state, workload) {
                add(&workload.namespace, workload.id.0, gpu, true);
            }
        }
        all
    }

    fn is_spent(&self, namespace: &Name, id: Id, gpu: MilliGpu) -> bool {
        let mut records = self.of(namespace, id).into_iter().flatten();
        records.any(|it| {
            it.limits.gpu.is_some_and(|max| gpu > max)
                || self.state.spent_limit(it, gpu.0 > 0).is_some()
        })
    }

    /// Whether a job can start no task until the month turns or a limit rises.
    pub fn holds_job(&self, job: &Job) -> bool {
        self.state.has_allowances()
            && self.is_spent(&job.spec().namespace, job.id().0, job.task_resources().gpu)
    }

    /// Whether a pending instance cannot start until the month turns or a limit rises.
    pub fn holds_instance(&self, instance: &InstanceRecord) -> bool {
        let spec = &instance.spec;
        self.is_spent(&spec.namespace, instance.id.0, spec.resources.gpu)
            && !self.state.continues_service(instance)
    }

    /// Whether the next run of an agent in a backlog would have to wait. `false` if its queue has
    /// no pending run to take the resources from.
    pub fn holds_agent(&self, agent: &prism_agents::AgentRecord) -> bool {
        self.state.agent_placement(agent).is_some_and(|run| {
            let gpu = run.spec.resources.gpu.0;
            let mut records = self
                .of(&run.spec.namespace, agent.id.0)
                .into_iter()
                .flatten();
            records.any(|it| {
                self.state.spent_limit(it, gpu > 0).is_some()
                    || (gpu > 0 && self.gpus_left(it).is_some_and(|left| gpu > left))
            })
        })
    }

    pub(super) fn reason(&self, records: AllowancePair<'_>, gpu: MilliGpu) -> Option<String> {
        records.into_iter().flatten().find_map(|record| {
            let holder = || self.state.holder_name(&record.holder);
            if let Some((limit, unit)) = self.state.spent_limit(record, gpu.0 > 0) {
                let date = UsageDate::of(record.renews);
                return Some(format!(
                    "the monthly allowance of {} ({limit} {unit}) is used up; it renews on {date}",
                    holder()
                ));
            }
            let quota = record.limits.gpu.filter(|_| gpu.0 > 0)?;
            (gpu.0 > self.gpus_left(record)?).then(|| {
                format!(
                    "the GPU quota of {} is {quota}, which does not allow {gpu} more",
                    holder()
                )
            })
        })
    }

    /// Why a job cannot start another task now.
    pub fn job_reason(&self, job: &Job) -> Option<String> {
        self.reason(
            self.of(&job.spec().namespace, job.id().0),
            job.task_resources().gpu,
        )
    }

    /// Why a pending instance cannot start now.
    pub fn instance_reason(&self, instance: &InstanceRecord) -> Option<String> {
        if !self.state.has_allowances()
            || instance.state != InstanceState::Pending
            || self.state.continues_service(instance)
        {
            return None;
        }
        self.reason(
            self.of(&instance.spec.namespace, instance.id.0),
            instance.spec.resources.gpu,
        )
    }

    /// Checks a sandbox that bypasses the scheduler, because it starts where its files are.
    pub(crate) fn admit_sandbox(
        d: &ChangeBuilder<'a>,
        sandbox: &InstanceRecord,
    ) -> Result<(), Rejection> {
        let (state, check) = (d.state, Self::new(d.state));
        let account = match &d.actor {
            Some(actor) if state.instance(sandbox.id).is_none() => state.account_of_owner(actor),
            _ => state.account_of(sandbox.id.0),
        };
        let earlier_copies = d.changes.iter().filter_map(|change| match change {
            Change::Instance(InstanceChange::Put(it)) if it.state == InstanceState::Starting => {
                Some(it.spec.resources.gpu.0)
            }
            _ => None,
        });
        let gpu = MilliGpu(earlier_copies.fold(sandbox.spec.resources.gpu.0, u32::saturating_add));
        match check.reason(check.of_account(&sandbox.spec.namespace, account), gpu) {
            Some(why) => Err(Rejection::new(Reason::WrongState, why)
                .with_cause(prism_types::FailureCause::QuotaExceeded)),
            None => Ok(()),
        }
    }
}
