//! Decides whether a call may be sent. It may while the spent and reserved amounts together are
//! below every limit, so parallel calls exceed a limit by at most one call.

use prism_types::model::{
    Admission, AdmissionRequest, CallRefusal, NanoUsd, RefusalCause, Reservation,
};
use prism_types::{AgentId, Millis, NodeId, TimeMs};

use super::meter::{CallStage, LiveMeter};
use super::{CallAdmission, RATE_WINDOW};
use crate::State;
use crate::models::WideSpend;
use crate::models::limits::{LimitKind, ModelScope};
use crate::models::messages::ScopeUsage;

/// The pause while other calls finish, or while a new leader reads the meters.
const RETRY_SOON: Millis = Millis(250);
/// The pause while an agent waits for a higher limit.
const RETRY_HELD: Millis = Millis(1_000);

/// The answer to a call, and its consequence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallVerdict {
    /// The answer for the node.
    pub admission: Admission,
    /// The agent for [`crate::ModelCommand::PauseAgent`], once the growth is committed.
    pub pause: Option<AgentId>,
}

impl CallVerdict {
    fn of(admission: Admission) -> Self {
        Self {
            admission,
            pause: None,
        }
    }

    fn refused(cause: RefusalCause, message: String) -> Self {
        Self::of(Admission::Refused(CallRefusal { cause, message }))
    }

    fn later(delay: Millis, cause: RefusalCause, message: String) -> Self {
        Self::of(Admission::Later(delay, CallRefusal { cause, message }))
    }

    fn unavailable(message: &str) -> Self {
        Self::later(RETRY_SOON, RefusalCause::Unavailable, message.to_owned())
    }
}

impl CallAdmission {
    /// Answers a request, and reserves the call's maximum if it is admitted.
    pub fn admit(
        &mut self,
        state: &State,
        node: NodeId,
        request: &AdmissionRequest,
        now: TimeMs,
    ) -> CallVerdict {
        let (id, number) = (request.snapshot.meter, request.number);
        self.hear(state, node, &request.snapshot, now);
        let Some(meter) = self.meter(node, id) else {
            return CallVerdict::unavailable(
                "the leader has no record that this work runs on its node, or has too many meters; try again",
            );
        };
        let call = request.snapshot.open.iter().find(|it| it.number == number);
        let reserved = match (meter.calls.get(&number), call) {
            (Some(CallStage::Admitted(_)), _) => return CallVerdict::of(Admission::Granted),
            (Some(_), Some(call)) => call.reserved,
            _ => return CallVerdict::unavailable("the node has reported this call as finished"),
        };
        let mut limits = self.limits(state, meter);
        if request.is_meterable && reserved.cost == Some(NanoUsd(0)) {
            // A program can then fall back to a free model.
            limits.iter_mut().for_each(|it| it.budget.cost = None);
        }
        let denial = self.deny(meter, &limits, request, reserved, now);
        let verdict = denial.unwrap_or(CallVerdict::of(Admission::Granted));
        let stage = match &verdict.admission {
            Admission::Later(_, why) | Admission::Refused(why) => CallStage::Denied(why.cause),
            Admission::Granted => {
                let rated = limits
                    .iter()
                    .filter(|it| it.budget.calls_per_minute.is_some());
                for scope in Vec::from_iter(rated.map(|it| it.scope.clone())) {
                    self.record_start(scope, now);
                }
                CallStage::Admitted(reserved)
            }
        };
        self.edit(node, id, |meter| meter.calls.insert(number, stage));
        verdict
    }

