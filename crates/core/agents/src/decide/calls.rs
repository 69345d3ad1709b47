//! Calls, replies and joins.

use std::sync::Arc;

use prism_types::{AgentId, Id, Millis, Reason, Rejection};

use super::finish::{Outcome, bounded};
use super::{Draft, Result};
use crate::limits::{CALL_RETENTION, QUERY_RETENTION};
use crate::name::check_name;
use crate::table::WaitKey;
use crate::{
    AgentName, AgentPhase, CommandReply, Payload, Record, RecordKey, RequestRecord, StepError,
    StepKind, StepRecord, StepResult, StepWait, Text,
};

impl Draft<'_> {
    /// Rejects a call if the callee's method schemas changed after its argument was validated. This can
    /// happen while the callee starts and declares its methods.
    pub fn check_schemas(&self, callee: AgentId, checked: Option<&Payload>) -> Result<()> {
        let callee = self.agent(callee);
        if callee.methods.as_deref() == checked {
            return Ok(());
        }
        let message = format!(
            "agent {} has just changed its methods; repeat the call",
            callee.name
        );
        Err(Rejection::retryable(Reason::Overloaded, message))
    }

    pub fn call(
        &mut self,
        step: &mut StepRecord,
        to: AgentId,
        method: &Text,
        body: &Payload,
        timeout: Millis,
    ) -> Result<()> {
        check_name("method", method)?;
        let caller = self.table.existing(step.agent);
        if !self.agent(to).is_query(method) {
            self.check_cycle(caller.id, to, StepKind::Call)?;
        }
        let message = self.post(
            to,
            Some(&caller.name),
            Some(method),
            body,
            Some(step.effect_key),
        )?;
        let wait = StepWait::Call {
            to,
            method: method.clone(),
            message,
        };
        self.start_wait(step, wait, Some(timeout));
        Ok(())
    }

    pub fn call_from_outside(
        &mut self,
        agent: AgentId,
        id: Id,
        method: &Text,
        body: &Payload,
        timeout: Millis,
    ) -> Result {
        if self.table.request(agent, id).is_none() {
            check_name("method", method)?;
            self.check_memory(&self.agent(agent).namespace)?;
            let message = self.post(agent, None, Some(method), body, Some(id))?;
            self.put(Record::Request(Arc::new(RequestRecord {
                agent,
                id,
                method: Some(method.clone()),
                message,
                outcome: None,
                due: self.now.after(timeout),
                task: None,
            })));
        }
        Ok(CommandReply::Called(id))
    }

    /// Ends a call to `callee`. Returns whether the caller was still waiting.
    pub fn reply(&mut self, callee: AgentId, call: Id, outcome: &Outcome<Payload>) -> bool {
        if let Some(mut step) = self
            .table
            .waiting_for(WaitKey::Call(callee, call))
            .find_map(|step| self.still_waiting(step))
        {
            self.abandon_wait(&mut step);
            self.end_wait(step, bounded(outcome));
            return true;
        }
        match self.get(&RecordKey::Request(callee, call)) {
            Some(Record::Request(request)) if request.outcome.is_none() => {
                self.remove(RecordKey::Message(callee, request.message));
                let retention = match &request.method {
                    Some(method) if self.agent(callee).is_query(method) => QUERY_RETENTION,
                    _ => CALL_RETENTION,
                };
                self.put(Record::Request(Arc::new(RequestRecord {
                    outcome: Some(bounded(outcome)),
                    due: self.now.after(retention),
                    ..Arc::unwrap_or_clone(request)
                })));
                true
            }
            _ => false,
        }
    }

    pub fn join(&mut self, step: &mut StepRecord, name: &AgentName) -> Result<()> {
        let other = self.find(&self.agent(step.agent).namespace, name)?;
        if self.agent(other).is_finished() {
            self.conclude(step, self.join_outcome(other));
        } else {
            self.check_cycle(step.agent, other, StepKind::Join)?;
            self.start_wait(step, StepWait::Join(other), None);
        }
        Ok(())
    }

    /// The outcome of a step that joins this agent. It never has the error code `cancelled`, which would
    /// tell the joining program that it was cancelled itself.
    pub fn join_outcome(&self, id: AgentId) -> Outcome {
        let agent = self.agent(id);
        if agent.phase == AgentPhase::Completed {
            return Ok(StepResult::Value(
                agent
                    .result
                    .as_deref()
                    .cloned()
                    .unwrap_or_else(Payload::null),
            ));
        }
        let cause = agent
            .phase_cause
            .as_ref()
            .map_or("", |cause| &cause.message);
        let message = format!("agent {} is {}: {cause}", agent.name, agent.state());
        Err(StepError::new(Reason::StepFailed, &message))
    }
}
