//! Reads finished turns from memory and from their archives, which hold compressed views.

use std::sync::Arc;

use prism_agents::{TurnArchive, TurnRecord};
use prism_api::agent::{Json, TurnState, TurnView};
use prism_state::State;
use prism_types::{AgentId, Name, Reason, Rejection};

use crate::service::{find, internal};
use crate::{AgentService, PayloadStore, Result, views};

/// The largest message and result that lists and archives hold.
pub(crate) const VALUE_BYTES_MAX: u64 = 64 << 10;
/// The largest result of a step that a turn shows.
const STEP_BYTES_MAX: u64 = 16 << 10;

/// Selects some of an agent's finished turns.
#[derive(Clone, Copy, Debug)]
pub enum TurnSelector {
    /// The turns with a lower number.
    Before(u64),
    /// The turn with this number.
    Number(u64),
    /// The turn of this message.
    Message(u64),
    /// The turns with a higher sequence number, for a feed. They may lack values and steps.
    Since(u64),
    /// The turns with this number or a higher one, without those whose archive is lost.
    From(u64),
}

/// How much of a turn a view holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TurnDetail {
    /// No values and no steps.
    Outline,
    /// The values up to a size.
    Bounded,
    /// Also a message and a result of any size.
    Whole,
}

impl TurnSelector {
    fn detail(self) -> TurnDetail {
        match self {
            Self::Since(_) => TurnDetail::Outline,
            Self::Before(_) | Self::From(_) => TurnDetail::Bounded,
            Self::Number(_) | Self::Message(_) => TurnDetail::Whole,
        }
    }

    fn matches(self, number: u64, message: u64, sequence: u64) -> bool {
        match self {
            Self::Before(end) => number < end,
            Self::From(first) => number >= first,
            Self::Number(only) => number == only,
            Self::Message(only) => message == only,
            Self::Since(start) => sequence > start,
        }
    }

    fn may_be_in(self, archive: &TurnArchive) -> bool {
        match self {
            Self::Before(end) => archive.first < end,
            Self::From(first) => archive.last >= first,
            Self::Number(only) => (archive.first..=archive.last).contains(&only),
            Self::Message(only) => archive.last_message >= only,
            Self::Since(start) => archive.last_sequence > start,
        }
    }
}

impl AgentService {
    /// The newest `limit` of the selected turns, newest first.
    pub async fn turns(
        &self,
        id: AgentId,
        selector: TurnSelector,
        limit: usize,
    ) -> Result<Vec<TurnView>> {
        let read = |s: &State| -> Result<_> {
            let turns = s.agents().turns(id);
            let turns = turns.filter(|it| selector.matches(it.number, it.message.id, it.sequence));
            let archives = s.agents().turn_archives(id);
            let agent = find(s, id)?;
            let oldest_point = s.agents().oldest_fork_point(id);
            Ok((
                agent.namespace.clone(),
                // Only its own program can fork a sub-agent.
                oldest_point.filter(|_| agent.parent.is_none()),
                Vec::from_iter(turns.cloned()),
                Vec::from_iter(archives.filter(|it| selector.may_be_in(it)).cloned()),
            ))
        };
        let (namespace, oldest_point, recent, mut archives) = self.control.read(read).await?;
        let detail = selector.detail();
        let is_single = detail == TurnDetail::Whole;
        let skips_lost = matches!(selector, TurnSelector::Since(_) | TurnSelector::From(_));
        let limit = if is_single { 1 } else { limit };
        let mut found = Vec::new();
        for turn in recent.iter().rev().take(limit) {
            found.push(self.payloads(&namespace).turn_view(turn, detail).await?);
        }
        if is_single {
            archives.reverse(); // The oldest candidate usually has the message.
        }
        while found.len() < limit
            && let Some(archive) = archives.pop()
        {
            let turns = match self.read_turns(&namespace, &archive).await {
                Err(error) if skips_lost && is_lost(&error) => continue,
                turns => turns?,
            };
            // An archive has the whole results of tasks, which a list must not return.
            let turns = turns.into_iter().map(|mut turn| {
                let is_large = |it: &mut Json| it.as_str().len() as u64 > VALUE_BYTES_MAX;
                turn.result.take_if(|it| !is_single && is_large(it));
                turn
            });
            found.extend(turns.rev().filter(|it| {
                let message = it.message.parse().unwrap_or_default();
                selector.matches(it.number, message, it.sequence)
            }));
        }
        found.truncate(limit);
        // An archived view outlives its fork point.
        for turn in &mut found {
            if oldest_point.is_none_or(|oldest| turn.number < oldest) {
                (turn.forkable, turn.fork_obstacle) = (false, None);
            }
        }
        Ok(found)
    }

