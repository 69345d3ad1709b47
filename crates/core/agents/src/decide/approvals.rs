//! Answers and expires approvals.

use std::sync::Arc;

use prism_types::{AgentId, Reason};

use super::{Draft, Result, reject};
use crate::limits::APPROVAL_RETENTION;
use crate::name::check_text;
use crate::table::WaitKey;
use crate::{
    ApprovalAnswer, ApprovalOutcome, CommandReply, Record, RequestRecord, StepRecord, StepResult,
};

impl Draft<'_> {
    pub fn answer(&mut self, agent: AgentId, answer: &ApprovalAnswer) -> Result {
        let id = answer.id;
        check_text("comment", answer.comment.as_deref().unwrap_or(""))?;
        if let Some(step) = self.table.waiting_for(WaitKey::Approval(agent, id)).next() {
            if step.due.is_some_and(|due| due <= self.now) {
                return reject(
                    Reason::Conflict,
                    format!("approval {id} is already expired"),
                );
            }
            let result = self.record_answer(agent, answer.clone());
            self.end_wait(StepRecord::clone(step), Ok(result));
            return Ok(CommandReply::Answered(answer.clone()));
        }
        let Some(Ok(StepResult::Approval(first))) = self
            .table
            .request(agent, id)
            .and_then(|request| request.outcome.clone())
        else {
            return reject(
                Reason::NotFound,
                format!(
                    "agent {} has no pending or recent approval {id}",
                    self.agent(agent).name
                ),
            );
        };
        if first.outcome == answer.outcome {
            return Ok(CommandReply::Answered(*first));
        }
        let by = first.by.map(|by| format!(" by {by}")).unwrap_or_default();
        reject(
            Reason::Conflict,
            format!("approval {id} is already {}{by}", first.outcome),
        )
    }

    pub fn expire_approval(&mut self, step: &StepRecord) -> StepResult {
        let answer = ApprovalAnswer {
            id: step.effect_key,
            outcome: ApprovalOutcome::Expired,
            by: None,
            comment: None,
        };
        self.record_answer(step.agent, answer)
    }

    fn record_answer(&mut self, agent: AgentId, answer: ApprovalAnswer) -> StepResult {
        let id = answer.id;
        let result = StepResult::Approval(Box::new(answer));
        self.put(Record::Request(Arc::new(RequestRecord {
            agent,
            id,
            method: None,
            message: 0,
            outcome: Some(Ok(result.clone())),
            due: self.now.after(APPROVAL_RETENTION),
            task: None,
        })));
        result
    }
}
