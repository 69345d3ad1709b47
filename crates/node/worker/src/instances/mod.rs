//! Runs this node's instances. The executor carries out the instance manager's effects on its own
//! thread, so that it needs no session and its journal writes delay nothing else.

pub(crate) mod agents;
mod blocked;
mod drivers;
mod error;
mod execs;
mod executor;
mod fetch;
mod handle;
pub(crate) mod input_ledger;
mod instrument;
mod loading;
mod members;
mod monitor;
pub(crate) mod moved;
mod operations;
mod pages;
mod ports;
pub(crate) mod probes;
mod readers;
mod snapshot_download;
mod start;
pub(crate) mod table;
mod unknown;
pub(crate) mod usage;
mod waking;

use prism_driver::LogTarget;
use prism_types::InstanceId;

pub(crate) use agents::NodeAgents;
pub(crate) use drivers::{DriverSet, with_timeout};
pub(crate) use execs::base_command;
pub(crate) use handle::{ExecutorHandle, ExecutorInbox, InstanceStatuses};
pub(crate) use loading::LoadingInstances;
pub(crate) use prism_logs::MAIN_LOG;
pub(crate) use readers::Readers;
pub(crate) use table::{ExecRecord, InstanceTable};

/// Where the output of an exec or of the main program is stored.
pub(crate) fn log_target(config: &crate::Config, id: InstanceId, name: &str) -> LogTarget {
    LogTarget {
        dir: crate::launch::exec_logs(&config.data_dir, id, name),
        max_bytes: config.log_bytes,
    }
}

/// The ID under which a main program's output is stored. The runs of an agent share one log.
fn log_owner(id: InstanceId, spec: &prism_spec::InstanceSpec) -> InstanceId {
    spec.agent
        .as_ref()
        .map_or(id, |agent| InstanceId(agent.id.0))
}

/// The word for an instance in messages to users.
pub(crate) fn noun(spec: &prism_spec::InstanceSpec) -> &'static str {
    if spec.is_sandbox() {
        "sandbox"
    } else {
        "instance"
    }
}
