//! An actor's turns as a conversation, from the oldest to the newest of one page.

mod calls;
mod card;
mod rows;
#[cfg(test)]
mod tests;
mod timeline;
mod turn;
mod value;

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::agent::{AgentView, TurnView};
use prism_api::{Op, Page, routes};

use self::calls::TurnCalls;
use self::card::TurnCard;
use self::turn::Turn;
use crate::api::PageRequest;
use crate::{PageContext, PageError, PageResult};

const PAGE_TURNS: u32 = 10;

#[derive(Default, Template)]
#[template(path = "agents/conversation.html")]
pub(super) struct Conversation {
    /// Set on the page that has a fork's first turn.
    origin: Option<String>,
    turns: Vec<TurnCard>,
    notices: Vec<String>,
    /// Approvals follow the turns, where they can be out of view.
    has_approvals: bool,
    earlier_url: Option<String>,
    /// Set unless the page shows the latest turns.
    latest_url: Option<String>,
}

impl HtmlSafe for Conversation {}

impl Conversation {
    /// A failure becomes a notice, because an agent whose turns are lost must still have a page.
    pub(super) async fn fetch(cx: &PageContext, agent: &AgentView, has_calls: bool) -> Self {
        let page = match fetch_turns(cx, agent).await {
            Ok(page) => page,
            Err(error) => {
                return Self {
                    notices: vec![format!("Cannot show the turns: {}", error.message)],
                    latest_url: latest_url(cx),
                    ..Self::default()
                };
            }
        };
        let calls = match has_calls {
            true => TurnCalls::fetch(cx, agent, &page.items).await,
            false => TurnCalls::default(),
        };
        Self::new(cx, agent, page, calls)
    }

    /// `page` has the newest turn first.
    fn new(cx: &PageContext, agent: &AgentView, page: Page<Turn>, calls: TurnCalls) -> Self {
        let turns = page.items.iter().rev();
        Self {
            origin: agent.fork_origin().filter(|_| page.next.is_none()),
            turns: turns
                .map(|turn| TurnCard::new(cx, agent, turn, &calls))
                .collect(),
            notices: calls.notices,
            has_approvals: !agent.approvals.is_empty()
                && cx.can_in(Op::AgentApprove, &agent.namespace),
            earlier_url: page
                .next
                .map(|cursor| cx.here(&[("cursor", cursor.as_str())])),
            latest_url: latest_url(cx),
        }
    }
}

fn latest_url(cx: &PageContext) -> Option<String> {
    let is_latest = cx.query("cursor").is_none() && cx.query("turn").is_none();
    (!is_latest).then(|| cx.here(&[("turn", "")]))
}

async fn fetch_turns(cx: &PageContext, agent: &AgentView) -> PageResult<Page<Turn>> {
    let only = selected_turn(cx)?;
    // The open turn is read first. If it finishes meanwhile, the list of finished turns has it.
    let shows_open = cx.query("cursor").is_none() && only.is_none_or(|it| !has_finished(agent, it));
    let open = match agent.turn_in_progress && shows_open {
        true => Turn::fetch_open(cx, agent).await?,
        false => None,
    };
    let request = routes::AgentTurns
        .at(agent.id.to_string())
        .query("namespace", &agent.namespace)
        .query("limit", PAGE_TURNS)
        .maybe("number", only)
        .forward(cx, &["cursor"]);
    let finished: Page<TurnView> = request.call(cx).await?;
    let newest = finished.items.first().map_or(0, |turn| turn.number);
    let open = open.filter(|it| it.number > newest && only.is_none_or(|only| only == it.number));
    let items = open
        .into_iter()
        .chain(finished.items.into_iter().map(Turn::from));
    Ok(Page {
        items: items.collect(),
        next: finished.next,
    })
}

fn selected_turn(cx: &PageContext) -> PageResult<Option<u64>> {
    let number = cx.query("turn").map(str::parse).transpose();
    number.map_err(|_| PageError::invalid("the turn in the address must be a number"))
}

fn has_finished(agent: &AgentView, turn: u64) -> bool {
    agent.turns.is_some_and(|last| turn <= last)
}

/// Fetches the turn that the page's `turn` parameter names. Returns `None` if it names none or the
/// open turn, whose steps are still in the journal.
pub(super) async fn fetch_finished_turn(
    cx: &PageContext,
    agent: &AgentView,
) -> PageResult<Option<TurnView>> {
    let Some(number) = selected_turn(cx)?.filter(|it| has_finished(agent, *it)) else {
        return Ok(None);
    };
    let request = routes::AgentTurns
        .at(agent.id.to_string())
        .query("namespace", &agent.namespace)
        .query("number", number);
    let mut page: Page<TurnView> = request.call(cx).await?;
    let missing = || PageError::not_found(format!("{} no longer has turn {number}", agent.name));
    page.items.pop().map(Some).ok_or_else(missing)
}
