//! Queries: calls of methods that the program has declared read-only. They wait in the mailbox, where
//! no `receive` takes them, and the program answers them outside its journal.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{AgentId, Id, Reason};

use super::finish::Outcome;
use super::{Draft, Result, reject};
use crate::limits::QUERY_METHODS_MAX;
use crate::name::check_name;
use crate::{
    AgentRecord, AgentTable, MessageRecord, Payload, RecordKey, ReplayStage, StepRecord, StepState,
    Text,
};

impl AgentRecord {
    /// Whether the program has declared this method read-only.
    pub fn is_query(&self, method: &str) -> bool {
        self.queries
            .as_ref()
            .is_some_and(|names| names.contains(method))
    }

    /// Whether a message is a call of a read-only method.
    pub(crate) fn is_query_call(&self, message: &MessageRecord) -> bool {
        message.call.is_some()
            && message
                .subject
                .as_ref()
                .is_some_and(|method| self.is_query(method))
    }
}

impl AgentTable {
    /// The oldest unanswered query, unless the current run is still replaying its journal.
    pub fn next_query(&self, agent: &AgentRecord) -> Option<&Arc<MessageRecord>> {
        let run = agent.run.as_ref()?;
        if run.stopping || !(run.replay == ReplayStage::Done || run.idled) {
            return None;
        }
        self.messages(agent.id)
            .find(|message| agent.is_query_call(message))
    }
}

impl Draft<'_> {
    pub fn queued_queries(&self, id: AgentId) -> Vec<Arc<MessageRecord>> {
        let agent = self.agent(id);
        if agent.queries.is_none() {
            return Vec::new();
        }
        let messages = self.table.messages(id);
        Vec::from_iter(messages.filter(|it| agent.is_query_call(it)).cloned())
    }

    /// Whether a wait began under an earlier program. The current one may then have read-only methods
    /// that it has had no run to declare.
    pub fn waits_across_upgrade(&self, id: AgentId) -> bool {
        let current = self.agent(id).epochs.current;
        let steps = self.open_steps(id);
        steps.iter().any(|step| step.replay.epoch < current)
    }

    pub fn declare_queries(&mut self, id: AgentId, methods: &[Text]) -> Result<()> {
        if methods.len() > QUERY_METHODS_MAX {
            let message = format!(
                "the program has {} read-only methods; declare at most {QUERY_METHODS_MAX}",
                methods.len()
            );
            return reject(Reason::LimitReached, message);
        }
        for method in methods {
            check_name("method", method)?;
        }
        let mut ordinary = self.queued_queries(id);
        let names = BTreeSet::from_iter(methods.iter().cloned());
        self.update(id, |agent| {
            agent.queries = (!names.is_empty()).then(|| Arc::new(names));
        });
        ordinary.retain(|message| !self.agent(id).is_query_call(message));
        for message in &ordinary {
            self.remove(RecordKey::Message(id, message.id));
        }
        self.return_messages(ordinary);
        self.reclaim_queries(id);
        Ok(())
    }

    /// Takes queries back from `receive` steps that the program has not read. A receive that waits across
    /// an upgrade takes the call that wakes the agent, before the new program can declare the method.
    ///
    /// The run is then replaced, because its history lists those steps as finished. That is impossible
    /// for an external agent, and would cut short a cleanup.
    fn reclaim_queries(&mut self, id: AgentId) {
        let (table, agent) = (self.table, self.agent(id));
        if agent.external || agent.is_ending() {
            return;
        }
        let holders = Vec::from_iter(table.steps(id).filter(|step| {
            step.blocked.is_none()
                && (step.receiver.is_some() || step.undelivered)
                && step.message().is_some_and(|it| agent.is_query_call(it))
        }));
        if holders.is_empty() {
            return;
        }
        let mut calls = Vec::new();
        for step in holders {
            calls.extend(step.message().cloned());
            if step.receiver.is_some() {
                self.set_aside_until_requested(step);
            } else {
                // An older data format did not keep the subject, so the replay must start the wait again.
                let mut step = StepRecord::clone(step);
                step.enter(StepState::Retrying);
                self.put_step(step);
            }
        }
        self.return_messages(calls);
        self.update_run(id, |run| run.replace = true);
    }

    /// Ignores other calls, whose replies must be in the journal, and queries that have ended.
    pub fn answer_query(&mut self, id: AgentId, call: Id, outcome: &Outcome<Payload>) {
        let queued = self.queued_queries(id);
        if queued.iter().any(|message| message.call == Some(call)) {
            self.reply(id, call, outcome);
        }
    }
}
