//! A boxed HTTP body that need not be `Send`, because the relay has one thread.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};

/// Any error of a body or of sending a request.
pub type BoxedError = Box<dyn std::error::Error + Send + Sync>;

/// Any body of a request or response.
pub struct BoxedBody(Pin<Box<dyn Body<Data = Bytes, Error = BoxedError>>>);

prism_types::opaque_debug!(BoxedBody);

impl BoxedBody {
    /// Boxes a body.
    pub fn new(body: impl Body<Data = Bytes, Error: Into<BoxedError>> + 'static) -> Self {
        Self(Box::pin(
            body.map_err(|error| -> BoxedError { error.into() }),
        ))
    }
}

impl Body for BoxedBody {
    type Data = Bytes;
    type Error = BoxedError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxedError>>> {
        self.0.as_mut().poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