    pub(crate) async fn read_turns(
        &self,
        namespace: &Name,
        archive: &Arc<TurnArchive>,
    ) -> Result<Vec<TurnView>> {
        let bytes = self.control.blobs().get(namespace, archive.blob).await?;
        let decode = move || {
            let text = zstd::decode_all(&bytes[..]).ok()?;
            serde_json::from_slice(&text).ok()
        };
        let turns = prism_spawn::blocking(decode).await.map_err(internal)?;
        turns.ok_or_else(|| Rejection::new(Reason::Lost, "an archive of turns is damaged"))
    }
}

impl PayloadStore<'_> {
    pub(crate) async fn turn_view(self, turn: &TurnRecord, detail: TurnDetail) -> Result<TurnView> {
        let is_shown = |size: u64| match detail {
            TurnDetail::Outline => false,
            TurnDetail::Bounded => size <= VALUE_BYTES_MAX,
            TurnDetail::Whole => true,
        };
        let [body, result] = [Some(&turn.message.body), turn.outcome.as_ref().ok()]
            .map(|payload| payload.filter(|it| is_shown(it.size())));
        let mut steps = Vec::new();
        for step in turn.steps.iter().filter(|_| detail != TurnDetail::Outline) {
            let result = step.result.as_ref();
            let result = match result
                .filter(|it| it.payload().is_none_or(|it| it.size() <= STEP_BYTES_MAX))
            {
                Some(result) => or_lost(self.load_result(result).await.map(Some))?,
                None => None,
            };
            steps.push(views::step(step, result));
        }
        let obstacle = turn.point.as_ref().map(|point| point.obstacle.as_ref());
        Ok(TurnView {
            number: turn.number,
            state: match turn.outcome {
                Ok(_) => TurnState::Completed,
                Err(_) => TurnState::Failed,
            },
            message: turn.message.id.to_string(),
            from: turn.message.from.as_ref().map(ToString::to_string),
            subject: turn.message.subject.as_deref().map(str::to_owned),
            note: (turn.message.task.as_ref())
                .and_then(|tag| Some(tag.note.as_deref()?.to_owned())),
            body: or_lost(self.load_optional(body).await)?,
            body_masked: matches!(turn.message.body, prism_agents::Payload::Masked(_)),
            result: or_lost(self.load_optional(result).await)?,
            error: turn.outcome.as_ref().err().map(views::error),
            started: turn.started,
            finished: turn.finished,
            sequence: turn.sequence,
            version: turn.version,
            tokens: turn.usage.tokens,
            cost: views::units(turn.usage.cost),
            step_count: turn.step_count,
            steps,
            forkable: obstacle == Some(None),
            fork_obstacle: obstacle.flatten().map(ToString::to_string),
        })
    }
}

/// One lost value must not hide an agent's other turns, or keep them in memory.
pub(crate) fn or_lost(loaded: Result<Option<Json>>) -> Result<Option<Json>> {
    match loaded {
        Err(error) if is_lost(&error) => Ok(None),
        other => other,
    }
}

pub(crate) fn is_lost(error: &Rejection) -> bool {
    error.reason == Reason::Lost && !error.retryable
}
