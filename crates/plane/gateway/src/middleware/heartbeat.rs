//! Keepalives that stop proxies from closing idle responses, without changing the content: comments
//! for server-sent events, whitespace for JSON and empty gzip blocks for raw output.

use std::io::Write;
use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderValue, Method, Request, Response, Version};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use prism_api::{Op, Route};
use tokio::time::timeout;

use crate::handler::accept::{self, EVENTS, JSON, LINES};
use crate::handler::query::Query;
use crate::handler::{response, sse};

/// Asks the leader not to hold back the head of an output that has not begun.
pub(crate) const X_HEAD_EARLY: &str = "x-prism-head-early";

/// What may be done to the answer of one request.
#[derive(Default)]
pub(crate) struct Heartbeat {
    every: Duration,
    /// Whether the head goes out ahead of an answer that takes long.
    early: bool,
    client: sse::Client,
    gzip: bool,
    /// Not where they could be the last of the answer, and be taken for a line.
    spaces: bool,
    follows: bool,
}

impl Heartbeat {
    pub(crate) fn of(route: Option<&Route>, request: &mut Request<Body>, every: Duration) -> Self {
        let Some((route, Ok(query))) =
            route.map(|route| (route, Query::parse(route, request.uri().query())))
        else {
            return Self::default();
        };
        let header = |name: &str| {
            request
                .headers()
                .get(name)
                .and_then(|value| value.to_str().ok())
        };
        // Who asks directly gets every status, and bytes that need no decoding. Node's `fetch` has a limit of its own.
        let marks = [
            "via",
            "forwarded",
            "x-forwarded-for",
            "x-forwarded-proto",
            "x-real-ip",
            "sec-fetch-mode",
        ];
        let is_limited = request.version() == Version::HTTP_10
            || marks.iter().any(|name| header(name).is_some());
        let (follows, is_output) = (query.flag("follow"), route.policy.output);
        let is_filtered =
            route.op == Op::JobResults && query.text("state").or(query.text("from")).is_some();
        let takes_gzip =
            accept::weight(header("accept-encoding").unwrap_or_default(), "gzip") > 0.0;
        let gzip = is_limited && follows && takes_gzip && (is_output || is_filtered);
        let waits = is_limited && request.method() == Method::GET && query.text("wait").is_some();
        let client = sse::Client::of(request.headers());
        if gzip {
            request
                .headers_mut()
                .insert(X_HEAD_EARLY, HeaderValue::from(1));
        }
        Self {
            early: waits,
            client,
            spaces: is_limited || !is_filtered,
            every,
            gzip,
            follows,
        }
    }

    pub(crate) async fn around(
        self,
        mut answer: BoxFuture<'static, Response<Body>>,
    ) -> Response<Body> {
        let mut answer = match self.early {
            true => timeout(self.every, &mut answer)
                .await
                .unwrap_or_else(|_| ahead(answer)),
            false => answer.await,
        };
        if self.client == sse::Client::EventSource && answer.headers().contains_key("retry-after") {
            return sse::try_again(answer).await;
        }
        if answer.body().size_hint().exact().is_some() || self.every.is_zero() {
            return answer;
        }
        let sign: &[u8] = match answer
            .headers()
            .get(CONTENT_TYPE)
            .and_then(|kind| kind.to_str().ok())
        {
            Some(EVENTS) if self.client == sse::Client::Httpx => b": alive\n",
            Some(EVENTS) => b": alive\n\n",
            Some(LINES) if self.spaces && !self.gzip => b" ",
            Some(JSON) => b" ",
            _ => b"",
        };
        let gzip =
            (self.gzip && sign.is_empty()).then(|| GzEncoder::new(Vec::new(), Compression::none()));
        if gzip.is_some() {
            answer
                .headers_mut()
                .insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        if self.follows || !sign.is_empty() {
            answer
                .headers_mut()
                .insert("x-accel-buffering", HeaderValue::from_static("no"));
        }
        answer.map(|body| {
            let beating = HeartbeatBody {
                pieces: body.into_data_stream(),
                every: self.every,
                sign,
                gzip,
                is_between: true,
            };
            Body::from_stream(futures::stream::try_unfold(
                Some(beating),
                HeartbeatBody::next,
            ))
        })
    }
}

/// Says 200 now. A refusal after that breaks the answer off, and is what the next request gets.
fn ahead(answer: BoxFuture<'static, Response<Body>>) -> Response<Body> {
    let body = answer.map(|answer| match answer.status().is_success() {
        true => Ok(answer.into_body().into_data_stream()),
        false => Err(axum::Error::new(answer.status().to_string())),
    });
    // A proxy that compresses holds the head back until there is a byte.
    let space = futures::stream::iter([Ok(Bytes::from_static(b" "))]);
    response::with_type(
        JSON,
        Body::from_stream(space.chain(body.into_stream().try_flatten())),
    )
}

struct HeartbeatBody {
    pieces: BodyDataStream,
    every: Duration,
    sign: &'static [u8],
    gzip: Option<GzEncoder<Vec<u8>>>,
    /// Whether a line or event has just ended.
    is_between: bool,
}

impl HeartbeatBody {
    async fn next(this: Option<Self>) -> Result<Option<(Bytes, Option<Self>)>, axum::BoxError> {
        let Some(mut this) = this else {
            return Ok(None);
        };
        let mut piece = match timeout(this.every, this.pieces.next()).await {
            Ok(None) => {
                return Ok(this
                    .gzip
                    .map(GzEncoder::finish)
                    .transpose()?
                    .map(|end| (end.into(), None)));
            }
            Ok(Some(Err(why))) => {
                // The connection is dropped with all that it holds, so what came before gets a moment to leave.
                tokio::time::sleep(Duration::from_millis(20)).await;
                return Err(why.into());
            }
            Ok(Some(Ok(piece))) => {
                this.is_between = piece
                    .last()
                    .map_or(this.is_between, |last| *last == b'\n' || piece == " ");
                piece
            }
            Err(_) if this.is_between => Bytes::from_static(this.sign),
            Err(_) => Bytes::new(),
        };
        if let Some(gzip) = &mut this.gzip {
            gzip.write_all(&piece)?;
            gzip.flush()?;
            piece = std::mem::take(gzip.get_mut()).into();
        }
        Ok(Some((piece, Some(this))))
    }
}
