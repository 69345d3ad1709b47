//! Finds the fields of a call that get recorded. Names are left alone because they identify things,
//! and a step's input and command because only a digest and a preview are kept.

use super::SecretMask;
use crate::agent::{Action, AgentCall, FinishBody};

impl AgentCall {
    /// Whether the call may have values that its program can read back.
    pub fn records_values(&self) -> bool {
        match self {
            Self::Step(step) => step.action.is_some(),
            Self::Query(query) => query.reply.is_some(),
            Self::Finish(_) | Self::Stash(_) | Self::Complete(_) => true,
            _ => false,
        }
    }
}

impl SecretMask {
    /// Masks the fields that only people and other programs read.
    pub fn texts(&self, call: &mut AgentCall) {
        let texts: Vec<&mut String> = match call {
            _ if self.is_empty() => return,
            AgentCall::Finish(finish) => {
                let work = finish.outside_work.iter_mut().flatten();
                let texts = work.flat_map(|it| it.description.iter_mut().chain(&mut it.note));
                let kinds = finish.error.iter_mut().flat_map(|error| &mut error.kind);
                Vec::from_iter(kinds.chain(texts))
            }
            AgentCall::Step(step) => match &mut step.action {
                Some(Action::Job(spec) | Action::Sweep(spec)) => return self.json_in_place(spec),
                Some(Action::Reply(reply)) => Vec::from_iter(&mut reply.error),
                Some(Action::Approval(approval)) => vec![&mut approval.prompt],
                Some(Action::Spawn(spawn)) => Vec::from_iter(spawn.command.iter_mut().flatten()),
                _ => return,
            },
            AgentCall::Stash(stash) => {
                let errors = stash.turn.iter_mut().flat_map(|turn| &mut turn.error);
                Vec::from_iter(errors.flat_map(|it| it.kind.iter_mut().chain([&mut it.message])))
            }
            AgentCall::Fail(fail) => vec![&mut fail.message],
            AgentCall::Query(query) => {
                Vec::from_iter(query.reply.iter_mut().flat_map(|reply| &mut reply.error))
            }
            _ => return,
        };
        texts.into_iter().for_each(|text| self.text(text));
    }

    /// Masks the other fields for good, for servers that cannot encrypt them.
    pub fn values(&self, call: &mut AgentCall) {
        let value = match call {
            AgentCall::Finish(finish) => {
                self.finish_effects(finish);
                finish.result.as_mut()
            }
            AgentCall::Step(step) => {
                if let Some(action) = &mut step.action {
                    self.action_value(action);
                }
                None
            }
            AgentCall::Stash(stash) => stash.state.as_mut(),
            AgentCall::Complete(complete) => complete.result.as_mut(),
            AgentCall::Query(query) => query.reply.as_mut().and_then(|it| it.result.as_mut()),
            _ => None,
        };
        if let Some(value) = value {
            self.json_in_place(value);
        }
    }

    fn finish_effects(&self, finish: &mut FinishBody) {
        if let Some(error) = &mut finish.error {
            self.text(&mut error.message);
        }
        let values = finish.set.iter_mut().flatten();
        let bodies = finish.send.iter_mut().flatten().map(|send| &mut send.body);
        for json in values.flat_map(|set| &mut set.value).chain(bodies) {
            self.json_in_place(json);
        }
    }

    /// Masks the value that an action carries.
    pub fn action_value(&self, action: &mut Action) {
        let value = match action {
            Action::Send(send) => Some(&mut send.body),
            Action::Publish(publish) => Some(&mut publish.body),
            Action::Call(call) => Some(&mut call.body),
            Action::Set(set) => set.value.as_mut(),
            Action::Reply(reply) => reply.result.as_mut(),
            Action::Approval(approval) => approval.details.as_mut(),
            Action::Spawn(spawn) => spawn.input.as_mut(),
            Action::Job(_)
            | Action::Sweep(_)
            | Action::Sleep(_)
            | Action::Command(_)
            | Action::Subscribe(_)
            | Action::Unsubscribe(_)
            | Action::Receive(_)
            | Action::Join(_)
            | Action::Cancel(_)
            | Action::Timer(_)
            | Action::Get(_)
            | Action::Fork(_)
            | Action::Adopt(_)
            | Action::Watch(_) => None,
        };
        if let Some(value) = value {
            self.json_in_place(value);
        }
    }
}
