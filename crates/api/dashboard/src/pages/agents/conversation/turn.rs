//! One form for finished turns, which the API lists, and the open turn, which is in the journal.

use prism_api::Page;
use prism_api::agent::{AgentView, Json, StepError, StepView, TurnView};
use prism_types::TimeMs;
use serde::Deserialize;

use crate::pages::agents::steps::list_steps;
use crate::{PageContext, PageResult};

/// The newest steps of the journal that are searched for the open turn's message.
const OPEN_STEPS_READ: u32 = 500;
/// The steps of the open turn that are shown. A finished turn keeps as many.
const OPEN_STEPS_SHOWN: usize = 50;

pub(super) struct Turn {
    pub(super) number: u64,
    pub(super) message: TurnMessage,
    pub(super) started: TimeMs,
    /// `None` for the open turn.
    pub(super) end: Option<TurnEnd>,
    pub(super) version: Option<u32>,
    /// The last of its steps.
    pub(super) steps: Vec<StepView>,
    pub(super) step_count: u64,
    /// The `receive` step that holds the message of the open turn.
    pub(super) receive: Option<String>,
    pub(super) is_forkable: bool,
}

/// The fields are those of the result of a `receive` step.
#[derive(Default, Deserialize)]
pub(super) struct TurnMessage {
    pub(super) from: Option<String>,
    pub(super) subject: Option<String>,
    /// `None` if the API has omitted it.
    #[serde(default, deserialize_with = "present")]
    pub(super) body: Option<Json>,
}

pub(super) struct TurnEnd {
    pub(super) finished: TimeMs,
    /// The result is `None` if the API has omitted it.
    pub(super) outcome: Result<Option<Json>, StepError>,
    pub(super) reported_tokens: u64,
}

/// Keeps an explicit `null` apart from an absent field.
fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Json>, D::Error> {
    Json::deserialize(deserializer).map(Some)
}

impl From<TurnView> for Turn {
    fn from(turn: TurnView) -> Self {
        Self {
            number: turn.number,
            message: TurnMessage {
                from: turn.from,
                subject: turn.subject,
                body: turn.body,
            },
            started: turn.started,
            end: Some(TurnEnd {
                finished: turn.finished,
                outcome: turn.error.map_or(Ok(turn.result), Err),
                reported_tokens: turn.tokens,
            }),
            version: turn.version,
            steps: turn.steps,
            step_count: turn.step_count.into(),
            receive: None,
            is_forkable: turn.forkable,
        }
    }
}

impl Turn {
    pub(super) async fn fetch_open(
        cx: &PageContext,
        agent: &AgentView,
    ) -> PageResult<Option<Self>> {
        let request = list_steps(agent).query("order", "desc");
        let journal = request.query("limit", OPEN_STEPS_READ).call(cx).await?;
        Ok(Self::open(agent, journal))
    }

    /// `journal` has the newest step first. Returns `None` if the turn has finished meanwhile.
    pub(super) fn open(agent: &AgentView, journal: Page<StepView>) -> Option<Self> {
        let number = journal.items.iter().filter_map(|step| step.turn).max();
        let number = number.filter(|number| Some(*number) > agent.turns)?;
        let oldest_read = journal.items.last().and_then(|step| step.turn);
        let has_start = journal.next.is_none() || oldest_read != Some(number);
        let mut steps = journal.items;
        steps.retain(|step| step.turn == Some(number));
        let receive = steps.pop_if(|step| has_start && step.kind == "receive");
        let first_step = steps.last().map(|step| step.started);
        let step_count = steps.len() as u64;
        steps.truncate(OPEN_STEPS_SHOWN);
        steps.reverse();
        let result = receive.as_ref().and_then(|step| step.result.as_ref());
        Some(Self {
            number,
            message: result
                .and_then(|json| serde_json::from_str(json.as_str()).ok())
                .unwrap_or_default(),
            started: receive
                .as_ref()
                .and_then(|step| step.finished)
                .or(first_step)?,
            end: None,
            version: agent.version,
            steps,
            step_count,
            receive: receive.map(|step| step.name),
            is_forkable: false,
        })
    }
}
