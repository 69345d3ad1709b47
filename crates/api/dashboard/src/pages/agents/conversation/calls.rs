//! Fetches the model calls of the turns on one page.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use prism_api::agent::AgentView;
use prism_api::{ModelCallPage, ModelCallView, routes};
use prism_types::TimeMs;

use super::turn::Turn;
use crate::{PageContext, PageResult, format};

/// The calls in one response.
const CALLS_MAX: u32 = 500;
/// Calls have the time of their node's clock, and turns that of the leader's.
const CLOCK_SKEW_MS: u64 = 10 * 60 * 1_000;

#[derive(Default)]
pub(super) struct TurnCalls {
    /// The calls of each turn, newest first.
    by_turn: BTreeMap<u64, Vec<ModelCallView>>,
    /// The turns that have more calls than were fetched.
    truncated: BTreeSet<u64>,
    /// Whether a node did not answer, so that any turn may lack calls.
    lacks_node: bool,
    /// Retention may have deleted calls that started up to this time.
    deleted_until: Option<TimeMs>,
    pub(super) notices: Vec<String>,
}

impl TurnCalls {
    pub(super) async fn fetch(cx: &PageContext, agent: &AgentView, turns: &[Turn]) -> Self {
        let calls = Self::try_fetch(cx, agent, turns).await;
        calls.unwrap_or_else(|error| Self {
            notices: vec![format!("Cannot show the model calls: {}", error.message)],
            ..Self::default()
        })
    }

    /// One request usually covers the page. Otherwise, each turn that it missed gets its own.
    async fn try_fetch(cx: &PageContext, agent: &AgentView, turns: &[Turn]) -> PageResult<Self> {
        let mut calls = Self::default();
        let Some(start) = turns.iter().map(|turn| turn.started.0).min() else {
            return Ok(calls);
        };
        let request = routes::ModelCallList
            .query("work", agent.id)
            .query("since", start.saturating_sub(CLOCK_SKEW_MS))
            .query("limit", CALLS_MAX);
        let newest: ModelCallPage = request.clone().call(cx).await?;
        let numbers = turns.iter().map(|turn| turn.number);
        let missed = Vec::from_iter(numbers.filter(|number| !covers(&newest, *number)));
        calls.add(newest);
        let requests = missed
            .iter()
            .map(|number| request.clone().query("turn", number).call(cx));
        let pages = try_join_all(Vec::from_iter(requests)).await?;
        for (number, page) in missed.into_iter().zip(pages) {
            calls.by_turn.remove(&number);
            calls.truncated.extend(page.next.as_ref().map(|_| number));
            calls.add(page);
        }
        Ok(calls)
    }

    pub(super) fn add(&mut self, page: ModelCallPage) {
        // A node that the agent has left can have some calls of a turn too.
        let notice = page.unavailable.or(page.notice);
        self.lacks_node |= notice.is_some();
        self.deleted_until = self.deleted_until.max(page.deleted_until);
        if self.notices.is_empty() {
            self.notices
                .extend(notice.as_deref().map(format::capitalize));
        }
        for call in page.items {
            if let Some(number) = call.turn {
                self.by_turn.entry(number).or_default().push(call);
            }
        }
    }

    /// The calls of a turn, newest first.
    pub(super) fn of(&self, turn: u64) -> &[ModelCallView] {
        self.by_turn.get(&turn).map_or(&[], Vec::as_slice)
    }

    pub(super) fn may_lack_calls(&self, turn: &Turn) -> bool {
        let earliest = TimeMs(turn.started.0.saturating_sub(CLOCK_SKEW_MS));
        self.lacks_node
            || self.truncated.contains(&turn.number)
            || self.deleted_until.is_some_and(|until| earliest <= until)
    }
}

/// Whether a page of the newest calls has all those of a turn.
pub(super) fn covers(page: &ModelCallPage, turn: u64) -> bool {
    let mut turns = page.items.iter().filter_map(|call| call.turn);
    page.next.is_none() || turns.any(|other| other < turn)
}
