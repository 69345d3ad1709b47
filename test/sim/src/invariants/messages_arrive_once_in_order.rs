//! Invariant: an agent receives each sender's messages in order, without gaps or duplicates, and a
//! replayed step returns the same message.

use std::collections::BTreeMap;

use prism_agents::{AgentId, MessageRecord, Payload};

use super::CheckResult;

/// Each agent's received messages, by script position.
#[derive(Debug, Default)]
pub struct ReceivedMessages(BTreeMap<AgentId, BTreeMap<u8, MessageRecord>>);

impl ReceivedMessages {
    pub(crate) fn on_receive(&mut self, position: u8, message: &MessageRecord) -> CheckResult {
        let received = self.0.entry(message.agent).or_default();
        let first = received.entry(position).or_insert_with(|| message.clone());
        if first != message {
            return Err(format!(
                "a step received {first:?}, and {message:?} on replay"
            ));
        }
        let number = received
            .range(..=position)
            .filter(|(_, other)| other.from == message.from)
            .count();
        if message.body == Payload::of(&number.to_string()) {
            return Ok(());
        }
        Err(format!(
            "expected the sender's message {number}, but got {message:?}"
        ))
    }
}
