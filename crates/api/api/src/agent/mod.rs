//! API types for durable agents: the calls that an agent's program makes, and the management API.
//!
//! Calls and replies also travel in MessagePack between a worker and the leader. They must not use
//! `flatten` or `untagged`, which lose the text of a [`Json`].

mod action;
mod call;
pub mod changes;
mod divergence;
mod feed;
mod fork;
mod json;
mod manage;
mod mask;
mod policy;
pub mod preview;
mod program;
mod query;
mod span;
mod step;
mod stream;
mod task;
mod token;
mod turn;
mod types;
mod view;

pub use action::{
    Action, ApprovalAction, CallAction, CommandAction, CommandResult, GetAction, PublishAction,
    ReceiveAction, ReplyAction, SendAction, SetAction, SleepAction, SpawnAction, TargetAction,
    TimerAction, TopicAction, WatchAction,
};
pub use call::{AgentCall, AgentReply, parse_body};
pub use divergence::{DivergenceView, DivergentStep};
pub use feed::FeedEvent;
pub use fork::{
    AdoptAction, AgentForked, ForkAction, ForkBody, ForkPlan, ForkSource, LaterTurn, TurnEffect,
};
pub use json::Json;
pub use manage::{
    ApprovalAnswer, ApprovalDecision, ApprovalState, ApprovalView, CallBody, CallState, CallView,
    KeyBody, KeyView, MessageBody, MessageSent, PublishBody, Published, ResumeBody,
};
pub use mask::{MaskedParts, SecretMask};
pub use policy::{CancelStepsBody, OnExhausted, StepBackoff, replay_unsupported};
pub use program::{
    CompleteBody, EmptyBody, FailBody, HistoryEntry, MethodSchemas, OutsideWorkView, StartBody,
    StartReply, StashBody, StashReply, StashView, StreamBody, WaitBody,
};
pub use query::{QueryBody, QueryCall, QueryReply};
pub use span::Span;
pub use step::{
    FinishBody, FinishError, OnCrash, OutsideWorkReport, StepBody, StepCall, StepError, StepState,
    StepUsage, StepView,
};
pub use stream::{STREAM_STATE_HEADER, StreamState};
pub use task::{
    A2aSettingsView, AgentTaskAnswer, AgentTaskApproval, AgentTaskBody, AgentTaskPage,
    AgentTaskState, AgentTaskView, AgentTypeCard, CallerTokenBody, CancelTurnBody, TurnCancelled,
};
pub use token::{AgentTokenBody, AgentTokenKind};
pub use turn::{AgentBlocked, TurnError, TurnOutcome, TurnState, TurnView, turns_unsupported};
pub use types::{
    AgentTypeDeployed, AgentTypeRollbackBody, AgentTypeSchedule, AgentTypeState, AgentTypeVersion,
    AgentTypeView,
};
pub use view::{
    AgentApplied, AgentFile, AgentState, AgentStateView, AgentUsage, AgentView, BudgetBody,
    BudgetView,
};
