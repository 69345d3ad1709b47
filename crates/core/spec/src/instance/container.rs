//! The `container` kind, and conversion to and from sandbox specs.

use prism_types::{Detached, is_default};
use serde::{Deserialize, Serialize};

use super::{
    ContainerOptions, InstanceSpec, KindSpec, ProgramSpec, ResolvedInputs, RestartPolicy,
    ServiceSpec,
};
use crate::{ImageRef, Project, SandboxSpec};

/// A container on Prism's own engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContainerSpec {
    /// Root file system.
    pub image: ImageRef,
    /// The snapshot that the disk is created from.
    #[serde(default, skip_serializing_if = "is_default")]
    pub snapshot: Option<String>,
    /// Maximum number of processes and threads.
    pub pids: u32,
    /// The main program. A sandbox has none, and runs until it is stopped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub program: Option<ProgramSpec>,
}

impl ContainerSpec {
    /// The name of this kind.
    pub const KIND: &str = "container";
}

impl From<&SandboxSpec> for InstanceSpec {
    fn from(sandbox: &SandboxSpec) -> Self {
        Self {
            name: sandbox.name.clone(),
            namespace: sandbox.namespace.clone(),
            labels: sandbox.labels.clone(),
            resources: sandbox.resources,
            requests: sandbox.reserves(),
            env: sandbox.env.clone(),
            attached: sandbox.attached.0.clone(),
            timeout: sandbox.timeout,
            restart: RestartPolicy::default(),
            health: None,
            grace: None,
            project: Project::default(),
            service: ServiceSpec::default(),
            options: ContainerOptions::default(),
            mounts: Vec::new(),
            fetch_only: false,
            resolved: ResolvedInputs::default(),
            kind: KindSpec::Container(ContainerSpec {
                image: sandbox.image.clone(),
                snapshot: sandbox.snapshot.clone(),
                pids: sandbox.pids,
                program: None,
            }),
        }
    }
}

impl InstanceSpec {
    /// Whether this describes a sandbox: a container without a main program.
    pub fn is_sandbox(&self) -> bool {
        matches!(&self.kind, KindSpec::Container(container) if container.program.is_none())
    }

    /// The sandbox spec that this was converted from, or `None` if this is not a sandbox.
    pub fn to_sandbox(&self) -> Option<SandboxSpec> {
        let KindSpec::Container(container) = &self.kind else {
            return None;
        };
        self.is_sandbox().then(|| SandboxSpec {
            name: self.name.clone(),
            namespace: self.namespace.clone(),
            image: container.image.clone(),
            snapshot: container.snapshot.clone(),
            resources: self.resources,
            pids: container.pids,
            env: self.env.clone(),
            timeout: self.timeout,
            labels: self.labels.clone(),
            attached: Detached(self.attached.clone()),
        })
    }
}
