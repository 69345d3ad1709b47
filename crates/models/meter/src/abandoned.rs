//! Keeps a reply whose program has disconnected, if the server finishes and bills it anyway,
//! or if a limit needs its true usage.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::{Body, Frame, SizeHint};

use crate::call::CallWatch;
use crate::{BoxedBody, BoxedError};

/// The time after which the providers' own clients abandon a request.
const READ_TIMEOUT: Duration = Duration::from_secs(600);

type PendingResponse<'a> = Pin<Box<dyn Future<Output = Response<BoxedBody>> + 'a>>;
type BodySlot = Rc<Cell<Option<(BoxedBody, CallWatch)>>>;

/// Receives the unfinished reply of one connection when [`crate::Meter::call`] or its response is
/// dropped. Without [`Self::finish`], that call is estimated.
#[derive(Default)]
pub struct AbandonedReply<'a> {
    response: Cell<Option<(PendingResponse<'a>, CallWatch)>>,
    body: BodySlot,
}

impl std::fmt::Debug for AbandonedReply<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AbandonedReply").finish_non_exhaustive()
    }
}

impl<'a> AbandonedReply<'a> {
    /// Reads the reply until its usage is known, and discards it. The connection to the server must
    /// stay open meanwhile.
    pub async fn finish(&self) {
        let reading = async {
            let (mut body, call) = match self.response.take() {
                Some((response, call)) => (response.await.into_body(), call),
                None => self.body.take()?,
            };
            while call.is_worth_reading() {
                body.frame().await?.ok()?;
                tokio::task::yield_now().await;
            }
            Some(())
        };
        // At the deadline, dropping the reply settles its call with an estimate.
        let _ = tokio::time::timeout(READ_TIMEOUT, reading).await;
    }

    /// Waits for `response`, and takes it or its body back if the caller drops them.
    pub(crate) async fn guard(
        &self,
        response: PendingResponse<'a>,
        call: CallWatch,
    ) -> Response<BoxedBody> {
        let mut guard = ResponseGuard {
            response,
            call: call.clone(),
            is_pending: true,
            owner: self,
        };
        let response = guard.response.as_mut().await;
        guard.is_pending = false;
        let slot = self.body.clone();
        response.map(|body| BoxedBody::new(GuardedBody { body, call, slot }))
    }
}

struct ResponseGuard<'a, 'b> {
    response: PendingResponse<'a>,
    call: CallWatch,
    is_pending: bool,
    owner: &'b AbandonedReply<'a>,
}

impl Drop for ResponseGuard<'_, '_> {
    fn drop(&mut self) {
        if self.is_pending && self.call.is_worth_reading() {
            self.call.mark_abandoned();
            let placeholder = Box::pin(std::future::pending::<Response<BoxedBody>>());
            let response = std::mem::replace(&mut self.response, placeholder);
            self.owner.response.set(Some((response, self.call.clone())));
        }
    }
}

struct GuardedBody {
    body: BoxedBody,
    call: CallWatch,
    slot: BodySlot,
}

impl Drop for GuardedBody {
    fn drop(&mut self) {
        if self.call.is_worth_reading() {
            self.call.mark_abandoned();
            let placeholder = BoxedBody::new(http_body_util::Empty::<Bytes>::new());
            let body = std::mem::replace(&mut self.body, placeholder);
            self.slot.set(Some((body, self.call.clone())));
        }
    }
}

impl Body for GuardedBody {
    type Data = Bytes;
    type Error = BoxedError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxedError>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
