//! The state that the channels of one connection share.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prism_client::{Client, ClientError, Target};
use prism_types::Outcome;
use russh::ChannelId;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Interval between checks that the target still runs.
const STATUS_INTERVAL: Duration = Duration::from_secs(2);
/// How long a new channel waits for a replacement instance.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(30);
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(250);

pub(crate) struct Connection {
    client: Client,
    /// Receives new channels. Open ones stay with their instance.
    current: Mutex<Target>,
    /// Reports a failure for which there is no channel.
    pub warn: fn(&str),
    /// Cancelled when the client has gone. Each channel and listener has a child token.
    pub closed: CancellationToken,
    open_channels: Mutex<HashMap<ChannelId, CancellationToken>>,
    pub channels: TaskTracker,
    pub listeners: TaskTracker,
}

impl Connection {
    pub fn new(client: Client, target: Target, warn: fn(&str)) -> Self {
        Self {
            client,
            current: Mutex::new(target),
            warn,
            closed: CancellationToken::new(),
            open_channels: Mutex::default(),
            channels: TaskTracker::new(),
            listeners: TaskTracker::new(),
        }
    }

    fn target(&self) -> Target {
        self.current.lock().clone()
    }

    /// Returns a token that is cancelled when the client closes the channel. The channel's task
    /// must cancel it when it finishes.
    pub fn register(&self, id: ChannelId) -> CancellationToken {
        let (closed, mut all) = (self.closed.child_token(), self.open_channels.lock());
        all.retain(|_, it| !it.is_cancelled());
        all.insert(id, closed.clone());
        closed
    }

    pub fn close_channel(&self, id: ChannelId) {
        if let Some(closed) = self.open_channels.lock().remove(&id) {
            closed.cancel();
        }
    }

    /// Calls `open` on the current instance, or on its replacement after a rollout or restart.
    /// A call that may have taken effect is not repeated.
    pub async fn open<T, F>(&self, open: impl Fn(Target) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let (first, started) = (self.target(), Instant::now());
        let mut result = open(first.clone()).await;
        let mut is_restarting = false;
        while matches!(&result, Err(error) if error.outcome() == Outcome::NotApplied)
            && started.elapsed() < REPLACEMENT_WAIT
            && !self.closed.is_cancelled()
        {
            match self.client.target(first.name()).await {
                Ok(found) if is_restarting || !found.is_same_run(&first) => {
                    *self.current.lock() = found.clone();
                    result = open(found).await;
                }
                Err(error @ ClientError::Api { .. }) if error.is_retryable() => {
                    is_restarting = true;
                }
                _ => break,
            }
            if result.is_err() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        result
    }

    /// Returns once the work has ended for good, and all channels have delivered their output.
    pub async fn target_ended(&self) -> ClientError {
        loop {
            tokio::time::sleep(STATUS_INTERVAL).await;
            if self.channels.is_empty()
                && let Err(error @ ClientError::Api { .. }) =
                    self.client.running_target(self.target().name()).await
                && !error.is_retryable()
                && self.channels.is_empty()
            {
                return error;
            }
        }
    }

    /// Stops all channels and listeners, and waits for their cleanup.
    pub async fn shut_down(&self) {
        self.closed.cancel();
        for tasks in [&self.listeners, &self.channels] {
            tasks.close();
            tasks.wait().await;
        }
    }
}
