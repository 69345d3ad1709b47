//! Tells a poll of a `receive` that lost a wait from the replay of its start.

use std::collections::BTreeMap;

use prism_types::AgentId;

use crate::{AgentTable, ProgramCall, Text};

/// The receives that earlier runs set aside, and whether this run has named each.
#[derive(Debug)]
pub(super) struct SetAsideReceives(BTreeMap<Text, bool>);

impl SetAsideReceives {
    pub fn new(table: &AgentTable, agent: AgentId) -> Self {
        let steps = table.open_steps(agent).filter(|step| step.is_set_aside());
        Self(steps.map(|step| (step.name.clone(), false)).collect())
    }

    /// Sets [`crate::StepOptions::repeated`].
    pub fn observe(&mut self, call: &mut ProgramCall) {
        match call {
            ProgramCall::Begin(begin) => begin.options.repeated = self.visit(&begin.name),
            ProgramCall::Wait(names) => {
                for name in names.iter() {
                    self.visit(name);
                }
            }
            _ => {}
        }
    }

    /// Returns whether the run had already named the step.
    fn visit(&mut self, name: &str) -> bool {
        self.0
            .get_mut(name)
            .is_some_and(|named| std::mem::replace(named, true))
    }
}
