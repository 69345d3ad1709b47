//! Serializable node RPC requests. Each response is a `Result` of the method's return value or a rejection.

use std::time::Duration;

use bytes::Bytes as Blob;
use prism_protocol::{ChannelCall, ExecRequest, LogOf, SnapshotCall, Stream};
use prism_types::SandboxId;
use serde::{Deserialize, Serialize};

use crate::versions;

/// A call. Its order of variants and fields is the protocol's: new ones go to the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    Exec(SandboxId, ExecRequest),
    ExecInfo(SandboxId, String, Option<Duration>),
    Execs(SandboxId),
    ExecInput(SandboxId, String, Blob, bool),
    ExecSignal(SandboxId, String, i32),
    ExecResize(SandboxId, String, u16, u16),
    Output {
        of: LogOf,
        stream: Stream,
        offset: u64,
        max: u64,
        wait: Option<Duration>,
    },
    FileRead {
        sandbox: SandboxId,
        path: String,
        offset: u64,
        max: u64,
    },
    FileWrite(SandboxId, String, Blob, u32),
    FileList(SandboxId, String),
    FileStat(SandboxId, String),
    FileMkdir(SandboxId, String),
    FileRemove(SandboxId, String),
    Snapshot(SandboxId),
    Snapshots(Option<SandboxId>),
    ImageLoad(String, Option<String>),
    Images,
    Channel(SandboxId, ChannelCall),
    SnapshotCall(SnapshotCall),
    IsStopped(SandboxId),
    Data(prism_protocol::DataCall),
}

impl Request {
    /// The first version of the session that has it.
    pub(crate) fn since(&self) -> u16 {
        match self {
            Self::Data(_) => versions::STAGING,
            Self::SnapshotCall(SnapshotCall::Unused(_)) => versions::RETENTION,
            Self::Channel(..) | Self::SnapshotCall(_) | Self::IsStopped(_) => versions::CHANNELS,
            _ => versions::OURS.0,
        }
    }
}
