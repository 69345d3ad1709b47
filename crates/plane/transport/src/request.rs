//! Serializable node RPC requests. Each response is a `Result` of the method's return value or a rejection.

use std::time::Duration;

use bytes::Bytes as Blob;
use prism_protocol::{
    ChannelCall, DataCall, ExecRequest, InstanceCall, LogOf, SnapshotCall, Stream,
};
use prism_types::InstanceId;
use serde::{Deserialize, Serialize};

use crate::versions;

/// A node call. Versions below 10 encode it by position: append new variants, and mark new fields
/// with [`prism_types::named::only`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    Exec {
        sandbox: InstanceId,
        exec: ExecRequest,
    },
    ExecInfo {
        sandbox: InstanceId,
        exec: String,
        wait: Option<Duration>,
    },
    Execs {
        sandbox: InstanceId,
    },
    ExecInput {
        sandbox: InstanceId,
        exec: String,
        data: Blob,
        eof: bool,
    },
    ExecSignal {
        sandbox: InstanceId,
        exec: String,
        signal: i32,
    },
    ExecResize {
        sandbox: InstanceId,
        exec: String,
        rows: u16,
        columns: u16,
    },
    Output {
        of: LogOf,
        stream: Stream,
        offset: u64,
        max: u64,
        wait: Option<Duration>,
    },
    FileRead {
        sandbox: InstanceId,
        path: String,
        offset: u64,
        max: u64,
    },
    FileWrite {
        sandbox: InstanceId,
        path: String,
        data: Blob,
        mode: u32,
    },
    FileList {
        sandbox: InstanceId,
        path: String,
    },
    FileStat {
        sandbox: InstanceId,
        path: String,
    },
    FileMkdir {
        sandbox: InstanceId,
        path: String,
    },
    FileRemove {
        sandbox: InstanceId,
        path: String,
    },
    Snapshot {
        sandbox: InstanceId,
    },
    Snapshots {
        sandbox: Option<InstanceId>,
    },
    ImageLoad {
        path: String,
        name: Option<String>,
    },
    Images,
    Channel {
        sandbox: InstanceId,
        call: ChannelCall,
    },
    SnapshotCall {
        call: SnapshotCall,
    },
    IsStopped {
        sandbox: InstanceId,
    },
    Data {
        call: DataCall,
    },
    Instance {
        id: InstanceId,
        call: InstanceCall,
    },
}

impl Request {
    /// The first version of the session that has it.
    pub(crate) fn since(&self) -> u16 {
        match self {
            Self::Exec { exec, .. } if exec.login || exec.tag.is_some() => versions::NAMED,
            Self::Data {
                call:
                    DataCall::ResolveImage { .. }
                    | DataCall::InstanceUsage(_)
                    | DataCall::TaskCpu(_)
                    | DataCall::AgentStream { .. }
                    | DataCall::Retain(_)
                    | DataCall::Blobs(_)
                    | DataCall::Binds(_)
                    | DataCall::StoreResults(_)
                    | DataCall::ReadSnapshot(..)
                    | DataCall::RemoveDisks(_),
            } => versions::NAMED,
            Self::SnapshotCall {
                call:
                    SnapshotCall::EnableBucket(_)
                    | SnapshotCall::ListBucket(_)
                    | SnapshotCall::TakeMemory(..)
                    | SnapshotCall::TakeForFork(_),
            } => versions::NAMED,
            Self::Instance { .. }
            | Self::Channel {
                call: ChannelCall::OpenConsole | ChannelCall::Open(prism_types::Endpoint::Files(_)),
                ..
            } => versions::NAMED,
            Self::Data { .. }
            | Self::Channel { .. }
            | Self::SnapshotCall { .. }
            | Self::IsStopped { .. } => versions::STAGING,
            Self::Output {
                of: LogOf::Instance(_) | LogOf::Agent(_),
                ..
            } => versions::NAMED,
            _ => versions::OLDEST,
        }
    }
}
