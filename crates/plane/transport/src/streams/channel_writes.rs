//! Pipelines bulk writes to a channel, so that they do not each wait for a round trip.
//!
//! After one large write, the following writes return once they are on a stream. As with TCP, a
//! later call reports their failure. If any are lost, the channel closes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prism_protocol::{ChannelAnswer, ChannelCall, NodeError, NodeRequest, NodeResponse};
use prism_tunnel::TunnelStream;
use prism_types::{InstanceId, Reason, Rejection};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::server::has_ended;
use super::{BULK_BYTES, StreamPurpose};
use crate::RemoteNode;
use crate::calls::connection_lost;

/// How long a write may block before it returns a short count.
const WRITE_WAIT: Duration = Duration::from_secs(5);
/// How often to finish a pipeline that has had no writes.
const IDLE_CHECK: Duration = Duration::from_secs(1);
/// How long closing a channel waits for the sandbox to read. Clients wait a minute.
const CLOSE_WAIT: Duration = Duration::from_secs(50);
/// How long the caller waits for a connection to close. Draining then continues in the background.
const CONNECTION_CLOSE_WAIT: Duration = Duration::from_secs(1);
/// How long unread data is kept for a channel that is not closed.
const DRAIN_WAIT: Duration = Duration::from_secs(3600);
/// Pipelines per worker, each of which can hold 4 MiB there. Further channels use calls.
const PIPELINES_MAX: usize = 32;

type ChannelKey = (InstanceId, u64);
pub(super) type ChannelPipelines = parking_lot::Mutex<HashMap<ChannelKey, Arc<Mutex<Pipeline>>>>;

#[derive(Debug, Default)]
pub(super) struct Pipeline {
    /// `None` once finished.
    stream: Option<TunnelStream>,
    is_active: bool,
    /// Whether the channel failed before it had taken all data.
    was_refused: bool,
}

fn unread_data() -> NodeError {
    let message = "the channel was closed before the sandbox had read all of its data";
    Rejection::unknown(Reason::WrongState, message)
}

impl RemoteNode {
    /// Like `exchange`, with channel writes pipelined.
    pub(crate) async fn exchange_pipelined(
        &self,
        request: NodeRequest,
    ) -> Result<NodeResponse, NodeError> {
        Ok(NodeResponse::Channel(match request {
            NodeRequest::Channel {
                sandbox,
                call: ChannelCall::Write(channel, data, eof),
            } => ChannelAnswer::Taken(self.write_channel((sandbox, channel), data, eof).await?),
            NodeRequest::Channel {
                sandbox,
                call: ChannelCall::Close(channel),
            } => {
                let may_linger = channel & ChannelCall::CONNECTION_BIT != 0
                    && self.pipeline((sandbox, channel)).is_some();
                // The channel must close even if the caller stops waiting.
                let closed = prism_spawn::task(self.clone().close_channel((sandbox, channel)));
                tokio::select! {
                    closed = closed => closed.map_err(|_| connection_lost())??,
                    () = sleep(CONNECTION_CLOSE_WAIT), if may_linger => {}
                }
                ChannelAnswer::End
            }
            request => return self.exchange(request).await,
        }))
    }

    fn pipeline(&self, key: ChannelKey) -> Option<Arc<Mutex<Pipeline>>> {
        self.streams.pipelines.lock().get(&key).cloned()
    }

    /// Returns the number of bytes accepted.
    async fn write_channel(
        &self,
        key: ChannelKey,
        data: Bytes,
        eof: bool,
    ) -> Result<u64, NodeError> {
        let length = data.len() as u64;
        let Some(pipeline) = self.pipeline(key) else {
            let taken = self.write_by_call(key, data, eof).await?;
            if taken >= BULK_BYTES as u64 && !eof {
                self.start_pipeline(key).await;
            }
            return Ok(taken);
        };
        let deadline = Instant::now() + WRITE_WAIT;
        let mut rest = data.clone();
        if !data.is_empty()
            && let Ok(mut state) = timeout_at(deadline, pipeline.lock()).await
        {
            if state.stream.as_mut().is_some_and(has_ended) {
                self.finish_pipeline(key, &mut state).await?;
            }
            state.is_active = true;
            let Some(stream) = &mut state.stream else {
                return self.write_by_call(key, data, eof).await;
            };
            if let Ok(Err(_)) = timeout_at(deadline, stream.write_all_buf(&mut rest)).await {
                return Err(connection_lost());
            }
        }
        if eof && rest.is_empty() {
            // The end follows the pipelined data, however long the sandbox takes to read that.
            let node = self.clone();
            let end = prism_spawn::task(async move {
                let mut state = pipeline.lock().await;
                node.finish_pipeline(key, &mut state).await?;
                if state.was_refused {
                    return Err(unread_data());
                }
                node.write_by_call(key, Bytes::new(), true).await
            });
            if let Ok(Ok(result)) = timeout_at(deadline, end).await {
                result?;
            }
        }
        Ok(length - rest.len() as u64)
    }

