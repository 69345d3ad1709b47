//! Reads one output stream from a node for a possibly slow client. The node retains unread output
//! as long as the reader keeps reporting its position.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prism_protocol::{Chunk, LogOf, NodeError, NodeRpc, Stream, rpc};

use crate::handler::stream::{ReaderGone, Sink};

/// How often the node is told that a reader is still there.
const REMIND: Duration = Duration::from_secs(5);
/// How often for a reader of a task's output that takes nothing: a job does not wait for ever for somebody who looks at it.
const TASK_REMINDERS: u32 = 12;

/// Where output comes from.
pub(crate) struct LogSource {
    pub(crate) node: Arc<dyn NodeRpc>,
    pub(crate) of: LogOf,
    pub(crate) stream: Stream,
}

impl LogSource {
    /// The next piece.
    pub(crate) async fn read(
        &self,
        offset: u64,
        most: usize,
        wait: Option<Duration>,
    ) -> Result<Chunk, NodeError> {
        self.node
            .call(rpc::Output {
                of: self.of.clone(),
                stream: self.stream,
                offset,
                max: most,
                wait,
            })
            .await
    }

    /// The offset of the last `bytes` bytes, but at least `from`. Nodes do not report the length
    /// of an output, so this searches for it with one-byte reads.
    pub(crate) async fn tail_offset(&self, from: u64, bytes: u64) -> Result<u64, NodeError> {
        let (mut low, mut high) = (from, from);
        for power in 16..48 {
            if !self.extends_past(high.saturating_add(bytes)).await? {
                break;
            }
            (low, high) = (high.saturating_add(1), high.saturating_add(1 << power));
        }
        while low < high {
            let middle = low.midpoint(high);
            match self.extends_past(middle.saturating_add(bytes)).await? {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low)
    }

    async fn extends_past(&self, offset: u64) -> Result<bool, NodeError> {
        Ok(!self.read(offset, 1, None).await?.data.is_empty())
    }

    /// The reader that wanted what comes from `next` on is gone: a task need not wait for it. A command's reader comes back.
    pub(crate) async fn leave(&self, next: u64) {
        if matches!(self.of, LogOf::Task(_) | LogOf::Instance(_)) {
            let _else_its_time_runs_out = self.read(next, 0, None).await;
        }
    }

    /// Sends a piece to a reader that then wants what comes from `next` on.
    pub(crate) async fn send(
        &self,
        sink: &Sink,
        piece: Bytes,
        next: u64,
    ) -> Result<(), ReaderGone> {
        let sent = sink.send(piece);
        tokio::pin!(sent);
        let mut reminders = 0;
        loop {
            tokio::select! {
                sent = &mut sent => return sent,
                () = tokio::time::sleep(REMIND) => {}
            }
            reminders += 1;
            if matches!(self.of, LogOf::Exec(..)) || reminders <= TASK_REMINDERS {
                // Where it fails, the next reading says so.
                let _reminded = self.read(next, 0, Some(Duration::ZERO)).await;
            }
        }
    }
}
