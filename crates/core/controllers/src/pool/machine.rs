//! Decides when each machine of a pool is drained or retired (returned to its provider).

use std::collections::BTreeMap;

use prism_state::{
    Job, MachinePhase, MachineRecord, Node, PoolCommand, PoolRecord, State, infeasible_reason,
    instance_mismatch, may_outlive_node,
};
use prism_types::{Millis, NodeId, NodeState, TimeMs};

use super::ReconcilePass;
use super::demand::PoolDemand;

/// Time after `max_lifetime` for a worker to save its logs and leave the cluster by itself.
const LEAVE_GRACE: Millis = Millis(120_000);
/// The longest time allowed for replacing one machine's replicas before its `max_lifetime`.
const REPLACEMENT_LEAD: Millis = Millis(600_000);
/// Time for the leader to copy the logs of replicas from a drained machine.
const LOG_GRACE: Millis = Millis(5_000);

struct MachineReconciler<'a> {
    pool: &'a PoolRecord,
    demand: &'a PoolDemand<'a>,
    pass: &'a mut ReconcilePass,
    /// The number of machines above a lowered maximum.
    excess: u32,
    /// Whether some workload may use the pool.
    has_workloads: bool,
    /// When the replicas of each node must start to move.
    replace_at: BTreeMap<NodeId, TimeMs>,
}

/// Replicas are replaced one after another, so machines that expire together get consecutive turns.
/// No turn starts in the first half of a machine's life.
fn replacement_times<'a>(nodes: impl Iterator<Item = &'a Node>) -> BTreeMap<NodeId, TimeMs> {
    let mut expiring: Vec<_> = nodes
        .filter(|node| !node.instances().is_empty())
        .filter_map(|node| Some((node.record().leaves?, node.record())))
        .collect();
    expiring.sort_by_key(|(leaves, record)| (*leaves, record.no));
    let (mut times, mut turn) = (BTreeMap::new(), u64::MAX);
    for (leaves, record) in expiring.into_iter().rev() {
        let life = leaves.since(record.registered).0;
        let lead = REPLACEMENT_LEAD.0.min(life / 4);
        turn = turn.min(leaves.0).saturating_sub(lead);
        let earliest = record.registered.after(Millis(life / 2));
        times.insert(record.id, TimeMs(turn).max(earliest));
    }
    times
}

pub(super) fn reconcile_machines(
    state: &State,
    pool: &PoolRecord,
    demand: &PoolDemand<'_>,
    pass: &mut ReconcilePass,
) {
    let mut machines: Vec<_> = state
        .machines(&pool.spec.name)
        .map(|machine| (machine, machine.node.and_then(|id| state.node(id))))
        .collect();
    // Remove idle machines first.
    machines
        .sort_by_key(|(machine, node)| (node.is_some_and(|node| !node.is_idle()), machine.phase));
    let active: u32 = machines
        .iter()
        .map(|(m, _)| u32::from(m.phase < MachinePhase::Draining))
        .sum();
    let max = if pool.deleting { 0 } else { pool.spec.max };
    let mut reconciler = MachineReconciler {
        pool,
        demand,
        pass,
        excess: active.saturating_sub(max),
        has_workloads: state
            .workloads()
            .filter_map(|it| state.workload_spec(it.id))
            .any(|spec| spec.attached.offload.pools.matches(&pool.spec.name)),
        replace_at: replacement_times(machines.iter().filter_map(|(_, node)| *node)),
    };
    for (machine, node) in machines {
        match (machine.phase, node) {
            (MachinePhase::Removing, _) if machine.node.is_none() => {}
            (MachinePhase::Removing, _) => reconciler.retire(machine, &machine.message, false),
            (MachinePhase::Ready | MachinePhase::Draining, Some(node)) => {
                reconciler.reconcile_joined(machine, node)
            }
            (MachinePhase::Ready | MachinePhase::Draining, None) => {
                reconciler.retire(machine, "its node was removed", false)
            }
            _ => reconciler.reconcile_starting(machine),
        }
    }
}

