//! The invariants of pools, checked against the provider's machines and the committed store.

use prism_state::State;
use prism_types::{JobId, NodeId};

use super::PoolSim;
use super::operator::POOLS;
use crate::invariants::CheckResult;

impl PoolSim {
    /// Every machine that costs money has a committed record, and no pool exceeds its maximum.
    pub(super) fn check_machines(&self) -> CheckResult {
        let existing = || {
            self.machines
                .iter()
                .filter(|machine| machine.exists(self.now))
        };
        for machine in existing() {
            let key = format!("machines/{}/{}", machine.pool, machine.name);
            if !self.store.contains_key(key.as_bytes()) {
                return Err(format!(
                    "machine {} exists without a committed record",
                    machine.name
                ));
            }
        }
        for (pool, max) in POOLS {
            let count = existing()
                .filter(|machine| machine.pool.as_str() == pool)
                .count();
            if count > max as usize {
                return Err(format!(
                    "pool {pool} has {count} machines, and its maximum is {max}"
                ));
            }
        }
        Ok(())
    }

    /// A borrowed machine runs only jobs that opted in.
    pub(super) fn check_placement(
        &mut self,
        state: &State,
        node: NodeId,
        job: JobId,
    ) -> CheckResult {
        let machine = self.machines.iter().find(|machine| machine.node == node);
        let Some((machine, job)) = machine.zip(state.job(job)) else {
            return Ok(());
        };
        if !job.spec().attached.offload.pools.matches(&machine.pool) {
            return Err(format!(
                "job {} was placed on machine {}",
                job.spec().name,
                machine.name
            ));
        }
        self.count("assignments to borrowed machines");
        Ok(())
    }

    /// Describes something that has yet to finish or be removed.
    pub(super) fn unfinished(&self) -> Option<String> {
        let Some(leader) = self.leader.as_ref().filter(|_| self.inbox.is_empty()) else {
            return Some("there is no leader".to_owned());
        };
        let state = &leader.state;
        if let Some(job) = state.jobs().find(|job| !job.record().state.is_final()) {
            return Some(format!(
                "job {} is unfinished: {:?}",
                job.spec().name,
                job.counts()
            ));
        }
        if let Some(machine) = state
            .pools()
            .find_map(|pool| state.machines(&pool.spec.name).next())
        {
            return Some(format!("a machine is left: {machine:?}"));
        }
        let pool = state.pools().find(|pool| pool.deleting)?;
        Some(format!("pool {} is still being removed", pool.spec.name))
    }

    /// Nothing of the machines is left, and no departure was charged to a task.
    pub(super) fn check_end(&self) -> CheckResult {
        let state = self.stored_state()?;
        state.check_invariants()?;
        let left = (
            state.nodes().count(),
            state.members().count(),
            state.join_tokens().count(),
        );
        if left != (1, 0, 0) {
            return Err(format!("nodes, members and join tokens left: {left:?}"));
        }
        match state
            .jobs()
            .find(|job| job.cells(0).any(|(_, cell)| cell.failures > 0))
        {
            Some(job) => Err(format!("a task of job {} used a retry", job.spec().name)),
            None => Ok(()),
        }
    }
}
