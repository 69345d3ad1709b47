//! The retry policy. A request is retried, up to the client's timeout, if it was never sent, is
//! read-only or carries an idempotency key.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use hyper::body::Incoming;
use hyper::{Method, Response};
use prism_types::{FailureCause, Outcome};

use super::{CONNECT_MAX, Call, Client};
use crate::{ClientError, Result};

/// Longest time between two tries.
const PAUSE_MAX: Duration = Duration::from_millis(800);
/// So long a quota is waited for: what was removed just before may still be ending.
const QUOTA_WAIT: Duration = Duration::from_secs(6);
/// So long a read waits for a node that is not connected.
const NODE_AWAY: Duration = Duration::from_secs(10);
/// Patience from which on a change is one that takes long, as a backup does.
const LONG_WORK: Duration = Duration::from_secs(120);
/// The longest wait for the servers to copy a request's uploaded files.
const COPY_WAIT: Duration = Duration::from_secs(3600);

fn is_copying(error: &ClientError) -> bool {
    matches!(error, ClientError::Api { body, .. } if body.cause == Some(FailureCause::FilesCopying))
}

impl Client {
    /// Sends a call until it is answered, with success or an error body.
    pub(crate) async fn send(&self, mut call: Call) -> Result<Response<Incoming>> {
        if let Some(namespace) = &self.namespace {
            call.target = call.target.within(namespace);
        }
        let began = Instant::now();
        let mut deadline = began + self.inner.timeout + call.patience;
        let mut outage = self.outage.filter(|_| call.method == Method::GET);
        let mut pause = Duration::from_millis(20);
        // Why it is not known what became of an earlier try: then no later one says that nothing was done.
        let mut open: Option<String> = None;
        // What the last try was told, which says more than that the time ran out during the next.
        let mut refused: Option<ClientError> = None;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let tried = tokio::time::timeout(left, self.tried(&call, &mut pause)).await;
            let (error, again) = match tried {
                Ok(Ok(response)) => {
                    self.inner.served.store(true, Ordering::Relaxed);
                    let is_change = call.method != Method::GET;
                    self.inner.changed.fetch_or(is_change, Ordering::Relaxed);
                    return Ok(response);
                }
                Ok(Err(ended)) => ended,
                // A machine that is switched off closes no connection.
                Err(_) => (self.out_of_time(&call, refused.take()), outage.is_some()),
            };
            let unknown = call.key.is_some() && error.outcome() == Outcome::Unknown;
            let error = match &open {
                Some(why) => self.after_unknown(error, &call, why),
                None => error,
            };
            // The server is there, and a node is not: only who follows waits longer than that takes to dial again.
            let is_of_node = matches!(&error, ClientError::Api { body, .. } if body.reason == prism_types::Reason::Lost
                && body.cause != Some(FailureCause::ClusterUnreachable));
            if is_of_node && call.method == Method::GET && !call.target.follows() {
                deadline = deadline.min(began + NODE_AWAY);
                outage = None;
            }
            // A quota is not free again by itself.
            if matches!(&error, ClientError::Api { status: 429, body } if body.cause == Some(FailureCause::QuotaExceeded))
            {
                deadline = deadline.min(began + QUOTA_WAIT.min(self.inner.timeout));
            }
            // Before a last try that could use up the time with connecting, or with waiting for a leader.
            if again
                && !matches!(error, ClientError::Api { status: 429, .. })
                && self.inner.served.load(Ordering::Relaxed)
                && self.inner.met.load(Ordering::Relaxed)
                && Instant::now() + pause + 2 * CONNECT_MAX >= deadline
                && let Some((more, tell)) = outage.take()
            {
                tell(self.address(), &error);
                deadline += more;
            }
            // Minutes are given for work that is under way, not for a cluster that is not there.
            let is_away = matches!(error, ClientError::Unreachable { .. })
                || error.reason() == Some(prism_types::Reason::NotLeader);
            let is_long = call.method != Method::GET && call.patience >= LONG_WORK;
            let is_late = is_away && is_long && began.elapsed() >= self.inner.timeout;
            if is_copying(&error) && began.elapsed() < COPY_WAIT {
                deadline = self.extend_for_copy(&call, refused.as_ref()) + pause;
            }
            if !again || is_late || error.is_image_pulling() || Instant::now() + pause >= deadline {
                return Err(error);
            }
            if unknown {
                open.get_or_insert_with(|| match &error {
                    ClientError::Lost { why, .. } => why.clone(),
                    other => other.to_string(),
                });
            }
            refused = Some(error).filter(|e| matches!(e, ClientError::Api { .. }));
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Restarts the timeout, which a large copy can outlast, and explains the wait once.
    fn extend_for_copy(&self, call: &Call, previous: Option<&ClientError>) -> Instant {
        if !previous.is_some_and(is_copying) {
            (self.notify)("waiting for the other servers to copy the uploaded files");
        }
        Instant::now() + self.inner.timeout + call.patience
    }

    /// Has even the first request outlast a server that answers and has no leader: for who is there to wait.
    pub fn wait_from_the_start(&self) {
        self.inner.served.store(true, Ordering::Relaxed);
    }

    /// A try was cut off. Of a change it is not known what became of it, whatever was said before.
    fn out_of_time(&self, call: &Call, refused: Option<ClientError>) -> ClientError {
        let why = match refused {
            Some(refusal) if call.method == Method::GET => return refusal,
            Some(refusal) => format!("timed out; last error: {refusal}"),
            None => "timed out".to_owned(),
        };
        self.lost(call.key.clone(), why)
    }

    /// What a try says of itself is not what became of all of them: one before it may still be, or may have been, carried out.
    fn after_unknown(&self, error: ClientError, call: &Call, why: &str) -> ClientError {
        match error {
            ClientError::Api { status, mut body } if body.outcome == Outcome::NotApplied => {
                body.outcome = Outcome::Unknown;
                body.message = format!(
                    "{}; an earlier attempt at the same request may have been applied ({why})",
                    body.message
                );
                ClientError::Api { status, body }
            }
            error if error.outcome() == Outcome::NotApplied => {
                self.lost(call.key.clone(), why.to_owned())
            }
            error => error,
        }
    }
}
