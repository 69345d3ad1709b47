//! `workload exec`: run a command in one instance.

use clap::Args;
use prism_api::{InstanceView, ReplicaState};
use prism_types::{InstanceRole, Reason};

use super::select::InstanceArgs;
use crate::exit::{CliResult, Failure};
use crate::output::CliOutput;
use crate::server::Server;
use crate::verb::sandbox::{ExecOptions, ExecTarget};

/// Run a command in an instance and exit with its status.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl workload exec web -- env
  prismctl workload exec -i db -- psql < dump.sql
  prismctl workload exec -i -t web --slot 2 -- sh

By default, uses the first running replica, preferring a ready one.
Exits with the command's exit code, 128 + N if signal N killed it, 124 if its
time limit expired, or 127 if it could not start.")]
pub struct WorkloadExecArgs {
    #[command(flatten)]
    pub(super) select: InstanceArgs,
    #[command(flatten)]
    options: ExecOptions,
}

pub(super) async fn run(args: WorkloadExecArgs, server: &Server, out: &CliOutput) -> CliResult {
    let (view, mut instances) = args.select.find(server).await?;
    instances.retain(|i| args.select.is_by_id() || i.role == InstanceRole::Replica);
    let name = view.name.as_str();
    let Some(instance) = choose(&instances, view.revision) else {
        let state = match instances.first() {
            Some(i) => format!("the one in slot {} is {}", i.slot, i.status),
            None => format!("the workload is {}", view.status),
        };
        let message = format!("exec needs a running instance of workload {name}, but {state}");
        return Err(Failure::internal(message)
            .with_reason(Reason::WrongState, "")
            .next(format!("prismctl workload get {name}")));
    };
    out.detail(&format!(
        "using instance {} in slot {}",
        instance.id, instance.slot
    ));
    let execs = server
        .client()
        .instance_execs(&view.id.to_string(), instance.id);
    let node = instance.node.as_deref();
    let target = ExecTarget::Workload { name, node };
    args.options.run(execs, target, server, out).await
}

fn choose(instances: &[InstanceView], revision: u64) -> Option<&InstanceView> {
    instances
        .iter()
        .filter(|i| i.status == ReplicaState::Running)
        .min_by_key(|i| (!i.ready, i.revision != revision, i.slot))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::replica;
    use super::*;

    #[test]
    fn exec_prefers_a_running_replica_of_the_current_revision() {
        let all = [
            replica(0, 2, ReplicaState::Restarting),
            replica(1, 1, ReplicaState::Running),
            replica(2, 2, ReplicaState::Running),
        ];
        assert_eq!(choose(&all, 2), Some(&all[2]));
        assert_eq!(choose(&all[..2], 2), Some(&all[1]));
        assert_eq!(choose(&all[..1], 2), None);
    }
}
