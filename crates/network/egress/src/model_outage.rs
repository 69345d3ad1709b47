//! Serves a connection to a model server that is down. A refused connection would leave no record,
//! so the relay accepts it, and the meter reports the failure of each call.

use rustls::server::Acceptor;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

use crate::authority::BoxedResult;
use crate::http::proxy_connection;
use crate::inspect::{SNIFF_TIMEOUT, is_tls_record};
use crate::policy::Route;
use crate::relay::Relay;

pub(crate) async fn serve(relay: &Relay, route: &Route, client: TcpStream) -> BoxedResult<()> {
    // This stream is closed, so each request dials again and verifies the server.
    let (server, _) = tokio::io::duplex(1);
    let mut first = [0];
    timeout(SNIFF_TIMEOUT, client.peek(&mut first)).await??;
    if !is_tls_record(first[0]) {
        return proxy_connection(relay, (route, None), Box::new(client), Box::new(server)).await;
    }
    let hello = LazyConfigAcceptor::new(Acceptor::default(), client);
    let handshake = timeout(SNIFF_TIMEOUT, hello).await??;
    let host = match handshake.client_hello().server_name() {
        Some(name) => name.trim_end_matches('.').to_ascii_lowercase(),
        None => route.to.ip().to_string(),
    };
    let access = relay.policy.host_access(route, &host, true);
    let Some(authority) = relay.authority.as_ref().filter(|_| access.is_some()) else {
        return Ok(());
    };
    let config = authority.acceptor(&host)?.config().clone();
    let client = Box::new(handshake.into_stream(config).await?);
    proxy_connection(relay, (route, Some(&host)), client, Box::new(server)).await
}
