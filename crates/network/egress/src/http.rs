//! HTTP/1 proxy that checks each request, injects its host's credentials, and hands the calls to
//! model APIs to the meter.

use std::cell::Cell;
use std::error::Error;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use prism_meter::{AbandonedReply, BoxedBody};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::access::{HostAccess, Refusal};
use crate::authority::BoxedResult;
use crate::egress_proxy::ProxyHop;
use crate::policy::Route;
use crate::proxy_login;
use crate::relay::Relay;
use crate::upstream::Upstream;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The client's and the server's side of a connection that has switched protocols.
type Upgrades = Cell<Option<(OnUpgrade, OnUpgrade)>>;

/// Serves a client until either side closes. `verified_host` is the server's name, if it uses TLS.
pub(crate) async fn proxy_connection(
    relay: &Relay,
    (route, verified_host): (&Route, Option<&str>),
    client: Box<dyn Stream>,
    server: Box<dyn Stream>,
) -> BoxedResult<()> {
    let (upstream, mut task) = Upstream::new(relay, route, verified_host, server).await?;
    let (upstream, upgrades) = (&upstream, &Upgrades::default());
    let abandoned = &AbandonedReply::default();
    let service = service_fn(|request| respond(upstream, (upgrades, abandoned), request));
    let is_metered = !route.apis.is_empty();
    let mut builder = hyper::server::conn::http1::Builder::new();
    builder
        .preserve_header_case(true)
        .auto_date_header(false)
        // Clients such as `nc` close their write side after sending the request. That looks like a
        // disconnect, which must cancel a model call.
        .half_close(verified_host.is_none() && !is_metered)
        .header_read_timeout(None);
    if let Some(max) = route.buffer_max() {
        builder.max_buf_size(max);
    }
    let served = async {
        let downstream = builder.serve_connection(TokioIo::new(client), service);
        let mut downstream = pin!(downstream.with_upgrades());
        tokio::select! {
            biased;
            done = &mut downstream => done,
            // A model API's client keeps its connection, because its next call dials again.
            _ = task.join_next(), if !is_metered => {
                downstream.as_mut().graceful_shutdown();
                downstream.await
            }
        }
    }
    .await;
    abandoned.finish().await;
    served?;
    if let Some((client, server)) = upgrades.take() {
        tokio::io::copy_bidirectional(
            &mut TokioIo::new(client.await?),
            &mut TokioIo::new(server.await?),
        )
        .await?;
    }
    Ok(())
}

async fn respond<'a>(
    upstream: &'a Upstream<'_>,
    (upgrades, abandoned): (&Upgrades, &AbandonedReply<'a>),
    request: Request<Incoming>,
) -> BoxedResult<Response<BoxedBody>> {
    let (relay, (mut head, body)) = (upstream.relay, request.into_parts());
    let access = relay
        .policy
        .admit(upstream.route, upstream.verified_host, &mut head);
    match (access, &relay.meter) {
        (Ok(HostAccess::Metered(apis)), Some(meter)) => {
            let api = meter.select(&apis, &head);
            let send = async move |request| forward(upstream, request).await;
            let request = Request::from_parts(head, body);
            Ok(meter.call(api, request, send, abandoned).await)
        }
        (Ok(HostAccess::Metered(_)), None) => refuse(&Refusal::Host),
        (Ok(HostAccess::Open | HostAccess::Filtered), _) => {
            let mut request = Request::from_parts(head, BoxedBody::new(body));
            let client_upgrade = hyper::upgrade::on(&mut request);
            let mut response = forward(upstream, request).await?;
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                upgrades.set(Some((client_upgrade, hyper::upgrade::on(&mut response))));
            }
            Ok(response)
        }
        (Err(refusal), _) => refuse(&refusal),
    }
}

fn refuse(refusal: &Refusal) -> BoxedResult<Response<BoxedBody>> {
    let text = Bytes::from(format!("prism: {refusal}\n"));
    Ok(Response::builder()
        .status(StatusCode::FORBIDDEN)
        // Git shows an error's body only if it has this type.
        .header(CONTENT_TYPE, "text/plain")
        .body(BoxedBody::new(Full::new(text)))?)
}

/// Sends an admitted request, directly or through the egress proxy.
async fn forward(
    upstream: &Upstream<'_>,
    mut request: Request<BoxedBody>,
) -> BoxedResult<Response<BoxedBody>> {
    let proxy = upstream.route.proxy.as_ref();
    if let Some(proxy) = proxy.filter(|proxy| proxy.forwards_requests())
        && proxy.rewrite(&mut request).is_none()
    {
        return refuse(&Refusal::Host);
    }
    let mut response = upstream.send(request).await?;
    if let Some(login) = proxy.and_then(ProxyHop::forwarded_login) {
        proxy_login::remove_from_headers(response.headers_mut(), login);
        if response.status().as_u16() >= 400 {
            let page = proxy_login::check_error_page(response, login).await;
            return Ok(page.map(|body| BoxedBody::new(Full::new(body))));
        }
    }
    let ends_by_closing = ![CONTENT_LENGTH, TRANSFER_ENCODING]
        .iter()
        .any(|name| response.headers().contains_key(name));
    Ok(response.map(|body| {
        BoxedBody::new(UpstreamBody {
            body,
            ends_by_closing,
        })
    }))
}

/// An upstream response body. Many servers close without a TLS `close_notify`, which clients accept
/// as the end of a body that has no length.
struct UpstreamBody {
    body: Incoming,
    ends_by_closing: bool,
}

impl Body for UpstreamBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let is_closed = |e: &hyper::Error| {
            e.source()
                .and_then(|cause| cause.downcast_ref())
                .map(io::Error::kind)
                == Some(io::ErrorKind::UnexpectedEof)
        };
        match Pin::new(&mut self.body).poll_frame(context) {
            Poll::Ready(Some(Err(e))) if self.ends_by_closing && is_closed(&e) => Poll::Ready(None),
            other => other,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
