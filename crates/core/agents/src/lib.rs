//! The state machine of durable agents, with no I/O, clock or randomness. [`decide`] turns a command
//! into changes, and only [`AgentTable::apply`] mutates the table.
//!
//! A cluster can have millions of records, so the numerous ones have short field names and omit
//! defaults. They need the named encoding; postcard cannot read them.
//!
//! `docs/internals/architecture.md` defines fiber, stash, fence and the other terms used here.

#![forbid(unsafe_code)]

mod action;
mod agent;
mod archive;
mod attention;
mod backlog;
mod capacity;
mod change;
mod cold;
mod command;
mod decide;
mod files;
mod fork;
mod invariant;
pub mod limits;
mod name;
mod outside_work;
mod pack;
mod payload;
mod policy;
mod program_call;
mod query;
mod receiver;
mod record;
mod replay;
mod result;
mod status;
mod step;
mod table;
mod task;
mod task_query;
mod tickets;
mod turn;
mod types;

pub use action::{KeyWrite, NewChild, NewMessage, StepAction};
pub use agent::{AgentRecord, AgentRun, ChildEntry, JobWant, ProcessWant, RecordCounts};
pub use archive::JournalArchive;
pub use attention::NamespaceAttention;
pub use change::{AgentChange, Record, RecordKey, STORE_PREFIX};
pub use cold::{
    AgentClass, AgentSource, COLD_AGENT_KEYS_PREFIX, COLD_RECORD_PREFIX, ColdAgent, ColdBlobs,
    NamedAgent, merge_agents,
};
pub use command::{
    AgentCommand, CommandReply, Decision, NewAgent, Resolution, Resume, RunEnd, Upgrade,
};
pub use decide::{check_warming, decide};
pub use files::{AgentFiles, FileReport};
pub use fork::{
    ArchivedPoints, ForkAdoption, ForkLedger, ForkMessage, ForkObstacle, ForkOrigin, ForkPoint,
    NewFork, PastProgram,
};
pub use invariant::BrokenInvariant;
pub use name::Text;
pub use outside_work::{OutsideWork, OutsideWorkChange};
pub use pack::{PackingRound, ResultPack};
pub use payload::{BlobKind, BlobRef, MaskedPayload, PackedText, Payload};
pub use policy::{Backoff, StepOptions, StepPolicy};
pub use prism_cold::ScanOrder;
pub use prism_types::agent::{AgentName, Budget, Usage};
pub use prism_types::{AgentId, Digest};
pub use program_call::{BeginStep, Caller, CancelSteps, FinishStep, NewStash, ProgramCall};
pub use receiver::{Rank, Receiver};
pub use record::{MessageRecord, RequestRecord, SharedKey, StashRecord, Subscription, TimerRecord};
pub use replay::{
    Divergence, ProgramEpochs, ReplayMark, ReplayOptions, ReplayRule, ReplayStage, ReplayTracker,
    ReplayUpdate, ReplayVerdict, SkippedStep, StepSummary,
};
pub use result::{ApprovalAnswer, ApprovalOutcome, KeyResult, StepError, StepResult};
pub use status::{AgentCause, AgentPhase, AgentReason, AgentState};
pub use step::{OnCrash, StepKind, StepRecord, StepState, StepWait};
pub use table::AgentTable;
pub use task::{
    AgentTask, ArchivedTask, HeldMessage, TaskCommand, TaskContent, TaskStage, TaskTag,
};
pub use tickets::{JournalNames, SpentTicket, StepTicket, TicketCall};
pub use turn::{AgentTurns, OpenTurn, PendingUpgrade, TurnArchive, TurnCleanup, TurnRecord};
pub use types::{
    AgentType, AgentTypeCommand, KeyedCall, NewVersion, RolloutHalt, RolloutPlan, ScheduleFiring,
    Trial, TrialTally, TypeMembership, TypeRollout, TypeSchedule, TypeTemplate, TypeVersion,
    VersionCount,
};
