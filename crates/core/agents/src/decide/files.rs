//! Records reports about a run's files.

use prism_types::{AgentId, is_default};

use super::Draft;
use crate::{AgentCause, AgentFiles, AgentReason, CommandReply, FileReport, StepState, Text};

const WARNINGS_MAX: usize = 20;
const WARNING_CHARS_MAX: usize = 300;

impl Draft<'_> {
    pub fn report_files(&mut self, id: AgentId, report: &FileReport) -> CommandReply {
        match report {
            FileReport::Size { .. } if self.has_outdated_run(id) => {}
            FileReport::Size {
                bytes,
                exceeds_quota,
            } => self.update_files(id, |files| {
                files.outgrew_quota =
                    *exceeds_quota && (files.outgrew_quota || *bytes > files.bytes);
                files.bytes = *bytes;
            }),
            FileReport::Unchanged { committed, version } => {
                self.expect_unchanged(id, *committed, *version)
            }
            FileReport::Warnings(warnings) => self.update_files(id, |files| {
                for warning in warnings
                    .iter()
                    .take(WARNINGS_MAX)
                    .map(|text| one_line(text))
                {
                    if !files.warnings.contains(&warning) {
                        files.warnings.push(warning);
                    }
                }
                let excess = files.warnings.len().saturating_sub(WARNINGS_MAX);
                files.warnings.drain(..excess);
            }),
            FileReport::PartlySaved(name) => {
                if let Some(mut step) = self
                    .step(id, name)
                    .filter(|step| step.state == StepState::Running)
                {
                    step.partly_saved = true;
                    self.put_step(step);
                }
            }
            FileReport::QuotaExceeded(message) => {
                // After a resume, the program can delete files. It parks again if it adds any.
                self.update_files(id, |files| files.outgrew_quota = false);
                self.park(id, AgentCause::new(AgentReason::QuotaExceeded, message));
                return CommandReply::Held;
            }
        }
        CommandReply::Done
    }

    /// See [`crate::AgentRun::outdated`].
    pub fn has_outdated_run(&self, id: AgentId) -> bool {
        self.agent(id).run.as_ref().is_some_and(|run| run.outdated)
    }

    pub fn update_files(&mut self, id: AgentId, change: impl FnOnce(&mut AgentFiles)) {
        self.update(id, |agent| {
            let mut files = agent.files.take().unwrap_or_default();
            change(&mut files);
            agent.files = (!is_default(&files)).then_some(files);
        });
    }
}

/// Truncates a warning and replaces its control characters, because it contains untrusted file names.
fn one_line(text: &str) -> Text {
    let printable = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    String::from_iter(printable.take(WARNING_CHARS_MAX)).into()
}
