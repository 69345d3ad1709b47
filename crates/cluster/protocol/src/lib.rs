//! The protocol between the control plane and workers, and the gateway's RPCs to nodes. This crate
//! does no I/O: the same messages travel over a network or in-process queues ([`pair`]). [`resume`]
//! reconciles state after a reconnect.

#![forbid(unsafe_code)]

mod agent_host;
mod agent_link;
mod binds;
mod build_step;
mod calls;
mod data;
pub mod data_tasks;
mod job_inputs;
pub mod logs;
mod message;
mod node;
mod readings;
mod result_upload;
pub mod resume;
pub mod rpc;
mod snapshot_transfer;
mod streams;
mod table_keys;
pub mod versions;

pub use agent_host::{
    HostCall, HostReply, HostRequest, OpenStep, RecordedStep, RunStatus, TicketGrant,
    TicketRequest, TicketedStep, TurnStatus,
};
pub use agent_link::{AgentCaller, AgentFrame, AgentResponder, CallerConnection};
pub use binds::{BindCall, PathStatus, SkipReason, SkippedPaths};
pub use build_step::BuildStepRequest;
pub use calls::{
    ChannelAnswer, ChannelCall, DiskSnapshotCall, InstanceAnswer, InstanceCall, SavedMemory,
    Snapshot, SnapshotCall, SnapshotOrigin,
};
pub use data::{
    ContentQuery, DataAnswer, DataCall, DataRequest, InstanceUsage, RedactedBytes, RetainedInputs,
    StreamPiece, StreamWriter,
};
pub use job_inputs::{InputPage, InputQuery, InputTask};
pub use message::{
    AssignedTask, ControlEnd, Hello, JobBundle, Resume, StopWhy, TaskMetric, TaskOutcome,
    TaskPhase, ToControl, ToWorker, WorkerEnd, pair,
};
pub use node::{
    BoxFuture, Chunk, ExecInfo, ExecRequest, FileEntry, FileKind, InputPosition, LogOf, NodeError,
    NodeRpc, SnapshotInfo, Stream, not_found, too_old,
};
pub use readings::{NodeFacts, Readings};
pub use result_upload::{AttemptFiles, RelayedUpload, UploadPart};
pub use rpc::call::{EncodedResponse, NodeCall, NodeFuture, invalid_response};
pub use rpc::{NodeRequest, NodeResponse};
pub use snapshot_transfer::SnapshotPart;
pub use streams::{
    DirectTarget, FetchHistory, HeldBody, NodeStream, ObjectReader, ObjectSet, PeerLinks,
    StreamItem, StreamRequest, StreamRoute, StreamTicket, open_stream, stream_from_calls,
    whole_characters,
};
pub use table_keys::TableKeys;
