//! The validated sandbox spec.

use std::collections::BTreeMap;

use prism_types::{Labels, Millis, Name, Resources};
use serde::{Deserialize, Serialize};

use crate::{ImageRef, IsolationSpec};

/// An isolated Linux that lives until it is deleted or its time is over.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SandboxSpec {
    /// Its name, if it has one; unique among the living.
    pub name: Option<Name>,
    /// Whose it is.
    pub namespace: Name,
    /// Root file system.
    pub image: ImageRef,
    /// A snapshot of another sandbox to start from.
    pub snapshot: Option<String>,
    /// What it is given, and limited to.
    pub resources: Resources,
    /// Most processes and threads.
    pub pids: u32,
    /// Environment of every exec.
    pub env: BTreeMap<String, String>,
    /// Its lease of life; it is deleted when this time after its creation (or the last extension) is over. `None`: for ever.
    pub timeout: Option<Millis>,
    /// For finding it again.
    pub labels: Labels,
    /// Free-form data of clients.
    #[serde(default, with = "prism_types::named::only")]
    pub annotations: Labels,
    /// `Sandbox` or `MicroVm`.
    #[serde(default, with = "prism_types::named::only")]
    pub isolation: IsolationSpec,
    /// Boots a microVM from the snapshot's disk and ignores its memory.
    #[serde(default, with = "prism_types::named::only")]
    pub cold_boot: bool,
    /// When the sandbox pauses and resumes without being asked to.
    #[serde(default, with = "prism_types::named::only")]
    pub pause: PausePolicy,
    /// What it gets from outside.
    #[serde(default)]
    pub attached: prism_types::Detached<crate::Attachments>,
}

/// Automatic transitions into and out of a pause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PausePolicy {
    /// Pause instead of stopping when the lifetime expires.
    pub on_timeout: bool,
    /// Resume when a request needs the sandbox's processes or files.
    pub wake: bool,
    /// Delete the sandbox after a pause of this length. `None` keeps it.
    pub retention: Option<Millis>,
}

impl SandboxSpec {
    /// Whether its node has to get or set up something before it starts.
    pub fn needs_staging(&self) -> bool {
        self.attached.needs_staging()
            || !self.resources.gpu.is_none()
            || self.image.digest().is_some()
    }

    /// What it holds of its node. Sandboxes are idle most of the time, so their processor time is a limit only.
    pub fn reserves(&self) -> Resources {
        Resources {
            cpu: prism_types::MilliCpu(0),
            ..self.isolation.reserves(self.resources)
        }
    }
}
