//! Moves the journals of idle agents to blobs, and restores them before the next run.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use prism_agents::{AgentCommand, BlobRef};
use prism_state::State;
use prism_types::{AgentId, ConditionKind, Reason};

use crate::{AgentService, Result};

/// Journals that are archived or restored at the same time, and so can share a commit.
const BATCH: usize = 32;
/// Archiving only saves memory, so it waits to collect a batch.
const ARCHIVE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn needed(state: &State) -> Vec<(AgentId, BlobRef)> {
    state.agents().unarchive_candidates().take(BATCH).collect()
}

pub(super) async fn restore(
    service: Arc<AgentService>,
    (id, blob): (AgentId, BlobRef),
) -> Result<()> {
    let agent = service.agent(id).await?;
    let archive = service.read_archive(&agent.namespace, blob).await;
    let archive = service
        .park_if_lost(id, "the archived journal", archive)
        .await?;
    service
        .propose(AgentCommand::Unarchive(blob, Arc::new(archive)))
        .await
        .map(drop)
}

pub(super) async fn archive_idle(service: &AgentService) {
    let due = |s: &State| {
        let now = service.control.now();
        let due = s
            .agents()
            .archive_candidates()
            .take_while(|(at, _)| *at <= now);
        Vec::from_iter(due.take(BATCH).map(|(_, id)| id))
    };
    loop {
        let batch = service.control.read(due).await;
        let results = join_all(batch.into_iter().map(|id| archive(service, id))).await;
        let key = ConditionKind::AgentStorage.of("archives");
        if results.iter().any(Result::is_ok) {
            service.control.conditions().clear(&key);
            continue;
        }
        // A conflict means that the agent woke up.
        if let Some(Err(error)) = results.first()
            && error.reason != Reason::Conflict
        {
            tracing::warn!(%error, "could not archive the journals of idle agents; retrying");
            service.control.conditions().raise(key.warning(error));
        } else {
            service.control.conditions().clear(&key);
        }
        tokio::time::sleep(ARCHIVE_INTERVAL).await;
    }
}

async fn archive(service: &AgentService, id: AgentId) -> Result<()> {
    let next = |s: &State| {
        s.agents()
            .agent(id)
            .cloned()
            .zip(s.agents().next_archive(id))
    };
    let Some((agent, archive)) = service.control.read(next).await else {
        return Ok(());
    };
    let (body, references) = (archive.encode(), archive.blobs().collect());
    let blob = service
        .control
        .blobs()
        .put_archive(&agent.namespace, &body, references)
        .await?;
    service
        .propose(AgentCommand::Archive(blob, Arc::new(archive)))
        .await
        .map(drop)
}
