//! The validated sandbox spec.

use std::collections::BTreeMap;

use prism_types::{Labels, Millis, Name, Resources};
use serde::{Deserialize, Serialize};

use crate::{ImageRef, IsolationSpec, MonitorChoice};

/// An isolated Linux environment that runs until it is deleted or expires.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SandboxSpec {
    /// Optional name, unique among active sandboxes.
    pub name: Option<Name>,
    /// Owning namespace.
    pub namespace: Name,
    /// Root file system.
    pub image: ImageRef,
    /// A snapshot of another sandbox to start from.
    pub snapshot: Option<String>,
    /// Resource requests and limits.
    pub resources: Resources,
    /// Maximum number of processes and threads.
    pub pids: u32,
    /// Environment of every exec.
    pub env: BTreeMap<String, String>,
    /// Lifetime, counted from creation or from the last extension. `None` never expires.
    pub timeout: Option<Millis>,
    /// Labels for filtering.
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
    /// The monitor of a microVM. `None` selects the node's best.
    #[serde(default, with = "prism_types::named::only")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub monitor: Option<MonitorChoice>,
    /// When the sandbox pauses and resumes without being asked to.
    #[serde(default, with = "prism_types::named::only")]
    pub pause: PausePolicy,
    /// External resources, such as network access and secrets.
    #[serde(default)]
    pub attached: prism_types::Detached<crate::Attachments>,
}

/// Automatic transitions into and out of a pause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PausePolicy {
    /// Pause instead of stopping when the lifetime expires.
    pub on_timeout: bool,
    /// A pause on timeout stops the processes and keeps only the files. Needs data format 4.
    #[serde(skip_serializing_if = "prism_types::is_default")]
    pub discard_memory: bool,
    /// Pause after this long without use, and release unused memory. Needs data format 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle: Option<Millis>,
    /// Resume when a request needs the sandbox's processes or files.
    pub wake: bool,
    /// Delete the sandbox after a pause of this length. `None` keeps it.
    pub retention: Option<Millis>,
}

impl SandboxSpec {
    /// Whether the node must fetch or set up anything before the sandbox can start.
    pub fn needs_staging(&self) -> bool {
        self.attached.needs_staging()
            || !self.resources.gpu.is_none()
            || self.image.digest().is_some()
    }

    /// The resources reserved on the node. Sandboxes are mostly idle, so CPU is limited but not reserved.
    pub fn reserves(&self) -> Resources {
        let all = self.isolation.reserves(self.resources);
        let part = self.attached.reserve_memory;
        Resources {
            cpu: prism_types::MilliCpu(0),
            memory: part
                .filter(|_| !self.isolation.is_guest())
                .unwrap_or(all.memory),
            ..all
        }
    }
}
