//! Hides a task's position in its job, so that its result is valid at any other position.

use serde::{Deserialize, Serialize};

use super::TaskKeys;
use crate::{JobSpec, Work};

/// The variables with a task's position that a stage's tasks cannot read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HiddenPosition {
    /// Hides [`Self::INDEX`].
    pub index: bool,
    /// Hides [`Self::COUNT`].
    pub count: bool,
}

impl HiddenPosition {
    /// The variable with a task's index.
    pub const INDEX: &str = "PRISM_TASK_INDEX";
    /// The variable with the number of tasks.
    pub const COUNT: &str = "PRISM_TASK_COUNT";
    /// Hides both variables.
    pub const ALL: Self = Self {
        index: true,
        count: true,
    };

    /// Hides the variables that the commands, lines and variables of a spec do not mention. The
    /// caller adds its files.
    pub fn in_spec(spec: &JobSpec) -> Self {
        // An image that the cluster built usually contains the program.
        if spec.image.built().is_some() || are_shards(spec) || !TaskKeys::exist_for(spec) {
            return Self::default();
        }
        let texts = serde_json::to_vec(&(&spec.work, &spec.env, &spec.attached.start));
        texts.map_or(Self::default(), |texts| Self::ALL.with_text(&texts))
    }

    /// Reveals the variables that a text or a program mentions.
    #[must_use]
    pub fn with_text(self, bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        Self {
            index: self.index && !text.contains(Self::INDEX),
            count: self.count && !text.contains(Self::COUNT),
        }
    }

    /// The hidden variables, each with its replacement. A program could fall back to a default if
    /// the variable were unset, whereas parsing this text fails and shows the fix.
    pub(crate) fn replacements(self) -> impl Iterator<Item = (&'static str, String)> {
        let variables = [(Self::INDEX, self.index), (Self::COUNT, self.count)];
        let hidden = variables.into_iter().filter(|(_, is_hidden)| *is_hidden);
        hidden.map(|(name, _)| (name, format!("mention-{name}-in-the-stage-to-use-it")))
    }
}

/// Whether the tasks differ only in their position.
pub(super) fn are_shards(spec: &JobSpec) -> bool {
    matches!(spec.work, Work::Array { .. }) && spec.project.repeat == 0
}
