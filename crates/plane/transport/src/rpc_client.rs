//! The RPC client for a remote node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes as Blob;
use prism_protocol::{
    BoxFuture, ChannelAnswer, ChannelCall, Chunk, ExecInfo, ExecRequest, FileEntry, InstanceAnswer,
    InstanceCall, LogOf, NodeError, NodeRpc, Snapshot, SnapshotCall, SnapshotInfo, Stream, too_old,
};
use prism_types::{InstanceId, Reason, Rejection};
use serde::de::DeserializeOwned;

use crate::call_codec::{decode_answer, encode};
use crate::calls::{PendingCalls, not_connected};
use crate::frame::FrameKind;
use crate::read::{LastReceived, RoundTrip};
use crate::request::Request;
use crate::versions::{NAMED, STAGING};
use crate::write::{OutgoingMessage, SendQueues};

/// Calls fail once the node has been silent for this long. A live node sends a frame at least every 5 s.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(8);

/// A node at the other end of a connection.
///
/// A call fails when the node goes silent, however long the call itself may take. After the
/// connection closes, new calls are rejected and pending calls fail with an unknown outcome.
#[derive(Clone, Debug)]
pub struct RemoteNode {
    pub(crate) queues: SendQueues,
    pub(crate) calls: Arc<PendingCalls>,
    pub(crate) round_trip: RoundTrip,
    pub(crate) version: u16,
    pub(crate) last_received: LastReceived,
    /// The node's name, for error messages.
    pub(crate) name: Option<Arc<str>>,
}

impl RemoteNode {
    /// Sets the node name used in error messages.
    #[must_use]
    pub fn with_name(mut self, name: &str) -> Self {
        self.name = Some(name.into());
        self
    }

    /// For example, `node w3 has not responded for 9 s`.
    fn silence_message(&self) -> String {
        let name = self.name.as_deref();
        let name = name.map_or_else(|| "the node".to_owned(), |name| format!("node {name}"));
        let seconds = self.last_received.silence().as_secs();
        format!("{name} has not responded for {seconds} s")
    }

    fn not_sent_error(&self) -> Rejection {
        let why = format!(
            "{}, so the request was not sent and nothing was changed; retry when prismctl node ls shows it online",
            self.silence_message()
        );
        Rejection::retryable(Reason::Lost, why)
    }

    fn no_response_error(&self) -> Rejection {
        let why = format!(
            "{}; the request may have been applied; check the result when prismctl node ls shows the node online",
            self.silence_message()
        );
        Rejection::unknown(Reason::Lost, why)
    }

    async fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T, NodeError> {
        if self.version < request.since() {
            return Err(too_old());
        }
        let body = encode(self.version, &request).map_err(|e| {
            Rejection::new(Reason::Internal, format!("cannot encode the request: {e}"))
        })?;
        if self.last_received.silence() >= UNRESPONSIVE_AFTER {
            return Err(self.not_sent_error());
        }
        let pending = self.calls.register()?;
        let call = OutgoingMessage {
            kind: FrameKind::Call,
            number: pending.number,
            body,
        };
        let response = async {
            self.queues
                .calls
                .send(call)
                .await
                .map_err(|_| not_connected())?;
            pending.response().await
        };
        let response = tokio::select! {
            response = response => response?,
            () = self.last_received.silent_for(UNRESPONSIVE_AFTER) => return Err(self.no_response_error()),
        };
        decode_answer(self.version, &response)
    }

    async fn call_exec(&self, request: Request) -> Result<ExecInfo, NodeError> {
        let mut exec: ExecInfo = self.call(request).await?;
        self.infer_legacy_notes(&mut exec);
        Ok(exec)
    }

    fn infer_legacy_notes(&self, exec: &mut ExecInfo) {
        if self.version < NAMED
            && let Some(report) = &mut exec.report
        {
            report.infer_legacy_notes();
        }
    }
}

