//! The `container` kind, and conversion to and from sandbox specs.

use prism_types::{Detached, is_default};
use serde::{Deserialize, Serialize};

use super::{
    ContainerOptions, InstanceSpec, KindSpec, MicroVmSpec, MonitorChoice, ProgramSpec,
    ResolvedInputs, RestartPolicy, ServiceSpec,
};
use crate::{ImageRef, IsolationSpec, Project, SandboxSpec};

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
        let container = ContainerSpec {
            image: sandbox.image.clone(),
            snapshot: sandbox.snapshot.clone(),
            pids: sandbox.pids,
            program: None,
        };
        Self {
            name: sandbox.name.clone(),
            namespace: sandbox.namespace.clone(),
            labels: sandbox.labels.clone(),
            annotations: sandbox.annotations.clone(),
            resources: sandbox.resources,
            requests: sandbox.reserves(),
            env: sandbox.env.clone(),
            attached: sandbox.attached.0.clone(),
            timeout: sandbox.timeout,
            pause: sandbox.pause,
            restart: RestartPolicy::default(),
            health: None,
            grace: None,
            project: Project::default(),
            service: ServiceSpec::default(),
            options: ContainerOptions::default(),
            mounts: Vec::new(),
            fetch_only: false,
            agent: None,
            resolved: ResolvedInputs::default(),
            kind: match sandbox.isolation {
                IsolationSpec::MicroVm => KindSpec::MicroVm(MicroVmSpec {
                    container,
                    monitor: sandbox.monitor,
                    cold_boot: sandbox.cold_boot,
                }),
                IsolationSpec::Sandbox | IsolationSpec::None => KindSpec::Container(container),
            },
        }
    }
}

impl InstanceSpec {
    /// Whether this describes a sandbox: a container without a main program.
    pub fn is_sandbox(&self) -> bool {
        self.kind
            .container()
            .is_some_and(|container| container.program.is_none())
    }

    /// The `isolation` of a sandbox of this kind.
    pub fn isolation(&self) -> IsolationSpec {
        match self.kind {
            KindSpec::MicroVm(_) => IsolationSpec::MicroVm,
            _ => IsolationSpec::Sandbox,
        }
    }

    /// The monitor that a microVM asks for.
    pub fn monitor(&self) -> Option<MonitorChoice> {
        match &self.kind {
            KindSpec::MicroVm(microvm) => microvm.monitor,
            _ => None,
        }
    }

    /// The sandbox spec that this was converted from, or `None` if this is not a sandbox.
    pub fn to_sandbox(&self) -> Option<SandboxSpec> {
        let container = self.kind.container()?;
        self.is_sandbox().then(|| SandboxSpec {
            name: self.name.clone(),
            namespace: self.namespace.clone(),
            image: container.image.clone(),
            snapshot: container.snapshot.clone(),
            resources: self.resources,
            pids: container.pids,
            env: self.env.clone(),
            timeout: self.timeout,
            pause: self.pause,
            labels: self.labels.clone(),
            annotations: self.annotations.clone(),
            isolation: self.isolation(),
            cold_boot: matches!(&self.kind, KindSpec::MicroVm(microvm) if microvm.cold_boot),
            monitor: self.monitor(),
            attached: Detached(self.attached.clone()),
        })
    }
}
