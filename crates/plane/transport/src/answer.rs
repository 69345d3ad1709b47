//! The RPC server: runs incoming calls concurrently until they finish or are cancelled.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prism_protocol::NodeRpc;
use tokio::task::AbortHandle;

use crate::WireError;
use crate::call_codec::{decode, encode_answer as encode};
use crate::frame::FrameKind;
use crate::request::Request;
use crate::write::{OutgoingMessage, SendQueues};

/// Calls that are carried out at once. The asking side keeps to less; one that was given up counts there no more when its cancel is
/// still on its way.
const AT_ONCE: usize = 2 * crate::calls::AT_ONCE;

/// Most bytes that are answered to one call for output or a file.
const CHUNK_MAX: u64 = 4 << 20;

/// What is being carried out.
pub(crate) struct CallDispatcher {
    service: Arc<dyn NodeRpc>,
    lanes: SendQueues,
    version: u16,
    running: Arc<RunningCalls>,
}

#[derive(Default)]
struct RunningCalls(Mutex<HashMap<u64, AbortHandle>>);

impl RunningCalls {
    fn all(&self) -> MutexGuard<'_, HashMap<u64, AbortHandle>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CallDispatcher {
    pub(crate) fn new(service: Arc<dyn NodeRpc>, lanes: SendQueues, version: u16) -> Self {
        Self {
            service,
            lanes,
            version,
            running: Arc::default(),
        }
    }

    /// Begins to carry a call out.
    ///
    /// # Errors
    /// When it cannot be read, its number is taken, or there are too many.
    pub(crate) fn call(&self, number: u64, body: &[u8]) -> Result<(), WireError> {
        let version = self.version;
        let request: Request =
            decode(version, body).map_err(|_| WireError::Protocol("malformed call"))?;
        let mut all = self.running.all();
        if all.contains_key(&number) {
            return Err(WireError::Protocol("duplicate call number"));
        }
        let (lanes, running) = (self.lanes.clone(), Arc::clone(&self.running));
        if all.len() >= AT_ONCE {
            return Err(WireError::Protocol("too many calls at once"));
        }
        let service = Arc::clone(&self.service);
        let task = prism_spawn::task(async move {
            let body = carry_out(&*service, request, version).await;
            running.all().remove(&number);
            send(lanes, number, body).await;
        });
        // The lock is held, so its end cannot have come before this.
        all.insert(number, task.abort_handle());
        Ok(())
    }

    /// Nobody waits for a call any more. What it has begun in a sandbox goes on.
    pub(crate) fn cancel(&self, number: u64) {
        if let Some(task) = self.running.all().remove(&number) {
            task.abort();
        }
    }
}

impl Drop for CallDispatcher {
    fn drop(&mut self) {
        for (_, task) in self.running.all().drain() {
            task.abort();
        }
    }
}

async fn send(lanes: SendQueues, number: u64, body: Vec<u8>) {
    let answer = OutgoingMessage {
        kind: FrameKind::Answer,
        number,
        body,
    };
    let _over = lanes.calls.send(answer).await;
}

/// A length that was asked for, as far as one answer goes.
fn bounded(max: u64) -> usize {
    usize::try_from(max.min(CHUNK_MAX)).unwrap_or(usize::MAX)
}

async fn carry_out(node: &dyn NodeRpc, request: Request, version: u16) -> Vec<u8> {
    use Request::*;
    match request {
        Exec { sandbox, exec } => encode(version, node.exec(sandbox, exec).await),
        ExecInfo {
            sandbox,
            exec,
            wait,
        } => encode(version, node.exec_info(sandbox, exec, wait).await),
        Execs { sandbox } => encode(version, node.execs(sandbox).await),
        ExecInput {
            sandbox,
            exec,
            data,
            eof,
        } => encode(version, node.exec_input(sandbox, exec, data, eof).await),
        ExecSignal {
            sandbox,
            exec,
            signal,
        } => encode(version, node.exec_signal(sandbox, exec, signal).await),
        ExecResize {
            sandbox,
            exec,
            rows,
            columns,
        } => encode(
            version,
            node.exec_resize(sandbox, exec, rows, columns).await,
        ),
        Output {
            of,
            stream,
            offset,
            max,
            wait,
        } => encode(
            version,
            node.output(of, stream, offset, bounded(max), wait).await,
        ),
        FileRead {
            sandbox,
            path,
            offset,
            max,
        } => encode(
            version,
            node.file_read(sandbox, path, offset, bounded(max)).await,
        ),
        FileWrite {
            sandbox,
            path,
            data,
            mode,
        } => encode(version, node.file_write(sandbox, path, data, mode).await),
        FileList { sandbox, path } => encode(version, node.file_list(sandbox, path).await),
        FileStat { sandbox, path } => encode(version, node.file_stat(sandbox, path).await),
        FileMkdir { sandbox, path } => encode(version, node.file_mkdir(sandbox, path).await),
        FileRemove { sandbox, path } => encode(version, node.file_remove(sandbox, path).await),
        Snapshot { sandbox } => encode(version, node.snapshot(sandbox).await),
        Snapshots { sandbox } => encode(version, node.snapshots(sandbox).await),
        ImageLoad { path, name } => encode(version, node.image_load(path, name).await),
        Channel { sandbox, call } => encode(version, node.channel(sandbox, call).await),
        SnapshotCall { call } => encode(version, node.snapshot_call(call).await),
        IsStopped { sandbox } => encode(version, node.is_stopped(sandbox).await),
        Data { call } => encode(version, node.data(call).await),
        Instance { id, call } => encode(version, node.instance_call(id, call).await),
        Images => encode(version, node.images().await),
    }
}
