//! POSTs to a user-supplied URL. Resolves the host once and connects only to the checked addresses,
//! which prevents DNS rebinding.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;
use url::Url;

/// From the connection to the head of the answer.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A URL that may be called, with the addresses of its host; none if this machine knows none.
#[derive(Debug)]
pub struct Destination {
    url: Url,
    addresses: Vec<SocketAddr>,
}

/// What the receiver said.
#[derive(Debug)]
pub struct PostResponse {
    /// Its status.
    pub status: u16,
    /// Its `Retry-After`.
    pub retry_after: Option<String>,
}

fn is_internal(address: IpAddr) -> bool {
    // Only an address of this machine can be bound.
    prism_types::is_private(address) || UdpSocket::bind((address, 0)).is_ok()
}

impl Destination {
    /// Looks its host up; blocks.
    ///
    /// # Errors
    /// When it has an address that is not one of the internet, unless that is allowed.
    pub fn find(url: Url, allow_private: bool) -> Result<Self, String> {
        let addresses = url.socket_addrs(|| None).unwrap_or_default();
        let mut ips = addresses.iter().map(|address| address.ip().to_canonical());
        match !allow_private && ips.any(is_internal) {
            true => {
                Err("the host resolves to a private address or to the server itself".to_owned())
            }
            false => Ok(Self { url, addresses }),
        }
    }

    /// Sends it; blocks.
    ///
    /// # Errors
    /// Why there is no answer.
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
        let answer = request.send(body).map_err(|e| e.to_string())?;
        Ok(PostResponse {
            status: answer.status().as_u16(),
            retry_after: crate::header(&answer, "retry-after").map(str::to_owned),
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
        // As many as it holds.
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
    fn a_private_address_is_known_however_it_is_written() {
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
            assert!(Destination::find(url.clone(), false).is_err(), "{host}");
            assert!(Destination::find(url, true).is_ok(), "{host}");
        }
    }
}