impl MachineReconciler<'_> {
    fn retire(&mut self, machine: &MachineRecord, message: &str, failed: bool) {
        self.pass.push(PoolCommand::Retire {
            pool: machine.pool.clone(),
            machine: machine.name.clone(),
            message: message.to_owned(),
            failed,
        });
    }

    /// If the pool has too many machines, decrements the excess and returns the reason for removing one.
    fn take_excess(&mut self) -> Option<&'static str> {
        self.excess = self.excess.checked_sub(1)?;
        Some(match self.pool.deleting {
            true => "its pool is being removed",
            false => "its pool is above its maximum",
        })
    }

    fn reconcile_starting(&mut self, machine: &MachineRecord) {
        let spec = &self.pool.spec;
        let is_needed = self.demand.needed.contains(&machine.name);
        if let Some(why) = self.take_excess() {
            self.retire(machine, why, false);
        } else if machine.phase == MachinePhase::Planned {
            if !is_needed || !self.pool.can_grow(self.pass.now) {
                self.retire(machine, "it is no longer needed", false);
            }
        } else if self
            .pass
            .has_passed(machine.requested.after(spec.join_timeout))
        {
            let mut why = format!("it did not join within {}", spec.join_timeout);
            let detail = machine.error.as_ref().unwrap_or(&machine.message);
            if !detail.is_empty() {
                why = format!("{why}: {detail}");
            }
            self.retire(machine, &why, true);
        } else if !is_needed
            && self
                .pass
                .has_passed(machine.requested.after(spec.idle_timeout))
        {
            self.retire(machine, "it is no longer needed", false);
        }
    }

    fn reconcile_joined(&mut self, machine: &MachineRecord, node: &Node) {
        let (pool, name) = (machine.pool.clone(), machine.name.clone());
        let removal_reason = match machine.phase {
            MachinePhase::Draining => Some(machine.message.as_str()),
            _ => self
                .take_excess()
                .or_else(|| self.blocks_replacement(machine, node))
                .or_else(|| self.must_replace_replicas(node)),
        };
        let leaves_at = node.record().leaves;
        if leaves_at.is_some_and(|at| self.pass.has_passed(at.after(LEAVE_GRACE))) {
            return self.retire(machine, "it reached its max_lifetime", false);
        }
        let saves_logs = self.has_workloads && machine.phase == MachinePhase::Draining;
        match (removal_reason, node.is_idle(), machine.idle_since) {
            (Some(_), true, None) if saves_logs => self.pass.push(PoolCommand::SetIdle {
                pool,
                machine: name,
                idle: true,
            }),
            (Some(_), true, Some(since))
                if saves_logs && !self.pass.has_passed(since.after(LOG_GRACE)) => {}
            (Some(why), true, _) => self.retire(machine, why, false),
            (Some(why), false, _) if machine.phase == MachinePhase::Ready => {
                let message = why.to_owned();
                self.pass.push(PoolCommand::Drain {
                    pool,
                    machine: name,
                    message,
                });
            }
            (_, idle, since) if idle != since.is_some() => {
                self.pass.push(PoolCommand::SetIdle {
                    pool,
                    machine: name,
                    idle,
                });
            }
            (_, _, Some(since))
                if self
                    .pass
                    .has_passed(since.after(self.pool.spec.idle_timeout)) =>
            {
                match self
                    .why_unusable(machine, node)
                    .or_else(|| self.why_no_replica_ran(machine, node))
                {
                    Some(why) => self.retire(machine, &why, true),
                    None if node.record().state == NodeState::Offline => {
                        self.retire(machine, "it lost contact with the cluster", false)
                    }
                    None => {
                        let why = format!("it was idle for {}", self.pool.spec.idle_timeout);
                        self.retire(machine, &why, false);
                    }
                }
            }
            _ => {}
        }
    }

    /// The reason to drain a machine whose replicas need replacements before its life ends.
    fn must_replace_replicas(&mut self, node: &Node) -> Option<&'static str> {
        let at = *self.replace_at.get(&node.record().id)?;
        let is_due = self.pass.has_passed(at);
        is_due.then_some("it is close to its max_lifetime")
    }

    /// The reason to replace an idle machine early: work waits for a new one, and the pool is full.
    fn blocks_replacement(&self, machine: &MachineRecord, node: &Node) -> Option<&'static str> {
        let now = self.pass.now;
        if self.demand.unserved == 0 || !node.is_idle() || !self.pool.can_grow(now) {
            return None;
        }
        if machine.requested < self.pool.updated {
            return Some("waiting work needs a machine with the pool's new settings");
        }
        if self
            .demand
            .jobs
            .iter()
            .any(|job| job.awaiting_second_run(node.record()) > 0)
        {
            return Some("a verified task needs another machine for its second run");
        }
        // If the lifetime was already too short when the machine joined, `why_unusable` reports a failure instead.
        let is_too_old = |job: &&Job| {
            may_outlive_node(node.record(), job.spec(), now)
                && !may_outlive_node(node.record(), job.spec(), machine.since)
        };
        (machine.has_worked && self.demand.jobs.iter().any(is_too_old))
            .then_some("waiting work needs a machine that stays longer")
    }

    /// Like [`Self::why_unusable`], for pending replicas.
    fn why_no_replica_ran(&self, machine: &MachineRecord, node: &Node) -> Option<String> {
        let mut pending = self.demand.replicas.iter().filter(|_| !machine.has_worked);
        let (record, spec) = (
            node.record(),
            &pending.find(|it| it.created <= machine.since)?.spec,
        );
        let why = match instance_mismatch(record, spec) {
            Some(mismatch) => mismatch.message,
            None if record.state != NodeState::Healthy => "went offline".to_owned(),
            None if !spec.charged().fits(&record.capacity) => "is too small".to_owned(),
            None => return None,
        };
        Some(format!(
            "it could not run workload {}, because it {why}",
            spec.name.as_ref()?
        ))
    }

    /// Why a machine never ran the work that was waiting for it. Without this check, the pool
    /// would replace such machines forever.
    fn why_unusable(&self, machine: &MachineRecord, node: &Node) -> Option<String> {
        let mut jobs = self.demand.jobs.iter().filter(|_| !machine.has_worked);
        let job = jobs.find(|job| job.record().created <= machine.since)?;
        let (record, spec) = (node.record(), job.spec());
        let why = match infeasible_reason(record, spec) {
            Some(mismatch) => mismatch.message,
            None if record.state != NodeState::Healthy => "went offline".to_owned(),
            None if !job.task_resources().fits(&record.capacity) => format!(
                "offers only {} cpu, {} of memory and {} gpu",
                record.capacity.cpu, record.capacity.memory, record.capacity.gpu
            ),
            None if may_outlive_node(record, spec, machine.since) => {
                "would leave before a task's timeout".to_owned()
            }
            None => return None,
        };
        Some(format!(
            "it could not run job {}, because it {why}",
            spec.name
        ))
    }
}
