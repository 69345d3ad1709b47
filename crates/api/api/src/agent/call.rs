//! The calls of an agent's program and their replies, for both the local socket and the gateway.

use prism_types::{Reason, Rejection};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{
    Action, CancelStepsBody, CompleteBody, EmptyBody, FailBody, FinishBody, Json, QueryBody,
    QueryReply, StartBody, StartReply, StashBody, StashReply, StepBody, StepCall, StepView,
    StreamBody, WaitBody,
};

/// Bounds error messages, which can quote the request.
const MESSAGE_CHARS_MAX: usize = 600;

/// A call of an agent's program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum AgentCall {
    /// Returns [`AgentReply::Start`].
    Start(StartBody),
    /// Begins or looks up a step, and returns it.
    Step(Box<StepCall>),
    /// Records the outcome of a local step, and returns the step.
    Finish(Box<FinishBody>),
    /// Returns the step that finished first.
    Wait(WaitBody),
    /// Returns [`AgentReply::Stash`].
    Stash(Box<StashBody>),
    /// Saves the directory.
    Checkpoint,
    /// Completes the agent.
    Complete(CompleteBody),
    /// Fails the agent.
    Fail(FailBody),
    /// Appends to a step's stream.
    Stream(StreamBody),
    /// Cancels steps or a fiber.
    CancelSteps(CancelStepsBody),
    /// Serves read-only methods, and returns [`AgentReply::Query`].
    Query(QueryBody),
}

// Costs are the only floats, and JSON has no NaN.
impl Eq for AgentCall {}

impl AgentCall {
    /// The names of all calls.
    pub const NAMES: &[&str] = &[
        "start",
        "step",
        "finish",
        "wait",
        "cancel_steps",
        "stash",
        "checkpoint",
        "complete",
        "fail",
        "stream",
        "query",
    ];

    /// Parses the JSON body of the call `name`.
    ///
    /// # Errors
    /// `NotFound` for an unknown call, and `Invalid` for a bad body.
    pub fn parse(name: &str, body: &[u8]) -> Result<Self, Rejection> {
        Ok(match name {
            "start" => Self::Start(parse_body(body)?),
            "step" => {
                let step: StepBody = parse_body(body)?;
                let step = StepCall::try_from(step).map_err(invalid)?;
                step.check_policy().map_err(invalid)?;
                Self::Step(Box::new(step))
            }
            "finish" => {
                let finish: FinishBody = parse_body(body)?;
                finish.check().map_err(invalid)?;
                Self::Finish(Box::new(finish))
            }
            "wait" => {
                let wait: WaitBody = parse_body(body)?;
                if wait.steps.is_empty() {
                    return Err(invalid("`steps` must name at least one step"));
                }
                Self::Wait(wait)
            }
            "cancel_steps" => {
                let cancel: CancelStepsBody = parse_body(body)?;
                cancel.check().map_err(invalid)?;
                Self::CancelSteps(cancel)
            }
            "stash" => {
                let stash: StashBody = parse_body(body)?;
                stash.check().map_err(invalid)?;
                Self::Stash(Box::new(stash))
            }
            "checkpoint" => parse_body(body).map(|EmptyBody {}| Self::Checkpoint)?,
            "complete" => Self::Complete(parse_body(body)?),
            "fail" => Self::Fail(parse_body(body)?),
            "stream" => Self::Stream(parse_body(body)?),
            "query" => {
                let query: QueryBody = parse_body(body)?;
                query.check().map_err(invalid)?;
                Self::Query(query)
            }
            _ => {
                let (name, known) = (one_line(name), Self::NAMES.join(", "));
                let message = format!("unknown call `{name}`; use one of {known}");
                return Err(Rejection::new(Reason::NotFound, message));
            }
        })
    }

    /// Whether the call uses the feature `turns`, whose fields older servers would ignore.
    pub fn uses_turns(&self) -> bool {
        match self {
            Self::Step(step) => {
                step.turn || matches!(step.action, Some(Action::Fork(_) | Action::Adopt(_)))
            }
            Self::Stash(stash) => stash.changes.is_some() || stash.turn.is_some(),
            _ => false,
        }
    }

    /// Returns the last segment of the call's path.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Start(_) => "start",
            Self::Step(_) => "step",
            Self::Finish(_) => "finish",
            Self::Wait(_) => "wait",
            Self::CancelSteps(_) => "cancel_steps",
            Self::Stash(_) => "stash",
            Self::Checkpoint => "checkpoint",
            Self::Complete(_) => "complete",
            Self::Fail(_) => "fail",
            Self::Stream(_) => "stream",
            Self::Query(_) => "query",
        }
    }
}

/// The reply to a successful [`AgentCall`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum AgentReply {
    /// The reply to `start`.
    Start(StartReply),
    /// The reply to `step`, `finish` and `wait`.
    Step(StepView),
    /// The reply to `stash`.
    Stash(StashReply),
    /// The reply to all other calls.
    Done,
    /// The reply to `query`.
    Query(QueryReply),
}

impl Eq for AgentReply {}

impl AgentReply {
    /// Returns the body of the HTTP response.
    pub fn to_json(&self) -> Vec<u8> {
        let json = match self {
            Self::Start(start) => Json::of(start),
            Self::Step(step) => Json::of(step),
            Self::Stash(stash) => Json::of(stash),
            Self::Query(query) => Json::of(query),
            Self::Done => Json::of(&EmptyBody {}),
        };
        json.into_string().into_bytes()
    }
}

/// Parses a request body that must be a JSON object. An empty body counts as `{}`.
pub fn parse_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, Rejection> {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    match body.trim_ascii_start() {
        [] => serde_json::from_slice(b"{}").map_err(invalid),
        [b'{', ..] => serde_json::from_slice(body).map_err(invalid),
        _ => Err(invalid("expected a JSON object in UTF-8")),
    }
}

fn invalid(problem: impl ToString) -> Rejection {
    let problem = one_line(&problem.to_string());
    Rejection::new(Reason::Invalid, format!("invalid request body: {problem}"))
}

fn one_line(text: &str) -> String {
    let printable = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    printable.take(MESSAGE_CHARS_MAX).collect()
}
