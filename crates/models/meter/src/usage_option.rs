//! Sends a request again without Prism's `stream_options`, if its server rejects that field.

use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Frame};
use hyper::header::CONTENT_LENGTH;
use hyper::http::request::Parts;
use hyper::{Request, Response};
use prism_model_wire::BodyEdit;

use crate::call::ActiveCall;
use crate::{BoxedBody, BoxedError};

/// How much of an error is searched for the field's name.
const SEARCHED_BYTES: usize = 16 << 10;

/// Reverses a [`BodyEdit`].
pub(crate) struct AppliedEdit {
    inserted: Range<usize>,
    removed: Vec<u8>,
}

impl AppliedEdit {
    pub(crate) fn apply(edit: &BodyEdit, body: &mut Vec<u8>) -> Self {
        Self {
            inserted: edit.range.start..edit.range.start + edit.text.len(),
            removed: body.splice(edit.range.clone(), edit.text.bytes()).collect(),
        }
    }
}

/// A request as it was sent, with the edit that asks for usage.
pub(crate) struct EditedRequest {
    pub head: Parts,
    pub body: Bytes,
    pub edit: AppliedEdit,
}

impl EditedRequest {
    fn into_original(mut self) -> Request<BoxedBody> {
        let AppliedEdit { inserted, removed } = self.edit;
        let (before, after) = (&self.body[..inserted.start], &self.body[inserted.end..]);
        let body = Bytes::from([before, &removed[..], after].concat());
        self.head.headers.insert(CONTENT_LENGTH, body.len().into());
        Request::from_parts(self.head, BoxedBody::new(Full::new(body)))
    }
}

/// A rejected request has cost nothing, so the second one is still the same call.
pub(crate) async fn send_with_fallback(
    mut send: impl AsyncFnMut(Request<BoxedBody>) -> Result<Response<BoxedBody>, BoxedError>,
    request: Request<BoxedBody>,
    edited: Option<(Box<EditedRequest>, &ActiveCall)>,
) -> Result<Response<BoxedBody>, BoxedError> {
    let response = send(request).await?;
    let is_invalid = matches!(response.status().as_u16(), 400 | 422);
    let Some((edited, call)) = edited.filter(|_| is_invalid) else {
        return Ok(response);
    };
    let ((head, body), mut start) = (response.into_parts(), Vec::new());
    let mut rest = Some(body);
    while let Some(body) = rest.as_mut().filter(|_| start.len() < SEARCHED_BYTES) {
        match body.frame().await.transpose()? {
            Some(frame) => start.extend_from_slice(&frame.into_data().unwrap_or_default()),
            None => rest = None,
        }
    }
    if memchr::memmem::find(&start, b"stream_options").is_none() {
        let start = Some(start.into());
        let body = BoxedBody::new(ResumedBody { start, rest });
        return Ok(Response::from_parts(head, body));
    }
    drop(rest);
    call.forget_usage_edit();
    send(edited.into_original()).await
}

/// A body whose start was already read.
struct ResumedBody {
    start: Option<Bytes>,
    rest: Option<BoxedBody>,
}

impl Body for ResumedBody {
    type Data = Bytes;
    type Error = BoxedError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxedError>>> {
        match (self.start.take(), &mut self.rest) {
            (Some(start), _) => Poll::Ready(Some(Ok(Frame::data(start)))),
            (None, Some(rest)) => Pin::new(rest).poll_frame(context),
            (None, None) => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.start.is_none() && self.rest.is_none()
    }
}
