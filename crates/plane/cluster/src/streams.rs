//! Authenticated connections for the streams of [`prism_transport`].

use std::io;
use std::sync::Arc;

use prism_pki::TrustStore;
use prism_protocol::{BoxFuture, DirectTarget, NodeStream};
use prism_transport::{LinkSocket, StreamDialer};

use crate::{ClusterListener, Membership, StreamHandler, alpn};

/// Connects to a server (`HOST:PORT`) for streams.
pub fn dial_streams(
    address: String,
    me: &Membership,
    trust: Arc<TrustStore>,
) -> BoxFuture<'static, io::Result<Box<dyn LinkSocket>>> {
    let me = me.copy().map_err(io::Error::other);
    Box::pin(async move {
        let me = me?;
        let mut error = io::Error::other("the host name resolves to no address");
        for address in tokio::net::lookup_host(address).await? {
            match crate::dial::dial(address, &me, trust.clone(), alpn::STREAMS).await {
                Ok(dialled) => return Ok(Box::new(dialled.stream) as Box<dyn LinkSocket>),
                Err(why) => error = io::Error::other(why),
            }
        }
        Err(error)
    })
}

impl ClusterListener {
    /// The dialer for this server's own worker.
    pub fn stream_dialer(self: Arc<Self>) -> StreamDialer {
        Arc::new(move |address| dial_streams(address, &self.me(), self.trust.clone()))
    }

    /// The tickets that admit streams to this server.
    pub fn stream_tickets(&self) -> prism_transport::StreamTickets {
        self.tickets.clone()
    }

    /// Prepares to receive one stream directly from a worker.
    pub fn expect_stream(&self) -> Option<(DirectTarget, NodeStream)> {
        let (ticket, items) = self.tickets.expect_stream()?;
        let address = self.deps.address.clone();
        Some((DirectTarget { address, ticket }, items))
    }

    pub(crate) fn link_handler(&self) -> StreamHandler {
        let tickets = self.tickets.clone();
        Arc::new(move |socket| {
            let serve = tickets.clone().serve(Box::new(socket));
            Box::pin(async move {
                if let Err(error) = serve.await {
                    tracing::debug!(%error, "a worker's stream link closed");
                }
                Ok(())
            })
        })
    }
}
