//! The parts of records and calls that divergence checks use.

use prism_types::is_default;
use serde::{Deserialize, Serialize};

use crate::Text;

/// Numbers the versions of an agent's program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramEpochs {
    /// Rises with each upgrade and accepted divergence. 0 if the program predates the checks.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub current: u32,
    /// An operator has waived the steps of earlier epochs.
    #[serde(rename = "a", default, skip_serializing_if = "is_default")]
    pub accepted: u32,
    /// The short digest of the version that the program gave to `start`, or 0.
    #[serde(rename = "v", default, skip_serializing_if = "is_default")]
    pub version: u32,
}

/// Whether a replay must request a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplayRule {
    /// The server or host was too old for the program to declare it.
    #[default]
    #[serde(rename = "u")]
    Undeclared,
    /// A replay must request the step.
    #[serde(rename = "r")]
    Required,
    /// The program keeps its own progress.
    #[serde(rename = "s")]
    Skippable,
    /// Not required until a run requests the step again.
    #[serde(rename = "w")]
    Waived,
}

/// A step's rule, and the program that recorded it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(ReplayRule, u32)", into = "(ReplayRule, u32)")]
pub struct ReplayMark {
    /// The rule.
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
    /// The result of a patch marker, which the tracker sets to false within older history.
    pub patch: Option<bool>,
    /// The labels of the program's local steps, if known.
    pub defined: Option<Vec<Text>>,
    /// Whether steps of an earlier program lie ahead. Set by the tracker.
    pub inserted: bool,
}

/// How far a run's replay is, for the next leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReplayStage {
    /// The run has requested no step.
    Fresh,
    /// Only the leader that served the run knows which steps it has requested.
    Begun,
    /// The run has reached the end of its journal.
    #[default]
    Done,
}

/// A fact about a run's replay to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayUpdate {
    /// Sets [`ProgramEpochs::version`].
    Version(u32),
    /// The replay has reached a stage.
    Stage(ReplayStage),
    /// Replaces a run whose replay cannot be checked after a leader change.
    Restart,
    /// Parks the agent.
    Diverged(Box<Divergence>),
}

/// The point at which a run left its recorded path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Divergence {
    /// The step that the run did not request.
    pub recorded: StepSummary,
    /// The call that the run made instead.
    pub requested: StepSummary,
    /// Whether another version of the program may have recorded the step.
    pub upgraded: bool,
}

/// One side of a [`Divergence`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepSummary {
    /// The step's kind, `stash` or `complete`.
    pub kind: Text,
    /// The name of the step, or of a stash's fiber.
    pub name: Text,
    /// The start of the input.
    pub preview: Option<Text>,
}
