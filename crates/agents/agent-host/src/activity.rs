//! Tracks the unfinished steps and API calls of a running agent program. The host uses them to
//! decide when to save the agent's directory and when to suspend the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_api::agent::{Action, AgentCall, CancelStepsBody};
use prism_types::Millis;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::DropGuard;

use crate::command::CommandWatch;
use crate::timeouts::CommandStop;

#[derive(Default)]
pub(crate) struct RunActivity {
    /// The local steps and commands in progress.
    pub steps: BTreeMap<String, LocalStep>,
    /// Names of the steps that a call has locked in order to begin or finish them.
    pub locked_names: BTreeSet<String>,
    /// Names of the locked steps that a cancellation has matched since they were locked.
    pub cancelled_while_locked: BTreeSet<String>,
    /// The cancellations in progress.
    pub cancellations: Vec<Arc<CancelStepsBody>>,
    /// Incremented whenever a call starts or ends.
    pub epoch: u64,
    /// The epoch at which a client last disconnected during a call.
    pub last_disconnect: u64,
    /// The last warnings about unsaved files that the leader has received.
    pub warnings: Vec<String>,
    /// Whether any command has started that declares that it writes to the agent's directory.
    pub command_wrote: bool,
    /// Whether such a command left a process running. Changes between steps are then saved too.
    pub has_background_writer: bool,
    /// The calls in progress, by ID. The value lists the steps that the call awaits, or is `None`
    /// if the call prevents suspension.
    calls: BTreeMap<u64, Option<Vec<String>>>,
}

#[derive(Default)]
pub(crate) struct LocalStep {
    pub writes: Option<bool>,
    /// The exclusive permit to write to the agent's directory, if the step declared `writes`.
    pub permit: Option<Arc<OwnedSemaphorePermit>>,
    /// Whether the step's outcome is on its way to the leader.
    pub committing: bool,
    pub files: crate::step_files::StepFiles,
    /// Whether the step may have streamed output that needs flushing.
    pub streamed: bool,
    /// The idempotency key for the step's side effects. `None` if the step began before the daemon restarted.
    pub effect_key: Option<prism_types::Id>,
    /// `None` if the step began before the daemon restarted, and the servers predate data format 5.
    pub attempt: Option<prism_types::agent::StepAttempt>,
    pub command: Option<CommandWatch>,
    pub stop: CommandStop,
    pub cleanup: bool,
    pub timeout: Option<Millis>,
    /// Ends the task that enforces the timeout.
    pub timer: Option<DropGuard>,
}

impl RunActivity {
    /// Registers a call in progress and returns the ID for [`Self::end_call`].
    pub fn begin_call(&mut self, call: &AgentCall) -> u64 {
        self.epoch += 1;
        self.calls.insert(self.epoch, suspendable_steps(call));
        self.epoch
    }

    pub fn end_call(&mut self, id: u64) {
        self.epoch += 1;
        self.calls.remove(&id);
    }

    /// Returns the awaited steps if the program is blocked in suspendable waits and nothing else.
    pub fn awaited_steps(&self) -> Option<Vec<String>> {
        if !self.steps.is_empty() {
            return None;
        }
        let mut names = BTreeSet::<&String>::new();
        for steps in self.calls.values() {
            names.extend(steps.as_ref()?);
        }
        (!names.is_empty()).then(|| names.into_iter().cloned().collect())
    }

    /// Whether the program does nothing but finish this step, apart from waiting for others.
    pub fn is_alone(&self, name: &str) -> bool {
        self.steps.len() == 1
            && self.steps.get(name).is_some_and(|it| it.command.is_none())
            && self.calls.values().filter(|it| it.is_none()).count() == 1
    }

    /// Whether the directory may hold writes of a step whose outcome is about to be recorded.
    pub fn has_pending_commit(&self) -> bool {
        self.steps.values().any(|step| step.committing)
    }

    /// The name of the step that holds the writer permit.
    pub fn writer(&self) -> Option<String> {
        let found = self.steps.iter().find(|(_, step)| step.permit.is_some());
        found.map(|(name, _)| name.clone())
    }
}

fn suspendable_steps(call: &AgentCall) -> Option<Vec<String>> {
    match call {
        AgentCall::Step(step) if step.wait && step.suspend => match step.action {
            // The leader suspends only if the step is between attempts.
            None if step.backoff.is_some() => Some(vec![step.name.clone()]),
            None | Some(Action::Command(_)) => None,
            Some(_) => Some(vec![step.name.clone()]),
        },
        // The timeout of `wait` is not journalled, so it could not wake the agent.
        AgentCall::Wait(wait) if wait.timeout.is_none() && wait.suspend != Some(false) => {
            Some(wait.steps.clone())
        }
        // A query wakes the agent without a step.
        AgentCall::Query(query) if query.waits() => Some(Vec::new()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(activity: &mut RunActivity, name: &str, body: &str) -> u64 {
        activity.begin_call(&AgentCall::parse(name, body.as_bytes()).unwrap())
    }

    #[test]
    fn only_suspendable_waits_allow_a_suspension() {
        let mut activity = RunActivity::default();
        begin(&mut activity, "query", "{}");
        assert_eq!(activity.awaited_steps(), None);
        begin(&mut activity, "step", r#"{"name":"a","receive":{}}"#);
        begin(&mut activity, "wait", r#"{"steps":["a","b"]}"#);
        for (name, body) in [
            ("wait", r#"{"steps":["a"],"timeout":5}"#),
            ("wait", r#"{"steps":["a"],"suspend":false}"#),
            ("step", r#"{"name":"c","receive":{},"suspend":false}"#),
            ("step", r#"{"name":"c","command":{"argv":["true"]}}"#),
            ("checkpoint", ""),
        ] {
            let id = begin(&mut activity, name, body);
            assert_eq!(activity.awaited_steps(), None, "{body}");
            activity.end_call(id);
            assert_eq!(activity.awaited_steps().unwrap(), ["a", "b"]);
        }
        activity.steps.insert("local".into(), LocalStep::default());
        assert_eq!(activity.awaited_steps(), None);
    }
}