/// Converts a length to its wire type.
fn wire_length(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

impl NodeRpc for RemoteNode {
    fn supports_staging(&self) -> bool {
        self.version >= STAGING
    }

    fn data(
        &self,
        call: prism_protocol::DataCall,
    ) -> BoxFuture<'_, Result<prism_protocol::DataAnswer, NodeError>> {
        Box::pin(self.call(Request::Data { call }))
    }

    fn round_trip(&self) -> Option<Duration> {
        self.round_trip.get()
    }

    fn exec(
        &self,
        sandbox: InstanceId,
        exec: ExecRequest,
    ) -> BoxFuture<'_, Result<ExecInfo, NodeError>> {
        Box::pin(self.call_exec(Request::Exec { sandbox, exec }))
    }

    fn exec_info(
        &self,
        sandbox: InstanceId,
        exec: String,
        wait: Option<Duration>,
    ) -> BoxFuture<'_, Result<ExecInfo, NodeError>> {
        Box::pin(self.call_exec(Request::ExecInfo {
            sandbox,
            exec,
            wait,
        }))
    }

    fn execs(&self, sandbox: InstanceId) -> BoxFuture<'_, Result<Vec<ExecInfo>, NodeError>> {
        Box::pin(async move {
            let mut execs: Vec<ExecInfo> = self.call(Request::Execs { sandbox }).await?;
            for exec in &mut execs {
                self.infer_legacy_notes(exec);
            }
            Ok(execs)
        })
    }

    fn exec_input(
        &self,
        sandbox: InstanceId,
        exec: String,
        data: Blob,
        eof: bool,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.call(Request::ExecInput {
            sandbox,
            exec,
            data,
            eof,
        }))
    }

    fn exec_signal(
        &self,
        sandbox: InstanceId,
        exec: String,
        signal: i32,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.call(Request::ExecSignal {
            sandbox,
            exec,
            signal,
        }))
    }

    fn exec_resize(
        &self,
        sandbox: InstanceId,
        exec: String,
        rows: u16,
        columns: u16,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.call(Request::ExecResize {
            sandbox,
            exec,
            rows,
            columns,
        }))
    }

    fn output(
        &self,
        of: LogOf,
        stream: Stream,
        offset: u64,
        max: usize,
        wait: Option<Duration>,
    ) -> BoxFuture<'_, Result<Chunk, NodeError>> {
        Box::pin(self.call(Request::Output {
            of,
            stream,
            offset,
            max: wire_length(max),
            wait,
        }))
    }

    fn file_read(
        &self,
        sandbox: InstanceId,
        path: String,
        offset: u64,
        max: usize,
    ) -> BoxFuture<'_, Result<Chunk, NodeError>> {
        Box::pin(self.call(Request::FileRead {
            sandbox,
            path,
            offset,
            max: wire_length(max),
        }))
    }

    fn file_write(
        &self,
        sandbox: InstanceId,
        path: String,
        data: Blob,
        mode: u32,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.call(Request::FileWrite {
            sandbox,
            path,
            data,
            mode,
        }))
    }

    fn file_list(
        &self,
        sandbox: InstanceId,
        path: String,
    ) -> BoxFuture<'_, Result<Vec<FileEntry>, NodeError>> {
        Box::pin(self.call(Request::FileList { sandbox, path }))
    }

    fn file_stat(
        &self,
        sandbox: InstanceId,
        path: String,
    ) -> BoxFuture<'_, Result<FileEntry, NodeError>> {
        Box::pin(self.call(Request::FileStat { sandbox, path }))
    }

    fn file_mkdir(
        &self,
        sandbox: InstanceId,
        path: String,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.call(Request::FileMkdir { sandbox, path }))
    }

    fn file_remove(
        &self,
        sandbox: InstanceId,
        path: String,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.call(Request::FileRemove { sandbox, path }))
    }

    fn snapshot(&self, sandbox: InstanceId) -> BoxFuture<'_, Result<SnapshotInfo, NodeError>> {
        Box::pin(self.call(Request::Snapshot { sandbox }))
    }

    fn snapshots(
        &self,
        sandbox: Option<InstanceId>,
    ) -> BoxFuture<'_, Result<Vec<SnapshotInfo>, NodeError>> {
        Box::pin(self.call(Request::Snapshots { sandbox }))
    }

    fn image_load(
        &self,
        path: String,
        name: Option<String>,
    ) -> BoxFuture<'_, Result<String, NodeError>> {
        Box::pin(self.call(Request::ImageLoad { path, name }))
    }

    fn channel(
        &self,
        sandbox: InstanceId,
        call: ChannelCall,
    ) -> BoxFuture<'_, Result<ChannelAnswer, NodeError>> {
        Box::pin(self.call(Request::Channel { sandbox, call }))
    }

    fn snapshot_call(&self, call: SnapshotCall) -> BoxFuture<'_, Result<Vec<Snapshot>, NodeError>> {
        Box::pin(self.call(Request::SnapshotCall { call }))
    }

    fn instance_call(
        &self,
        id: InstanceId,
        call: InstanceCall,
    ) -> BoxFuture<'_, Result<InstanceAnswer, NodeError>> {
        Box::pin(self.call(Request::Instance { id, call }))
    }

    fn is_stopped(&self, sandbox: InstanceId) -> BoxFuture<'_, Result<bool, NodeError>> {
        Box::pin(self.call(Request::IsStopped { sandbox }))
    }

    fn images(&self) -> BoxFuture<'_, Result<Vec<String>, NodeError>> {
        Box::pin(self.call(Request::Images))
    }
}
