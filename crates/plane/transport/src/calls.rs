//! Tracks outgoing calls and their cancellation. A call cancelled before its first byte is written is never
//! sent. Otherwise the cancellation follows the call's last frame, so the peer always sees the call first.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prism_types::{Reason, Rejection};
use tokio::sync::{Notify, oneshot};

/// Calls that wait for their answers at once; more are refused here.
pub const AT_ONCE: usize = 1_024;

#[derive(Debug)]
struct PendingCall {
    to: oneshot::Sender<Vec<u8>>,
    on_the_wire: bool,
}

#[derive(Debug, Default)]
struct State {
    waiting: HashMap<u64, PendingCall>,
    /// On the wire, and not waited for any more. At most as many as calls that were under way.
    given_up: Vec<u64>,
    over: bool,
}

/// Calls that wait for their answers.
#[derive(Debug, Default)]
pub struct PendingCalls {
    state: Mutex<State>,
    next: AtomicU64,
    given_up: Notify,
}

/// A call that is waited for. Dropped before its answer has come, it is given up.
#[derive(Debug)]
pub struct CallGuard {
    calls: Arc<PendingCalls>,
    #[doc(hidden)]
    pub number: u64,
    answer: oneshot::Receiver<Vec<u8>>,
}

impl PendingCalls {
    #[doc(hidden)]
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins to wait for the answer of a call that is about to be made.
    ///
    /// # Errors
    /// When the connection is over, or too many are under way; nothing was sent then.
    pub fn begin(self: &Arc<Self>) -> Result<CallGuard, Rejection> {
        let (to, answer) = oneshot::channel();
        let number = self.next.fetch_add(1, Ordering::Relaxed) + 1;
        let mut state = self.state();
        if state.over {
            return Err(gone());
        }
        if state.waiting.len() >= AT_ONCE {
            let busy =
                format!("{AT_ONCE} calls to the node are in progress; try again in a moment");
            return Err(Rejection::retryable(Reason::Overloaded, busy));
        }
        let waiting = PendingCall {
            to,
            on_the_wire: false,
        };
        state.waiting.insert(number, waiting);
        Ok(CallGuard {
            calls: Arc::clone(self),
            number,
            answer,
        })
    }

    /// A call is to be written now; answers whether it is still waited for. If not, it is not to be written.
    pub fn write(&self, number: u64) -> bool {
        let mut state = self.state();
        let waiting = state.waiting.get_mut(&number);
        waiting.map(|call| call.on_the_wire = true).is_some()
    }

    /// Ends when there may be calls that were given up.
    pub(crate) async fn some_given_up(&self) {
        self.given_up.notified().await;
    }

    /// Calls that were given up since this was asked last.
    pub fn take_given_up(&self) -> Vec<u64> {
        std::mem::take(&mut self.state().given_up)
    }

    /// An answer has come. One that nobody waits for was given up.
    pub fn answered(&self, number: u64, body: Vec<u8>) {
        let waiting = self.state().waiting.remove(&number);
        if let Some(waiting) = waiting {
            let _gone = waiting.to.send(body);
        }
    }

    /// Whether a call is waited for: what else answers is not kept.
    pub fn expects(&self, number: u64) -> bool {
        self.state().waiting.contains_key(&number)
    }

    /// No answer will come any more.
    pub fn end(&self) {
        let mut state = self.state();
        state.over = true;
        state.waiting.clear();
        state.given_up.clear();
    }
}

impl CallGuard {
    /// The answer.
    ///
    /// # Errors
    /// When the connection has ended before it came.
    pub(crate) async fn answer(mut self) -> Result<Vec<u8>, Rejection> {
        (&mut self.answer).await.map_err(|_| unknown())
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        let mut state = self.calls.state();
        let given_up = state.waiting.remove(&self.number);
        if given_up.is_some_and(|call| call.on_the_wire) {
            state.given_up.push(self.number);
            self.calls.given_up.notify_one();
        }
    }
}

pub(crate) fn gone() -> Rejection {
    Rejection::retryable(
        Reason::Lost,
        "the node is not connected and will reconnect automatically; try again in a moment",
    )
}

fn unknown() -> Rejection {
    Rejection::unknown(
        Reason::Lost,
        "the connection to the node was lost before it responded; the request may have been applied",
    )
}
