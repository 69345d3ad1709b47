//! POSTs to a user-supplied URL. Resolves the host once and connects only to the checked addresses,
//! which prevents DNS rebinding.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;
use url::Url;

/// Time limit from connecting until the response headers arrive.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A permitted URL with its host's resolved addresses, which are empty if the lookup failed.
#[derive(Debug)]
pub struct Destination {
    url: Url,
    addresses: Vec<SocketAddr>,
}

/// The receiver's response.
#[derive(Debug)]
pub struct PostResponse {
    /// HTTP status code.
    pub status: u16,
    /// The `Retry-After` header.
    pub retry_after: Option<String>,
}

fn is_internal(address: IpAddr) -> bool {
    // Only an address of this machine can be bound.
    prism_types::is_private(address) || UdpSocket::bind((address, 0)).is_ok()
}

impl Destination {
    /// Resolves the URL's host. Blocking.
    ///
    /// # Errors
    /// Fails if any address is private or local, unless `allow_private` is set.
    pub fn lookup(url: Url, allow_private: bool) -> Result<Self, String> {
        let addresses = url.socket_addrs(|| None).unwrap_or_default();
        let mut ips = addresses.iter().map(|address| address.ip().to_canonical());
        match !allow_private && ips.any(is_internal) {
            true => {
                Err("the host resolves to a private address or to the server itself".to_owned())
            }
            false => Ok(Self { url, addresses }),
        }
    }

    /// Sends the POST request. Blocking.
    ///
    /// # Errors
    /// Fails if no response is received.
    pub fn post(self, headers: &[(&str, String)], body: &[u8]) -> Result<PostResponse, String> {
        let uri = self
            .url
            .as_str()
            .parse::<Uri>()
            .map_err(|e| e.to_string())?;
        let config = crate::settings(&self.url, Vec::new())
            .timeout_global(Some(TIMEOUT))
            .build();
        let agent = match config.proxy().is_some() {
            true => crate::tls::agent(config, DefaultResolver::default()),
            false => crate::tls::agent(config, self),
        };
        let request = headers
            .iter()
            .fold(agent.post(uri), |request, (name, value)| {
                request.header(*name, value)
            });
        let response = request.send(body).map_err(|e| e.to_string())?;
        Ok(PostResponse {
            status: response.status().as_u16(),
            retry_after: crate::header(&response, "retry-after").map(str::to_owned),
        })
    }
}

impl Resolver for Destination {
    fn resolve(
        &self,
        _: &Uri,
        _: &Config,
        _: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let mut found = self.empty();
        // `ResolvedSocketAddrs` holds at most 16 addresses.
        self.addresses
            .iter()
            .take(16)
            .for_each(|address| found.push(*address));
        (!found.is_empty())
            .then_some(found)
            .ok_or(ureq::Error::HostNotFound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_private_addresses_in_any_notation() {
        for host in [
            "localhost",
            "127.1",
            "0x7f000001",
            "0",
            "[::1]",
            "[::ffff:10.0.0.1]",
            "a@192.168.0.1",
        ] {
            let url = Url::parse(&format!("http://{host}/")).unwrap();
            assert!(Destination::lookup(url.clone(), false).is_err(), "{host}");
            assert!(Destination::lookup(url, true).is_ok(), "{host}");
        }
    }
}
