//! Stops waiting for an unresponsive leader once it has been replaced.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::StreamExt;
use hyper::body::{Frame, SizeHint};
use prism_control::LeaderWatch;

/// How long a leader that was replaced may be silent.
const LAST_WORDS: Duration = Duration::from_secs(2);
pub(super) const REPLACED: &str = "the leader has changed";

/// Comes back when the leader has been replaced, and had time to say its last: one that hangs closes no connection.
pub(super) async fn given_up(seats: &LeaderWatch, leader: &str) {
    seats.wait_replaced(leader).await;
    tokio::time::sleep(LAST_WORDS).await;
}

/// A body that breaks off when it is silent and its leader is replaced, so that its reader goes on with the next.
pub(super) fn watched(body: Body, seats: LeaderWatch, leader: Arc<str>) -> Body {
    let size = body.size_hint();
    if size.exact() == Some(0) {
        return body;
    }
    let pieces = futures::stream::unfold(Some(body.into_data_stream()), move |pieces| {
        let (seats, leader) = (seats.clone(), leader.clone());
        async move {
            let mut pieces = pieces?;
            tokio::select! {
                piece = pieces.next() => Some((piece?, Some(pieces))),
                () = given_up(&seats, &leader) => Some((Err(axum::Error::new(REPLACED)), None)),
            }
        }
    });
    Body::new(SizedBody {
        body: Body::from_stream(pieces),
        left: size.exact(),
    })
}

/// Keeps the length known that a stream forgets: a body without one gets signs of life.
struct SizedBody {
    body: Body,
    left: Option<u64>,
}

impl HttpBody for SizedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let (Some(left), Some(Ok(frame))) = (&mut self.left, &frame) {
            *left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len) as u64);
        }
        Poll::Ready(frame)
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map(SizeHint::with_exact).unwrap_or_default()
    }
}
