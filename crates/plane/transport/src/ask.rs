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
use crate::calls::{PendingCalls, gone};
use crate::frame::FrameKind;
use crate::read::{LastReceived, RoundTrip};
use crate::request::Request;
use crate::versions::{NAMED, STAGING};
use crate::write::{OutgoingMessage, SendQueues};

/// A node that has said nothing for so long is not waited for. One that is there says something every 5 s at the least.
const QUIET: Duration = Duration::from_secs(8);

/// A node at the other end of a connection. No call waits for one that has fallen silent, however long the call itself may take. When the
/// connection is over every call is refused, and those under way are answered that it is not
/// known what became of them.
#[derive(Clone, Debug)]
pub struct RemoteNode {
    pub(crate) lanes: SendQueues,
    pub(crate) calls: Arc<PendingCalls>,
    pub(crate) round_trip: RoundTrip,
    pub(crate) version: u16,
    pub(crate) heard: LastReceived,
    /// For messages.
    pub(crate) name: Option<Arc<str>>,
}

impl RemoteNode {
    /// The same, which says in its refusals which node it is.
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        self.name = Some(name.into());
        self
    }

    /// `node w3 has said nothing for 9 s`
    fn silent(&self) -> String {
        let name = self.name.as_deref();
        let name = name.map_or_else(|| "the node".to_owned(), |name| format!("node {name}"));
        let seconds = self.heard.silence().as_secs();
        format!("{name} has not responded for {seconds} s")
    }

    fn not_asked(&self) -> Rejection {
        let why = format!(
            "{}, so the request was not sent and nothing was changed; retry when prismctl node ls shows it online",
            self.silent()
        );
        Rejection::retryable(Reason::Lost, why)
    }

    fn not_awaited(&self) -> Rejection {
        let why = format!(
            "{}; the request may have been applied; check the result when prismctl node ls shows the node online",
            self.silent()
        );
        Rejection::unknown(Reason::Lost, why)
    }

    async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T, NodeError> {
        if self.version < request.since() {
            return Err(too_old());
        }
        let body = encode(self.version, &request).map_err(|e| {
            Rejection::new(Reason::Internal, format!("cannot encode the request: {e}"))
        })?;
        if self.heard.silence() >= QUIET {
            return Err(self.not_asked());
        }
        let asked = self.calls.begin()?;
        let call = OutgoingMessage {
            kind: FrameKind::Call,
            number: asked.number,
            body,
        };
        let answer = async {
            self.lanes.calls.send(call).await.map_err(|_| gone())?;
            asked.answer().await
        };
        let answer = tokio::select! {
            answer = answer => answer?,
            () = self.heard.silent_for(QUIET) => return Err(self.not_awaited()),
        };
        decode_answer(self.version, &answer)
    }

    async fn ask_exec(&self, request: Request) -> Result<ExecInfo, NodeError> {
        let mut exec: ExecInfo = self.ask(request).await?;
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

/// A length as it is sent.
fn wide(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

impl NodeRpc for RemoteNode {
    fn stages(&self) -> bool {
        self.version >= STAGING
    }

    fn data(
        &self,
        call: prism_protocol::DataCall,
    ) -> BoxFuture<'_, Result<prism_protocol::DataAnswer, NodeError>> {
        Box::pin(self.ask(Request::Data { call }))
    }

    fn round_trip(&self) -> Option<Duration> {
        self.round_trip.get()
    }

    fn exec(
        &self,
        sandbox: InstanceId,
        exec: ExecRequest,
    ) -> BoxFuture<'_, Result<ExecInfo, NodeError>> {
        Box::pin(self.ask_exec(Request::Exec { sandbox, exec }))
    }

    fn exec_info(
        &self,
        sandbox: InstanceId,
        exec: String,
        wait: Option<Duration>,
    ) -> BoxFuture<'_, Result<ExecInfo, NodeError>> {
        Box::pin(self.ask_exec(Request::ExecInfo {
            sandbox,
            exec,
            wait,
        }))
    }

    fn execs(&self, sandbox: InstanceId) -> BoxFuture<'_, Result<Vec<ExecInfo>, NodeError>> {
        Box::pin(async move {
            let mut execs: Vec<ExecInfo> = self.ask(Request::Execs { sandbox }).await?;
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
        Box::pin(self.ask(Request::ExecInput {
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
        Box::pin(self.ask(Request::ExecSignal {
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
        Box::pin(self.ask(Request::ExecResize {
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
        Box::pin(self.ask(Request::Output {
            of,
            stream,
            offset,
            max: wide(max),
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
        Box::pin(self.ask(Request::FileRead {
            sandbox,
            path,
            offset,
            max: wide(max),
        }))
    }

    fn file_write(
        &self,
        sandbox: InstanceId,
        path: String,
        data: Blob,
        mode: u32,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.ask(Request::FileWrite {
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
        Box::pin(self.ask(Request::FileList { sandbox, path }))
    }

    fn file_stat(
        &self,
        sandbox: InstanceId,
        path: String,
    ) -> BoxFuture<'_, Result<FileEntry, NodeError>> {
        Box::pin(self.ask(Request::FileStat { sandbox, path }))
    }

    fn file_mkdir(
        &self,
        sandbox: InstanceId,
        path: String,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.ask(Request::FileMkdir { sandbox, path }))
    }

    fn file_remove(
        &self,
        sandbox: InstanceId,
        path: String,
    ) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(self.ask(Request::FileRemove { sandbox, path }))
    }

    fn snapshot(&self, sandbox: InstanceId) -> BoxFuture<'_, Result<SnapshotInfo, NodeError>> {
        Box::pin(self.ask(Request::Snapshot { sandbox }))
    }

    fn snapshots(
        &self,
        sandbox: Option<InstanceId>,
    ) -> BoxFuture<'_, Result<Vec<SnapshotInfo>, NodeError>> {
        Box::pin(self.ask(Request::Snapshots { sandbox }))
    }

    fn image_load(
        &self,
        path: String,
        name: Option<String>,
    ) -> BoxFuture<'_, Result<String, NodeError>> {
        Box::pin(self.ask(Request::ImageLoad { path, name }))
    }

    fn channel(
        &self,
        sandbox: InstanceId,
        call: ChannelCall,
    ) -> BoxFuture<'_, Result<ChannelAnswer, NodeError>> {
        Box::pin(self.ask(Request::Channel { sandbox, call }))
    }

    fn snapshot_call(&self, call: SnapshotCall) -> BoxFuture<'_, Result<Vec<Snapshot>, NodeError>> {
        Box::pin(self.ask(Request::SnapshotCall { call }))
    }

    fn instance_call(
        &self,
        id: InstanceId,
        call: InstanceCall,
    ) -> BoxFuture<'_, Result<InstanceAnswer, NodeError>> {
        Box::pin(self.ask(Request::Instance { id, call }))
    }

    fn is_stopped(&self, sandbox: InstanceId) -> BoxFuture<'_, Result<bool, NodeError>> {
        Box::pin(self.ask(Request::IsStopped { sandbox }))
    }

    fn images(&self) -> BoxFuture<'_, Result<Vec<String>, NodeError>> {
        Box::pin(self.ask(Request::Images))
    }
}
