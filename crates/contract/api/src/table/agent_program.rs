//! The program API for agents that run outside Prism. Those have no directory and no streams, so
//! `checkpoint` and `stream` exist only on the local socket.

use prism_types::Noun;

use crate::agent::{
    CancelStepsBody, CompleteBody, EmptyBody, FailBody, FinishBody, StartBody, StartReply,
    StashBody, StashReply, StepBody, StepView, WaitBody,
};
use crate::route::{Op, Param, ParamKind, Route, json};
use crate::row::{WITHIN, param, post};

const FENCE: Param = param(
    "fence",
    ParamKind::Integer(u64::MAX),
    "The `fence` that `start` returned",
);

const fn call(op: Op, path: &'static str, summary: &'static str) -> Route {
    post(op, path, Noun::Agents, summary)
        .query(&[WITHIN, FENCE])
        .large()
}

impl Route {
    /// Returns the name to pass to `AgentCall::parse` if the route belongs to the program API.
    pub fn agent_call(&self) -> Option<&'static str> {
        let (_, name) = self.path.rsplit_once('/')?;
        self.query.contains(&FENCE).then_some(name)
    }
}

pub(super) const ROUTES: &[Route] = &[
    call(
        Op::AgentStart,
        "/api/v1/agents/{name}/start",
        "Get the state to recover from; an external agent also takes a new fence",
    )
    .takes(json::<StartBody>())
    .optional()
    .answers(json::<StartReply>()),
    call(
        Op::AgentStep,
        "/api/v1/agents/{name}/step",
        "Begin a step or get its recorded result, waiting at most 30 seconds",
    )
    .takes(json::<StepBody>())
    .answers(json::<StepView>()),
    call(
        Op::AgentFinish,
        "/api/v1/agents/{name}/finish",
        "Record the outcome of a local step",
    )
    .takes(json::<FinishBody>())
    .answers(json::<StepView>()),
    call(
        Op::AgentWait,
        "/api/v1/agents/{name}/wait",
        "Wait at most 30 seconds for the first of several steps",
    )
    .takes(json::<WaitBody>())
    .answers(json::<StepView>()),
    call(
        Op::AgentCancelSteps,
        "/api/v1/agents/{name}/cancel_steps",
        "Cancel steps or a fiber",
    )
    .takes(json::<CancelStepsBody>())
    .answers(json::<EmptyBody>()),
    call(
        Op::AgentStash,
        "/api/v1/agents/{name}/stash",
        "Save a fiber's state and drop its finished steps",
    )
    .takes(json::<StashBody>())
    .answers(json::<StashReply>()),
    call(
        Op::AgentComplete,
        "/api/v1/agents/{name}/complete",
        "Complete an agent with a result",
    )
    .takes(json::<CompleteBody>())
    .optional()
    .answers(json::<EmptyBody>()),
    call(Op::AgentFail, "/api/v1/agents/{name}/fail", "Fail an agent")
        .takes(json::<FailBody>())
        .answers(json::<EmptyBody>()),
];
