//! Discards the rest of a rejected request body. Many clients read the response only after sending
//! everything, and would otherwise report a broken pipe instead of the status.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::Request;
use axum::http::header::EXPECT;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};
use tokio::time::timeout;

/// It ends after so much silence, and after so long in all. Its connection counts as idle meanwhile, and gives way to others.
const SILENCE: Duration = Duration::from_secs(2);
const LONGEST: Duration = Duration::from_secs(300);

struct DrainingBody {
    body: Body,
    /// Who has said `Expect: 100-continue` sends nothing until the body is asked for.
    is_coming: bool,
}

pub(crate) async fn drained(mut request: Request<Body>) -> Request<Body> {
    let mut is_coming = !request.headers().contains_key(EXPECT)
        || request.version() == axum::http::Version::HTTP_10;
    // Java 17 hangs at any answer but 100. hyper sends that once the body is asked for, and reads none of it before.
    let is_java = request
        .headers()
        .get("user-agent")
        .is_some_and(|name| name.as_bytes().starts_with(b"Java-http-client"));
    if is_java
        && request
            .headers()
            .get_all(EXPECT)
            .iter()
            .all(|said| said.as_bytes().eq_ignore_ascii_case(b"100-continue"))
        && !is_coming
    {
        is_coming = futures::poll!(request.body_mut().frame()).is_pending();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    request.map(|body| Body::new(DrainingBody { body, is_coming }))
}

impl Drop for DrainingBody {
    fn drop(&mut self) {
        if self.is_coming
            && !self.body.is_end_stream()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let mut rest = std::mem::take(&mut self.body);
            runtime.spawn(async move {
                let discard =
                    async { while let Ok(Some(Ok(_))) = timeout(SILENCE, rest.frame()).await {} };
                timeout(LONGEST, discard).await
            });
        }
    }
}

impl HttpBody for DrainingBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        self.is_coming = !matches!(frame, Poll::Ready(None | Some(Err(_))));
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
