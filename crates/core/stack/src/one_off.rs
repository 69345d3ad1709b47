//! Derives the temporary service of a `stack run`.
//!
//! Its main program is an idle shell, and the client starts the command as an exec. The command
//! thus gets input and a terminal, and a replacement of the instance cannot repeat it.

use std::sync::Arc;

use prism_spec::{Constraint, StackService, WorkloadSpec};
use prism_types::{Name, NodeId};

use crate::names::workload_name;

/// Blocks on its open input, and ignores the command that follows as its arguments.
const IDLE_SHELL: [&str; 4] = ["/bin/sh", "-c", "read line", "sh"];

/// The differences between a one-off container and its service.
#[derive(Clone, Debug, Default)]
pub struct OneOffRun {
    /// The name of the temporary service.
    pub name: String,
    /// Replaces the entrypoint, and drops the service's command.
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the command.
    pub command: Option<Vec<String>>,
    /// Starts without waiting for dependencies.
    pub no_deps: bool,
    /// Publishes the service's ports.
    pub service_ports: bool,
    /// The node that has the service's data.
    pub node: Option<NodeId>,
}

impl OneOffRun {
    /// The temporary service, whose `command` is the complete command to execute. The image of
    /// `service` must be resolved. `None` if there is no command.
    pub fn derive(&self, stack: &Name, service: &WorkloadSpec) -> Option<StackService> {
        let name = workload_name(stack, &self.name);
        let mut spec = service.instance.for_hook(&self.argv(service)?);
        let program = spec.program_mut()?;
        program.entrypoint = Some(IDLE_SHELL.map(str::to_owned).to_vec());
        spec.name = Some(name.clone());
        (spec.options.stdin_open, spec.options.tty) = (true, false);
        // The service's names must not lead its clients to this container.
        spec.service.stack.as_mut()?.service.clone_from(&self.name);
        spec.service.networks.values_mut().for_each(Vec::clear);
        spec.service.ports.clear();
        if self.no_deps {
            spec.service.depends_on.clear();
        }
        for dependency in &mut spec.service.depends_on {
            dependency.restart = false;
        }
        let constraints = &mut spec.attached.placement.constraints;
        if let Some(node) = self.node
            && constraints.iter().all(|it| it.key != "node.id")
        {
            constraints.push(Constraint {
                key: "node.id".to_owned(),
                values: vec![node.to_string()],
                negated: false,
            });
        }
        let mut workload = WorkloadSpec::new(name, 1, Arc::new(spec));
        let policy = &mut workload.policy;
        policy.one_off = true;
        policy.colocate.clone_from(&service.policy.colocate);
        if self.service_ports {
            policy.publish.clone_from(&service.policy.publish);
            policy
                .proxy_protocol
                .clone_from(&service.policy.proxy_protocol);
        }
        Some(StackService {
            name: self.name.clone(),
            workload,
        })
    }

    fn argv(&self, service: &WorkloadSpec) -> Option<Vec<String>> {
        let mut spec = (*service.instance).clone();
        let program = spec.program_mut()?;
        if self.entrypoint.is_some() {
            program.entrypoint.clone_from(&self.entrypoint);
        }
        if self.entrypoint.is_some() || self.command.is_some() {
            (program.command, program.args) = (self.command.clone(), None);
        }
        Some(spec.main_command()).filter(|argv| !argv.is_empty())
    }
}
