//! A service before the stack's engine is known, with Compose's defaults.

use std::sync::Arc;

use prism_spec::{
    Constraint, ContainerOptions, ContainerSpec, DockerSpec, ImageRef, InstanceSpec, KindSpec,
    RestartPolicy, ServiceSpec, StackEngine, StackMember, UnlimitedResources, WorkloadPolicy,
    WorkloadSpec, limits,
};
use prism_types::{Bytes, MilliCpu, Millis, Name, Resources};

use crate::names::workload_name;
use crate::{PullPolicy, TranslateOptions};

/// Compose reserves nothing. A small request still bounds the number of services on a node.
const MEMORY_REQUEST: Bytes = Bytes::mib(32);
const STOP_GRACE: Millis = Millis(10_000);

pub(crate) struct ServiceDraft {
    pub name: Name,
    pub replicas: u32,
    pub policy: WorkloadPolicy,
    /// [`Self::workload`] replaces the `kind`.
    pub instance: InstanceSpec,
    /// A superset of the settings of Prism's engine.
    pub docker: DockerSpec,
    /// The constraint that stands for `platform` on Prism's engine, which has no emulation.
    pub architecture: Option<Constraint>,
    pub pull_policy: PullPolicy,
    /// The source, mount point and read-only flag of each relative bind.
    pub binds: Vec<(String, String, bool)>,
}

impl ServiceDraft {
    pub fn new(options: &TranslateOptions, service: &str) -> Self {
        let name = workload_name(&options.name, service);
        let docker = DockerSpec {
            image: "scratch".to_owned(),
            program: Default::default(),
            pids: limits::PIDS_MAX,
            privileged: false,
            cpu_shares: None,
            host: Default::default(),
        };
        let requests = Resources {
            memory: MEMORY_REQUEST,
            ..Resources::default()
        };
        let member = StackMember {
            stack: options.name.clone(),
            service: service.to_owned(),
        };
        let instance = InstanceSpec {
            name: Some(name.clone()),
            namespace: options.namespace.clone(),
            labels: Default::default(),
            // CPU autoscaling measures against one core unless there is a limit.
            resources: Resources {
                cpu: MilliCpu(1_000),
                ..requests
            },
            requests,
            env: Default::default(),
            attached: Default::default(),
            timeout: None,
            restart: RestartPolicy {
                on_unhealthy: true,
                ..RestartPolicy::default()
            },
            health: None,
            grace: Some(STOP_GRACE),
            project: Default::default(),
            service: ServiceSpec {
                stack: Some(member),
                ..ServiceSpec::default()
            },
            options: ContainerOptions {
                unlimited: UnlimitedResources {
                    cpu: true,
                    memory: true,
                    disk: true,
                },
                ..ContainerOptions::default()
            },
            mounts: Vec::new(),
            fetch_only: false,
            pause: prism_spec::PausePolicy::default(),
            annotations: prism_types::Labels::new(),
            agent: None,
            resolved: Default::default(),
            kind: KindSpec::Docker(docker.clone()),
        };
        Self {
            name,
            replicas: 1,
            policy: WorkloadPolicy::default(),
            instance,
            docker,
            architecture: None,
            pull_policy: PullPolicy::default(),
            binds: Vec::new(),
        }
    }

    pub fn has_egress(&self) -> bool {
        !self.instance.attached.network.is_empty()
    }

    pub fn workload(&self, engine: StackEngine) -> WorkloadSpec {
        let (mut instance, mut docker) = (self.instance.clone(), self.docker.clone());
        instance.kind = match engine {
            StackEngine::Prism => KindSpec::Container(ContainerSpec {
                image: ImageRef::Named(docker.image),
                snapshot: None,
                pids: docker.pids,
                program: Some(docker.program),
            }),
            StackEngine::Docker => {
                docker.host.no_egress = !self.has_egress() && !docker.host.network;
                instance.attached.network.clear();
                KindSpec::Docker(docker)
            }
        };
        WorkloadSpec {
            name: self.name.clone(),
            replicas: (!self.policy.per_node).then_some(self.replicas),
            instance: Arc::new(instance),
            policy: self.policy.clone(),
            revision_id: None,
        }
    }
}

pub(super) fn equals(key: &str, value: &str) -> Constraint {
    Constraint {
        key: key.to_owned(),
        values: vec![value.to_owned()],
        negated: false,
    }
}
