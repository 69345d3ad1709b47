//! Moves finished turns out of memory.

use std::sync::Arc;

use prism_agents::{AgentCommand, TurnArchive};
use prism_api::agent::{Json, TurnView};
use prism_state::State;
use prism_types::{AgentId, Millis};

use crate::service::{find, internal};
use crate::turns::{TurnDetail, is_lost, or_lost};
use crate::{AgentService, Result};

/// Turns in one archive.
const TURNS_MAX: usize = 128;
/// Bytes of JSON after which an archive takes no further turn.
const BYTES_MAX: usize = 4 << 20;
/// A smaller archive is rewritten with the next turns, so that a slow conversation has few.
const EXTEND_BYTES_MAX: u64 = 256 << 10;
/// An archive expires with its last turn, so this is how much longer its first is kept.
const EXTEND_AGE_MAX: Millis = Millis::DAY;
const COMPRESSION_LEVEL: i32 = 3;

pub(super) async fn compress(bytes: Vec<u8>) -> Result<Vec<u8>> {
    let compress = move || zstd::bulk::compress(&bytes, COMPRESSION_LEVEL);
    let compressed = prism_spawn::blocking(compress).await.map_err(internal)?;
    compressed.map_err(internal)
}

pub(super) async fn archive(service: &AgentService, id: AgentId) -> Result<()> {
    let read = |s: &State| -> Result<_> {
        Ok((
            find(s, id)?.namespace.clone(),
            Vec::from_iter(s.agents().turns(id).take(TURNS_MAX).cloned()),
            s.agents().turn_archives(id).last().cloned(),
        ))
    };
    let (namespace, turns, last) = service.control.read(read).await?;
    let has_room = |last: &Arc<TurnArchive>| {
        last.last - last.first + (turns.len() as u64) < TURNS_MAX as u64
            && last.blob.size <= EXTEND_BYTES_MAX
            && service.control.now().since(last.since) <= EXTEND_AGE_MAX
    };
    let mut views = match last.filter(has_room) {
        Some(last) => match service.read_turns(&namespace, &last).await {
            Err(error) if is_lost(&error) => Vec::new(),
            read => read?,
        },
        None => Vec::new(),
    };
    // Large results can compress so well that the size of the blob does not show them.
    let mut bytes = Json::of(&views).as_str().len();
    if bytes > BYTES_MAX {
        (views, bytes) = (Vec::new(), 0);
    }
    let store = service.payloads(&namespace);
    for turn in &turns {
        let mut view = store.turn_view(turn, TurnDetail::Bounded).await?;
        // A task's caller may fetch the result at any time.
        if turn.message.task.is_some() && view.result.is_none() {
            view.result = or_lost(store.load_optional(turn.outcome.as_ref().ok()).await)?;
        }
        bytes += Json::of(&view).as_str().len();
        views.push(view);
        if bytes > BYTES_MAX {
            break;
        }
    }
    let (Some(first), Some(last)) = (views.first(), views.last()) else {
        return Ok(());
    };
    let content = compress(Json::of(&views).into_string().into_bytes()).await?;
    let message_id = |view: &TurnView| view.message.parse().ok();
    let archive = TurnArchive {
        agent: id,
        first: first.number,
        last: last.number,
        last_message: views
            .iter()
            .filter_map(message_id)
            .max()
            .unwrap_or_default(),
        last_sequence: last.sequence,
        since: first.finished,
        until: last.finished,
        points: super::point_archives::archive(service, id, last.number).await?,
        tasks: Box::default(),
        blob: service
            .control
            .blobs()
            .put(&namespace, content.into())
            .await?,
    };
    let command = AgentCommand::ArchiveTurns(Arc::new(archive));
    service.propose(command).await.map(drop)
}
