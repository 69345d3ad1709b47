//! Moves the journals of idle agents to blobs, and restores them before the next run. The same
//! loop archives finished turns, and packs the large results of all agents.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use futures::{StreamExt, stream};
use prism_agents::{AgentCommand, BlobRef, PackingRound, ResultPack};
use prism_state::{DataFormat, State};
use prism_types::{AgentId, ConditionKind, Reason, TimeMs};

use super::turn_archives;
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

/// Skips small agents, whose records leave memory without a blob once the data format has cold records.
fn due(
    state: &State,
    candidates: impl Iterator<Item = (TimeMs, AgentId)>,
    now: TimeMs,
) -> Vec<AgentId> {
    let can_cool = state.data_format() >= DataFormat::Turns;
    let due = candidates
        .take_while(|(at, _)| *at <= now)
        .map(|(_, id)| id);
    let large = due.filter(|id| !(can_cool && state.agents().cools_whole(*id)));
    Vec::from_iter(large.take(BATCH))
}

/// Selects the work of one round, and corrects the estimate of the inline results.
fn plan(service: &AgentService, state: &State) -> (Vec<AgentId>, PackingRound) {
    let (table, now) = (state.agents(), service.control.now());
    service.inline_budget.correct(table.inline_result_bytes());
    let mut round = table.next_packing(now);
    round.turns = round.turns.into_iter().take(BATCH).collect();
    round
        .turns
        .extend(due(state, table.turn_archive_candidates(), now));
    (due(state, table.archive_candidates(), now), round)
}

pub(super) async fn archive_due(service: &AgentService) {
    let mut runner = service
        .control
        .runner(ConditionKind::AgentStorage.of("archives"))
        .every(ARCHIVE_INTERVAL);
    loop {
        let round = async {
            let (journals, PackingRound { packs, turns }) =
                service.control.read(|s| plan(service, s)).await;
            let mut results = store_packs(service, packs).await;
            let (journals, turns) = join(
                join_all(journals.into_iter().map(|id| archive(service, id))),
                join_all(
                    turns
                        .into_iter()
                        .map(|id| turn_archives::archive(service, id)),
                ),
            )
            .await;
            results.extend(journals.into_iter().chain(turns));
            let has_progress = results.iter().any(Result::is_ok);
            match results.into_iter().next() {
                // These mean that the agent woke up or was deleted.
                Some(Err(error))
                    if !has_progress
                        && !matches!(error.reason, Reason::Conflict | Reason::NotFound) =>
                {
                    Err(error.into())
                }
                _ => Ok(has_progress),
            }
        };
        match runner.round(round).await {
            Some(true) => {}
            Some(false) => tokio::select! {
                () = runner.pause() => {}
                () = service.inline_budget.pressure() => {}
            },
            None => runner.pause().await,
        }
    }
}

async fn store_packs(service: &AgentService, packs: Vec<ResultPack>) -> Vec<Result<()>> {
    let stores = stream::iter(packs).map(|pack| store_pack(service, pack));
    stores.buffer_unordered(BATCH).collect().await
}

async fn store_pack(service: &AgentService, pack: ResultPack) -> Result<()> {
    let agent = service.agent(pack.agent).await?;
    let blobs = service.control.blobs();
    let blob = blobs.put(&agent.namespace, pack.content().into()).await?;
    let command = AgentCommand::PackResults(blob, Arc::new(pack));
    service.propose(command).await.map(drop)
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
    // A restored archive must not bring large results back into memory. The next round archives it.
    let packs = ResultPack::plan(&archive.steps);
    if !packs.is_empty() {
        return store_packs(service, packs).await.into_iter().collect();
    }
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
