//! Charges usage to an agent and its ancestors, and enforces their budgets.

use prism_types::{AgentId, JobId, Millis, is_default};

use super::Draft;
use crate::{AgentReason, AgentRecord, StepWait, Text, Usage};

/// Bounds how far concurrent runs can overshoot the wall time budget that they share.
const METER_INTERVAL: Millis = Millis(2_000);

impl Draft<'_> {
    pub fn lineage(&self, id: AgentId) -> impl Iterator<Item = &AgentRecord> {
        std::iter::successors(Some(self.agent(id)), |agent| {
            Some(self.agent(agent.parent?))
        })
    }

    pub fn charge(&mut self, id: AgentId, usage: Usage) {
        let mut next = (!is_default(&usage)).then_some(id);
        while let Some(id) = next {
            self.update(id, |agent| {
                agent.usage = agent.usage.plus(usage);
                if agent.budget_reached().is_some() {
                    agent.pause = Some(AgentReason::BudgetReached);
                }
                next = agent.parent;
            });
            if next.is_none() {
                self.charge_family(id, usage);
            }
        }
    }

    /// Charges the run's wall time, and schedules the next charge if a budget limits it.
    pub fn meter(&mut self, id: AgentId) {
        let Some(since) = self
            .agent(id)
            .run
            .as_ref()
            .and_then(|run| run.instance.and(run.metered))
        else {
            return;
        };
        let now = self.now;
        self.charge(
            id,
            Usage {
                wall_time: now.since(since),
                ..Usage::default()
            },
        );
        let left = self
            .lineage(id)
            .chain(self.family_holder(id))
            .filter_map(|agent| {
                let limit = agent.budget.as_ref()?.wall_time?;
                Some(match limit.0.saturating_sub(agent.usage.wall_time.0) {
                    0 => METER_INTERVAL,
                    left => Millis(left).min(METER_INTERVAL),
                })
            })
            .min();
        self.update_run(id, |run| {
            run.metered = Some(now);
            run.next_meter = left.map(|left| now.after(left));
        });
    }

    pub fn set_model_limit(&mut self, id: AgentId, spent: Option<&Text>) {
        self.update(id, |agent| match spent {
            Some(message) if agent.pause.is_none() && !agent.is_ending() => {
                agent.pause = Some(AgentReason::BudgetReached);
                agent.model_limit = Some(message.clone());
            }
            None if agent.model_limit.is_some() => {
                agent.pause = agent.budget_reached().map(|_| AgentReason::BudgetReached);
                agent.model_limit = None;
            }
            _ => {}
        });
    }

    /// Whether a spent limit on model calls has paused the agent or an ancestor.
    pub fn awaits_model_limit(&self, id: AgentId) -> bool {
        self.lineage(id).any(|agent| agent.model_limit.is_some())
    }

    pub fn charge_cpu(&mut self, id: AgentId, total: Millis) {
        let mut added = Usage::default();
        self.update_run(id, |run| {
            added.cpu_time = Millis(total.0.saturating_sub(run.cpu_time.0));
            run.cpu_time = run.cpu_time.max(total);
        });
        self.charge(id, added);
        self.meter(id);
    }

    pub fn charge_job(&mut self, job: JobId, total: Usage) {
        if let Some(mut step) = self.job_step(job)
            && let Some(StepWait::Job { charged, .. }) = step.wait.as_deref_mut()
        {
            let added = total.minus(*charged);
            *charged = charged.plus(added);
            self.charge(step.agent, added);
            self.put_step(step);
        }
    }
}
