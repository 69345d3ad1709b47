//! Classifies a request for a `receive` that was set aside. The request either replays the start of the
//! step or polls for a message, and only a poll may take one.

use std::collections::BTreeMap;

use super::ReplayStage;
use crate::{AgentRecord, AgentTable, ProgramCall, Text};

#[derive(Debug)]
enum Progress {
    Unseen,
    /// The run has requested the step, with this token.
    Requested(Option<Text>),
    /// The run has replayed a wait for the step.
    Raced,
}

/// The receives that were set aside before this leader saw the run.
#[derive(Debug)]
pub(super) struct SetAsideReceives {
    steps: BTreeMap<Text, Progress>,
    /// Whether an earlier leader may have served the waits.
    inherited: bool,
}

impl SetAsideReceives {
    pub fn new(table: &AgentTable, agent: &AgentRecord) -> Self {
        let steps = table
            .open_steps(agent.id)
            .filter(|step| step.is_set_aside());
        Self {
            steps: steps
                .map(|step| (step.name.clone(), Progress::Unseen))
                .collect(),
            inherited: agent.replay_stage() != ReplayStage::Fresh,
        }
    }

    /// Sets [`crate::StepOptions::polls`].
    pub fn observe(&mut self, call: &mut ProgramCall) {
        match call {
            ProgramCall::Begin(begin) => {
                begin.options.polls = self.is_poll(&begin.name, begin.token.as_ref())
            }
            ProgramCall::Wait(names) => {
                for name in names.iter() {
                    if let Some(progress) = self.steps.get_mut(name) {
                        *progress = Progress::Raced;
                    }
                }
            }
            _ => {}
        }
    }

    fn is_poll(&mut self, name: &str, token: Option<&Text>) -> bool {
        let Some(progress) = self.steps.get_mut(name) else {
            return false;
        };
        match progress {
            Progress::Unseen => {
                *progress = Progress::Requested(token.cloned());
                false
            }
            Progress::Requested(first) => {
                self.inherited && (token.is_none() || token != first.as_ref())
            }
            Progress::Raced => true,
        }
    }
}