    /// The meter's scopes that have limits, with totals that include the uncommitted growth.
    fn limits<'a>(&self, state: &'a State, meter: &'a LiveMeter) -> Vec<ScopeUsage<'a>> {
        let usage = |scope: &'a ModelScope| {
            let (budget, committed) = state.scope_limits(scope)?;
            Some(ScopeUsage {
                state,
                scope,
                budget,
                spent: committed.plus(self.pending_in(scope)[0].saturated()),
            })
        };
        meter.scopes.iter().filter_map(usage).collect()
    }

    fn pending_in(&self, scope: &ModelScope) -> [WideSpend; 2] {
        self.pending.get(scope).copied().unwrap_or_default()
    }

    /// Lasting causes come first, so that a call does not wait only to be refused.
    fn deny(
        &self,
        meter: &LiveMeter,
        limits: &[ScopeUsage<'_>],
        request: &AdmissionRequest,
        reserved: Reservation,
        now: TimeMs,
    ) -> Option<CallVerdict> {
        if !limits.is_empty() && self.awaited_nodes(now).next().is_some() {
            return Some(CallVerdict::unavailable(
                "a new leader is waiting for nodes to report their model calls; try again",
            ));
        }
        // An agent's limit comes before its job's own, because the pause then keeps the job.
        let spent = limits.iter().rev().find_map(|it| deny_spent(meter, it));
        spent
            .or_else(|| self.deny_unmetered(meter, limits, request))
            .or_else(|| {
                let limit = limits.iter().find(|it| it.budget.cost.is_some())?;
                let message = || limit.unpriced_message(&request.model);
                (reserved.cost.is_none())
                    .then(|| CallVerdict::refused(RefusalCause::Unpriced, message()))
            })
            .or_else(|| limits.iter().find_map(|it| self.deny_reserved(it)))
            .or_else(|| limits.iter().find_map(|it| self.deny_rate(it, now)))
    }

    fn deny_unmetered(
        &self,
        meter: &LiveMeter,
        limits: &[ScopeUsage<'_>],
        request: &AdmissionRequest,
    ) -> Option<CallVerdict> {
        let mut limits = limits.iter();
        let limit = limits.find(|it| it.budget.cost.is_some() || it.budget.tokens.is_some())?;
        let refuse = |message| CallVerdict::refused(RefusalCause::Unmetered, message);
        if let Some(why) = limit.state.direct_model_access(meter.owner) {
            return Some(refuse(why.message));
        }
        if !request.is_meterable {
            return Some(refuse(limit.unmeterable_message()));
        }
        let top = *meter.attribution.lineage.last()?;
        let growth = self.pending_in(&ModelScope::Work(top))[0].saturated();
        (growth.unmetered > 0 || limit.state.has_unaccepted_unmetered(top))
            .then(|| refuse(limit.unaccepted_message(top)))
    }

    fn deny_reserved(&self, limit: &ScopeUsage<'_>) -> Option<CallVerdict> {
        let reserved = self.pending_in(limit.scope)[1].saturated();
        let kind = LimitKind::reached(limit.budget, limit.spent.plus(reserved))?;
        let (cause, message) = (RefusalCause::BudgetReserved, limit.reserved_message(kind));
        Some(CallVerdict::later(RETRY_SOON, cause, message))
    }

    fn deny_rate(&self, limit: &ScopeUsage<'_>, now: TimeMs) -> Option<CallVerdict> {
        let delay = match limit.budget.calls_per_minute? as usize {
            0 => RATE_WINDOW,
            rate => {
                let starts = self.starts.get(limit.scope)?;
                let oldest = starts.get(starts.len().checked_sub(rate)?)?;
                oldest.after(RATE_WINDOW).since(now)
            }
        };
        (delay > Millis(0))
            .then(|| CallVerdict::later(delay, RefusalCause::RateLimited, limit.rate_message()))
    }

    fn record_start(&mut self, scope: ModelScope, now: TimeMs) {
        let starts = self.starts.entry(scope).or_default();
        let expired = starts.partition_point(|at| now.since(*at) >= RATE_WINDOW);
        starts.drain(..expired);
        starts.push_back(now);
    }
}

/// Holds the call of an agent that can be paused, and refuses any other.
fn deny_spent(meter: &LiveMeter, limit: &ScopeUsage<'_>) -> Option<CallVerdict> {
    let kind = LimitKind::reached(limit.budget, limit.spent)?;
    let (cause, message) = (RefusalCause::BudgetSpent, limit.spent_message(kind));
    let agent = limit.state.agent_to_pause(&meter.attribution, limit.scope);
    Some(match agent {
        Some(agent) => CallVerdict {
            pause: agent.pause.is_none().then_some(agent.id),
            ..CallVerdict::later(RETRY_HELD, cause, message)
        },
        None => CallVerdict::refused(cause, message),
    })
}
