//! Messages and topics.

use std::sync::Arc;

use prism_types::{AgentId, Id, Millis, Name, Reason};

use super::{Draft, Result, check_limit, reject};
use crate::limits::{MAILBOX_MAX, SUBSCRIBERS_MAX, SUBSCRIPTIONS_MAX};
use crate::name::check_name;
use crate::query::of_agent;
use crate::table::WaitKey;
use crate::{
    AgentName, AgentPhase, MessageRecord, NewMessage, Payload, Record, RecordKey, StepRecord,
    StepResult, StepWait, Subscription, Text,
};

impl Draft<'_> {
    pub fn send(
        &mut self,
        namespace: &Name,
        from: Option<&AgentName>,
        new: &NewMessage,
    ) -> Result<u64> {
        let to = self.find_or_create(namespace, &new.to)?;
        self.post(to, from, new.subject.as_ref(), &new.body, None)
    }

    /// Gives a message to the earliest matching receiver, or else to the mailbox. Returns its id.
    pub fn post(
        &mut self,
        to: AgentId,
        from: Option<&AgentName>,
        subject: Option<&Text>,
        body: &Payload,
        call: Option<Id>,
    ) -> Result<u64> {
        self.post_tagged(to, from, subject, body, call, None)
    }

    pub fn post_tagged(
        &mut self,
        to: AgentId,
        from: Option<&AgentName>,
        subject: Option<&Text>,
        body: &Payload,
        call: Option<Id>,
        task: Option<Box<crate::TaskTag>>,
    ) -> Result<u64> {
        if let Some(subject) = subject {
            check_name("subject", subject)?;
        }
        let agent = self.agent(to);
        // A failed agent keeps its mail for a resume, but a caller should not wait for that.
        if agent.is_finished() && (call.is_some() || !agent.can_continue()) {
            return self.wrong_state(to, "receive messages");
        }
        let is_query = call.is_some() && subject.is_some_and(|method| agent.is_query(method));
        let receiver = self.receiver(to, subject).filter(|_| !is_query);
        let wakes = agent.phase == AgentPhase::Waiting
            && call.is_some()
            && receiver.is_none()
            && (is_query || self.waits_across_upgrade(to));
        if receiver.is_none() {
            if agent.counts.messages >= MAILBOX_MAX {
                return reject(
                    Reason::MailboxFull,
                    format!(
                        "agent {} has {MAILBOX_MAX} unread messages; send again once it has received some",
                        agent.name
                    ),
                );
            }
            self.check_memory(&agent.namespace)?;
        }
        if wakes || self.agent(to).is_dormant() {
            self.set_phase(to, AgentPhase::Active, None);
        }
        let id = self.next_sequence(to);
        let message = Arc::new(MessageRecord {
            agent: to,
            id,
            from: from.cloned(),
            subject: subject.cloned(),
            body: body.clone(),
            call,
            task,
        });
        match receiver {
            Some(step) => self.end_wait(step, Ok(StepResult::Message(message))),
            None => self.put(Record::Message(message)),
        }
        Ok(id)
    }

    fn receiver(&self, to: AgentId, subject: Option<&Text>) -> Option<StepRecord> {
        let first = |subject| {
            self.table
                .home(to)
                .waiting_for(WaitKey::Message(to, subject))
                .filter_map(|step| self.still_waiting(step))
                .find(|step| !step.is_set_aside())
        };
        [None, subject.cloned()]
            .into_iter()
            .filter_map(first)
            .min_by_key(|step| match step.wait.as_deref() {
                Some(StepWait::Message { order, .. }) => *order,
                _ => u64::MAX,
            })
    }

    /// Puts unread messages back in their places, even if the mailbox is full. Drops ended calls.
    pub fn return_messages(&mut self, mut messages: Vec<Arc<MessageRecord>>) {
        messages.sort_by_key(|message| message.id);
        messages.dedup_by_key(|message| message.id);
        for message in messages {
            if message
                .call
                .is_some_and(|call| !self.awaits_reply(message.agent, call, message.id))
            {
                continue;
            }
            let is_query = self.agent(message.agent).is_query_call(&message);
            let receiver = self.receiver(message.agent, message.subject.as_ref());
            match receiver.filter(|_| !is_query) {
                Some(step) => self.end_wait(step, Ok(StepResult::Message(message))),
                None => self.put(Record::Message(message)),
            }
        }
    }

    /// Whether a caller still waits for the reply to message `id`. The call id alone is not enough,
    /// because a retry reuses it with a new message.
    fn awaits_reply(&self, callee: AgentId, call: Id, id: u64) -> bool {
        let mut callers = self.table.waiting_for(WaitKey::Call(callee, call));
        self.table.home(callee).open_requests.contains(&(callee, call))
            || callers.any(|step| matches!(step.wait.as_deref(), Some(StepWait::Call { message, .. }) if *message == id))
    }

    pub fn oldest_message(
        &self,
        id: AgentId,
        subject: Option<&Text>,
    ) -> Option<Arc<MessageRecord>> {
        let remaining = |number: u64| match self.get(&RecordKey::Message(id, number))? {
            Record::Message(message) if !self.agent(id).is_query_call(&message) => Some(message),
            _ => None,
        };
        match subject {
            None => self
                .table
                .messages(id)
                .find_map(|message| remaining(message.id)),
            Some(subject) => self
                .table
                .home(id)
                .subjects
                .range((id, subject.clone(), 0)..=(id, subject.clone(), u64::MAX))
                .find_map(|(_, _, number)| remaining(*number)),
        }
    }

    pub fn receive(
        &mut self,
        step: &mut StepRecord,
        subject: Option<&Text>,
        timeout: Option<Millis>,
    ) -> Result<()> {
        let id = step.agent;
        if let Some(subject) = subject {
            check_name("subject", subject)?;
        }
        if let Some(message) = self.oldest_message(id, subject) {
            self.remove(RecordKey::Message(id, message.id));
            self.conclude(step, Ok(StepResult::Message(message)));
        } else {
            let wait = StepWait::Message {
                subject: subject.cloned(),
                order: self.next_sequence(id),
            };
            self.start_wait(step, wait, timeout);
        }
        Ok(())
    }

    pub fn publish(
        &mut self,
        namespace: &Name,
        from: Option<&AgentName>,
        topic: &Text,
        body: &Payload,
    ) -> Result<u32> {
        check_name("topic", topic)?;
        let mut delivered = 0;
        for to in self.table.subscribers(namespace, topic) {
            let agent = self.agent(to);
            let keeps_mail = agent.can_continue() && agent.counts.messages < MAILBOX_MAX;
            if !agent.is_finished() || keeps_mail {
                self.post(to, from, Some(topic), body, None)?;
                delivered += 1;
            }
        }
        Ok(delivered)
    }

    pub fn subscribe(&mut self, id: AgentId, topic: &Text) -> Result<()> {
        check_name("topic", topic)?;
        if self
            .get(&RecordKey::Subscription(id, topic.clone()))
            .is_some()
        {
            return Ok(());
        }
        let namespace = self.agent(id).namespace.clone();
        check_limit(
            self.table.subscribers(&namespace, topic).count(),
            SUBSCRIBERS_MAX,
            "subscribers of a topic",
            "use several topics",
        )?;
        check_limit(
            of_agent(&self.table.home(id).subscriptions, id).count(),
            SUBSCRIPTIONS_MAX,
            "subscriptions of an agent",
            "unsubscribe from a topic",
        )?;
        self.put(Record::Subscription(Arc::new(Subscription {
            agent: id,
            namespace,
            topic: topic.clone(),
        })));
        Ok(())
    }
}
