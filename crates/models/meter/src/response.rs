//! Passes a response to the program chunk by chunk, while it is metered and the key is masked.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::Response;
use hyper::body::{Body, Frame};
use hyper::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use prism_model_wire::ErrorReply;

use crate::api::Api;
use crate::call::{ActiveCall, Ending};
use crate::decoder::Decoder;
use crate::mask::StreamMask;
use crate::{BoxedBody, BoxedError};

/// The most that one compressed chunk may expand to.
const DECODED_CHUNK_BYTES_MAX: usize = 16 << 20;

/// What happens to the chunks of a body.
enum Coding {
    Plain,
    /// The program gets them as they are, and the meter reads a decoded copy.
    DecodeCopy(Decoder),
    /// The program gets them decoded, because the meter changes them.
    Decode(Decoder),
    /// The meter cannot read them.
    Opaque,
}

struct MeteredBody {
    body: BoxedBody,
    coding: Coding,
    mask: Option<StreamMask>,
    /// `None` for a free endpoint.
    call: Option<ActiveCall>,
    has_ended: bool,
}

/// Returns the server's response, or an error for the program if there is none.
pub(crate) fn pass_or_fail(
    api: &Api,
    sent: Result<Response<BoxedBody>, BoxedError>,
    call: Option<ActiveCall>,
) -> Response<BoxedBody> {
    match sent {
        Ok(response) => pass(api, response, call),
        Err(error) => {
            let message = format!(
                "{} sent no response ({error}); check that the server runs",
                api.server
            );
            call.inspect(|it| it.fail(502, &message));
            api.error_response(&ErrorReply::new(502, "server_unreachable", message))
        }
    }
}

fn pass(api: &Api, response: Response<BoxedBody>, call: Option<ActiveCall>) -> Response<BoxedBody> {
    let (mut parts, body) = response.into_parts();
    api.mask_headers(&mut parts.headers);
    let hides_usage = call.as_ref().is_some_and(|it| it.respond(parts.status));
    if body.is_end_stream() {
        call.inspect(|it| it.settle(Ending::Complete));
        return Response::from_parts(parts, body);
    }
    let mask = api.body_mask(parts.status);
    let must_mask = mask.is_some() && !parts.status.is_success();
    let coding = match Decoder::for_headers(&parts.headers, DECODED_CHUNK_BYTES_MAX) {
        Ok(None) => Coding::Plain,
        Ok(Some(decoder)) if hides_usage || must_mask => Coding::Decode(decoder),
        Ok(Some(decoder)) => Coding::DecodeCopy(decoder),
        Err(_) if must_mask => {
            let message = "the server's error is in an encoding that Prism cannot check for the key; make the server honour `Accept-Encoding: identity`";
            call.inspect(|it| it.settle(Ending::Interrupted(message)));
            return api.error_response(&ErrorReply::new(
                parts.status.as_u16(),
                "server_error",
                message,
            ));
        }
        Err(_) => Coding::Opaque,
    };
    match (&coding, &call) {
        (Coding::Decode(_), _) => {
            parts.headers.remove(CONTENT_ENCODING);
            parts.headers.remove(CONTENT_LENGTH);
        }
        (Coding::Plain, _) if hides_usage => _ = parts.headers.remove(CONTENT_LENGTH),
        (Coding::Opaque, Some(call)) => call.mark_undecodable(),
        _ => {}
    }
    let body = MeteredBody {
        body,
        coding,
        mask: mask.map(StreamMask::new),
        call,
        has_ended: false,
    };
    Response::from_parts(parts, BoxedBody::new(body))
}

impl MeteredBody {
    /// Returns the bytes for the program. The call is settled before it gets the last of them.
    fn process(&mut self, chunk: Bytes) -> io::Result<Bytes> {
        let decoded = match &mut self.coding {
            Coding::Plain => return Ok(self.filter(chunk)),
            Coding::Opaque => Ok(Vec::new()),
            Coding::Decode(decoder) | Coding::DecodeCopy(decoder) => decoder.decode(&chunk),
        };
        if let (Err(_), Some(call)) = (&decoded, &self.call) {
            call.mark_undecodable();
        }
        if matches!(self.coding, Coding::Decode(_)) {
            return Ok(self.filter(decoded?.into()));
        }
        if decoded.is_err() {
            self.coding = Coding::Opaque;
        }
        self.filter(decoded.unwrap_or_default().into());
        Ok(chunk)
    }

    fn filter(&mut self, mut chunk: Bytes) -> Bytes {
        if let Some(mask) = &mut self.mask {
            chunk = mask.pass(chunk, self.has_ended);
        }
        match &self.call {
            Some(call) => call.read(chunk, self.has_ended),
            None => chunk,
        }
    }
}

impl Body for MeteredBody {
    type Data = Bytes;
    type Error = BoxedError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxedError>>> {
        while !self.has_ended {
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
            self.has_ended = frame.is_none() || self.body.is_end_stream();
            let passed = frame.transpose().and_then(|frame| {
                // Trailers are dropped. No model API has them, and they would not be masked.
                let chunk = frame.and_then(|it| it.into_data().ok());
                Ok(self.process(chunk.unwrap_or_default())?)
            });
            match passed {
                Ok(chunk) if chunk.is_empty() => {}
                Ok(chunk) => return Poll::Ready(Some(Ok(Frame::data(chunk)))),
                Err(error) => {
                    self.has_ended = true;
                    if let Some(call) = &self.call {
                        call.settle(Ending::Interrupted(&format!(
                            "the reply broke off: {error}"
                        )));
                    }
                    return Poll::Ready(Some(Err(error)));
                }
            }
        }
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}
