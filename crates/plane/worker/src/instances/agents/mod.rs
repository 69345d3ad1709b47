//! Connects the runs of agents to the agent host, which serves their sockets and saves their
//! directories.

pub(crate) mod commands;
pub(super) mod disk_limit;
mod lease;
mod sandbox;
pub(super) mod staging;

use std::path::Path;
use std::sync::Arc;

use prism_agent_host::{AgentHost, LeaderLink};
use prism_protocol::{AgentCaller, BoxFuture, HostReply, HostRequest};
use prism_runtime::HostFiles;
use prism_types::Rejection;

/// The state that all agents on this node share.
pub(crate) struct NodeAgents {
    pub(crate) host: AgentHost,
    pub(crate) caller: AgentCaller,
    pub(crate) lease: lease::StartLease,
}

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
        }
    }
}

struct SessionLink(AgentCaller);

impl LeaderLink for SessionLink {
    fn call(&self, request: HostRequest) -> BoxFuture<'_, Result<HostReply, Rejection>> {
        Box::pin(self.0.call(request))
    }
}
