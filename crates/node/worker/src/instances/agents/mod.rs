//! Connects the runs of agents to the agent host, which serves their sockets and saves their
//! directories.

pub(crate) mod commands;
pub(super) mod disk_limit;
pub(super) mod lease;
mod sandbox;
pub(crate) mod staging;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use prism_agent_host::{AgentHost, LeaderLink};
use prism_protocol::{AgentCaller, BoxFuture, HostReply, HostRequest, Readings};
use prism_runtime::HostFiles;
use prism_types::Rejection;

/// The state that all agents on this node share.
pub(crate) struct NodeAgents {
    pub(crate) host: AgentHost,
    pub(crate) caller: AgentCaller,
    pub(crate) lease: lease::StartLease,
    /// Whether frozen processes must be stopped.
    is_short_of_memory: AtomicBool,
}

/// Frozen processes are stopped at this fraction of the pressure threshold, so that they are not
/// the reason why the node refuses work.
const FROZEN_PRESSURE_FACTOR: f64 = 0.95;

impl NodeAgents {
    pub(crate) fn new(data_dir: &Path, files: Arc<dyn HostFiles>) -> Self {
        let caller = AgentCaller::default();
        let link = Arc::new(SessionLink(caller.clone()));
        let discard = Arc::new(move |dir: &Path| {
            if let Err(e) = files.discard(dir) {
                tracing::warn!(path = %dir.display(), error = %e, "could not remove an agent's files; trying again at the next start");
            }
        });
        Self {
            host: AgentHost::new(data_dir.join("agents"), link, discard),
            caller,
            lease: lease::StartLease::default(),
            is_short_of_memory: AtomicBool::new(false),
        }
    }

    /// `threshold` is the share of memory above which the node starts no work.
    pub(crate) fn observe_memory(&self, readings: &Readings, threshold: f64) {
        let memory = readings.memory_used.zip(readings.memory_total);
        let is_short = memory.is_some_and(|(used, total)| {
            used as f64 > total as f64 * threshold * FROZEN_PRESSURE_FACTOR
        });
        self.is_short_of_memory.store(is_short, Ordering::Relaxed);
    }
}

struct SessionLink(AgentCaller);

impl LeaderLink for SessionLink {
    fn call(&self, request: HostRequest) -> BoxFuture<'_, Result<HostReply, Rejection>> {
        Box::pin(self.0.call(request))
    }
}