    /// Closes a channel after its pipelined data.
    async fn close_channel(self, key: ChannelKey) -> Result<(), NodeError> {
        let Some(pipeline) = self.pipeline(key) else {
            return self.close_by_call(key).await;
        };
        let node = self.clone();
        let drained = prism_spawn::task(async move {
            node.finish_pipeline(key, &mut *pipeline.lock().await).await
        });
        let drained = timeout(CLOSE_WAIT, drained).await;
        let closed = self.close_by_call(key).await;
        match drained {
            Ok(Ok(drained)) => drained.and(closed),
            _ => closed.and(Err(unread_data())),
        }
    }

    async fn start_pipeline(&self, key: ChannelKey) {
        let pipeline = Arc::new(Mutex::new(Pipeline::default()));
        let mut state = pipeline.clone().lock_owned().await;
        let mut pipelines = self.streams.pipelines.lock();
        if pipelines.len() >= PIPELINES_MAX || pipelines.contains_key(&key) {
            return;
        }
        pipelines.insert(key, pipeline.clone());
        let node = self.clone();
        prism_spawn::task(async move {
            let opened = node.open(StreamPurpose::WriteChannel(key.0, key.1)).await;
            state.stream = opened.ok().flatten();
            if state.stream.is_none() {
                node.streams.pipelines.lock().remove(&key);
                return;
            }
            drop(state);
            loop {
                sleep(IDLE_CHECK).await;
                let mut state = pipeline.lock().await;
                if !std::mem::take(&mut state.is_active) {
                    // The next call on the channel reports a failure.
                    let _ = node.finish_pipeline(key, &mut state).await;
                    return;
                }
            }
        });
    }

    /// Waits until the worker has handled all pipelined data. Safe to cancel.
    async fn finish_pipeline(
        &self,
        key: ChannelKey,
        state: &mut Pipeline,
    ) -> Result<(), NodeError> {
        let Some(stream) = &mut state.stream else {
            return Ok(());
        };
        let drain = async {
            stream.shutdown().await?;
            stream.read(&mut [0]).await
        };
        let drained = timeout(DRAIN_WAIT, drain).await;
        let result = if let Ok(Ok(length)) = drained {
            state.was_refused = length > 0;
            Ok(())
        } else {
            stream.reset();
            // The worker may not have noticed the failure yet. Until the channel is closed, the
            // broken pipeline remains, so that no write can follow the gap.
            match self.close_by_call(key).await {
                Err(error) if matches!(error.reason, Reason::Lost | Reason::Overloaded) => {
                    return Err(error);
                }
                _ => Err(unread_data()),
            }
        };
        state.stream = None;
        self.streams.pipelines.lock().remove(&key);
        result
    }

    async fn write_by_call(
        &self,
        (instance, channel): ChannelKey,
        data: Bytes,
        eof: bool,
    ) -> Result<u64, NodeError> {
        let call = ChannelCall::Write(channel, data, eof);
        match self
            .exchange(NodeRequest::Channel {
                sandbox: instance,
                call,
            })
            .await?
        {
            NodeResponse::Channel(ChannelAnswer::Taken(bytes)) => Ok(bytes),
            _ => Err(connection_lost()),
        }
    }

    async fn close_by_call(&self, (instance, channel): ChannelKey) -> Result<(), NodeError> {
        let call = ChannelCall::Close(channel);
        self.exchange(NodeRequest::Channel {
            sandbox: instance,
            call,
        })
        .await
        .map(drop)
    }
}
