//! Checks a program's actions against the rights in its spec. Admission checks those of jobs.

use prism_agents::{StepAction, StepKind};
use prism_api::agent::{Action, FinishBody};
use prism_state::{AgentNeed, State};

use crate::service::find;
use crate::{AgentService, CallContext, Result};

impl AgentService {
    /// Returns the failure to record instead of a forbidden action. A replay then has the same
    /// outcome after the rights have changed.
    pub(crate) async fn refuse_action(
        &self,
        context: &CallContext,
        action: &Action,
    ) -> Result<Option<StepAction>> {
        let Some((kind, need)) = need_of(action) else {
            return Ok(None);
        };
        let check = |s: &State| {
            find(s, context.caller.agent).map(|agent| s.check_agent_right(agent, need).err())
        };
        let refusal = self.control.read(check).await?;
        Ok(refusal.map(|error| StepAction::Rejected(kind, error.into())))
    }

    /// Checks the key writes and messages that commit with a local step.
    pub(crate) async fn check_writes(
        &self,
        context: &CallContext,
        body: &FinishBody,
    ) -> Result<()> {
        if body.set.is_none() && body.send.is_none() {
            return Ok(());
        }
        let check = |s: &State| -> Result<()> {
            let agent = find(s, context.caller.agent)?;
            for set in body.set.iter().flatten() {
                s.check_agent_right(agent, AgentNeed::Key(&set.key))?;
            }
            for send in body.send.iter().flatten() {
                s.check_agent_right(agent, AgentNeed::Agent(&send.to))?;
            }
            Ok(())
        };
        self.control.read(check).await
    }
}

fn need_of(action: &Action) -> Option<(StepKind, AgentNeed<'_>)> {
    Some(match action {
        Action::Send(send) => (StepKind::Send, AgentNeed::Agent(&send.to)),
        Action::Call(call) => (StepKind::Call, AgentNeed::Agent(&call.to)),
        Action::Join(join) => (StepKind::Join, AgentNeed::Agent(&join.agent)),
        Action::Spawn(spawn) => (StepKind::Spawn, AgentNeed::Spawn(&spawn.name)),
        Action::Fork(fork) => (StepKind::Fork, AgentNeed::Spawn(&fork.name)),
        Action::Publish(to) => (StepKind::Publish, AgentNeed::Topic(&to.topic)),
        Action::Subscribe(to) => (StepKind::Subscribe, AgentNeed::Topic(&to.topic)),
        Action::Get(get) => (StepKind::Get, AgentNeed::Key(&get.key)),
        Action::Set(set) => (StepKind::Set, AgentNeed::Key(&set.key)),
        Action::Watch(watch) => (StepKind::Watch, AgentNeed::Key(&watch.key)),
        Action::Job(_)
        | Action::Sweep(_)
        | Action::Sleep(_)
        | Action::Command(_)
        | Action::Unsubscribe(_)
        | Action::Receive(_)
        | Action::Reply(_)
        | Action::Approval(_)
        | Action::Cancel(_)
        | Action::Adopt(_)
        | Action::Timer(_) => return None,
    })
}
