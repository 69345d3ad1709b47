//! Types for detecting replay divergence: a restarted agent requesting steps that differ from those in its journal.

use prism_types::is_default;
use serde::{Deserialize, Serialize};

use crate::{Payload, Text};

/// Version counters (epochs) of an agent's program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramEpochs {
    /// Rises with each upgrade and accepted divergence. 0 if the program predates the checks.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub current: u32,
    /// An operator has accepted a divergence, so steps from epochs below this one need not be replayed.
    #[serde(rename = "a", default, skip_serializing_if = "is_default")]
    pub accepted: u32,
    /// The short digest of the version that the program gave to `start`, or 0.
    #[serde(rename = "v", default, skip_serializing_if = "is_default")]
    pub version: u32,
}

/// Whether a replay must request a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplayRule {
    /// No rule was declared, because the server or host predates replay rules.
    #[default]
    #[serde(rename = "u")]
    Undeclared,
    /// A replay must request the step.
    #[serde(rename = "r")]
    Required,
    /// A replay may skip the step, because the program tracks its own progress.
    #[serde(rename = "s")]
    Skippable,
    /// Not required until a run requests the step again.
    #[serde(rename = "w")]
    Waived,
}

/// A step's replay rule, and the program epoch that recorded the step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(ReplayRule, u32)", into = "(ReplayRule, u32)")]
pub struct ReplayMark {
    /// Whether a replay must request the step.
    pub rule: ReplayRule,
    /// See [`ProgramEpochs::current`].
    pub epoch: u32,
}

impl From<(ReplayRule, u32)> for ReplayMark {
    fn from((rule, epoch): (ReplayRule, u32)) -> Self {
        Self { rule, epoch }
    }
}

impl From<ReplayMark> for (ReplayRule, u32) {
    fn from(mark: ReplayMark) -> Self {
        (mark.rule, mark.epoch)
    }
}

impl ReplayMark {
    pub(crate) fn is_waived(self, epochs: ProgramEpochs) -> bool {
        match self.rule {
            ReplayRule::Skippable => false,
            ReplayRule::Waived => true,
            ReplayRule::Undeclared | ReplayRule::Required => self.epoch < epochs.accepted,
        }
    }
}

/// The options of a step request that concern replays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplayOptions {
    /// The rule to record.
    pub rule: ReplayRule,
    /// Set if the step is a patch marker (`prism.patched`), and holds its result. The tracker sets
    /// it to false while replaying steps of an older program version.
    pub patch: Option<bool>,
    /// The labels of the program's local steps, if known.
    pub defined: Option<Vec<Text>>,
    /// Whether steps recorded by an earlier program version remain to be replayed. Set by the tracker.
    pub inserted: bool,
    /// Set by the tracker if an operator has skipped the step in this old iteration.
    pub skipped: Option<SkippedStep>,
}

/// A step that an upgrade added, and that does not run between two recorded receives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedStep {
    /// The step's name without digests and numbers.
    pub labels: Text,
    /// The inline result to record, if the operator gave one.
    pub result: Option<Payload>,
}

/// Progress of a run's replay, persisted for use after a leader change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReplayStage {
    /// The run has requested no step.
    Fresh,
    /// The replay is in progress. Only the leader that served the run knows which steps it has requested.
    Begun,
    /// The run has reached the end of its journal.
    #[default]
    Done,
}

/// A change to a run's replay state that must be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayUpdate {
    /// Sets [`ProgramEpochs::version`].
    Version(u32),
    /// The replay has reached a stage.
    Stage(ReplayStage),
    /// Replaces a run whose replay cannot be checked after a leader change.
    Restart,
    /// The replay diverged. Parks the agent until an operator resumes it.
    Diverged(Box<Divergence>),
}

/// The first mismatch between a run's calls and the recorded steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Divergence {
    /// The step that the run did not request.
    pub recorded: StepSummary,
    /// The call that the run made instead.
    pub requested: StepSummary,
    /// Whether another version of the program may have recorded the step.
    pub upgraded: bool,
    /// Whether the call is a step that an upgrade added between two recorded receives.
    #[serde(default, skip_serializing_if = "is_default")]
    pub added: bool,
}

/// The recorded step or the requested call in a [`Divergence`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepSummary {
    /// The step's kind, `stash` or `complete`.
    pub kind: Text,
    /// The step's name. For a `stash` (checkpoint) call, the name of the fiber being saved.
    pub name: Text,
    /// The start of the input.
    pub preview: Option<Text>,
}
