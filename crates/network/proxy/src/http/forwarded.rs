//! The client's real address and scheme, and the headers that report them to an instance.

use std::net::{IpAddr, SocketAddr};

use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::http::uri::Authority;
use parking_lot::Mutex;
use prism_types::IpRange;

use super::headers::list_items;

const MAX_HOPS: usize = 16;

// A name given as a string would be parsed and copied for every request.
static FORWARDED: HeaderName = header::FORWARDED;
static X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
static X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// Gunicorn lets a proxy that it trusts change the request's path with these headers.
const WSGI_PATH_HEADERS: [&str; 2] = ["script_name", "path_info"];

/// The header values of a connection's last request. The next request usually needs the same ones.
#[derive(Default)]
pub(super) struct ForwardedCache(Mutex<Option<ForwardedValues>>);

struct ForwardedValues {
    origin: RequestOrigin,
    host: String,
    port: HeaderValue,
    fields: Vec<(&'static HeaderName, HeaderValue)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct RequestOrigin {
    pub(super) client: IpAddr,
    pub(super) https: bool,
    /// The trusted proxies between the client and this node, nearest first.
    proxies: Vec<IpAddr>,
    peer_is_trusted: bool,
}

impl RequestOrigin {
    pub(super) fn new(headers: &HeaderMap, peer: IpAddr, tls: bool, trusted: &[IpRange]) -> Self {
        let is_trusted = |address: IpAddr| trusted.iter().any(|range| range.contains(address));
        let mut origin = Self {
            client: peer.to_canonical(),
            https: tls,
            proxies: Vec::new(),
            peer_is_trusted: is_trusted(peer),
        };
        if !origin.peer_is_trusted {
            return origin;
        }
        // Each proxy appends its own peer. Entries left of the first untrusted one may be forged.
        for address in reported_hops(headers).into_iter().map_while(parse_address) {
            if !is_trusted(origin.client) {
                break;
            }
            origin.proxies.push(origin.client);
            origin.client = address;
        }
        let scheme = list_items(headers, &X_FORWARDED_PROTO).next().or_else(|| {
            list_items(headers, &FORWARDED).find_map(|element| parameter(element, "proto"))
        });
        if let Some(scheme) = scheme {
            origin.https =
                scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("wss");
        }
        origin
    }

    pub(super) fn write_headers(
        self,
        headers: &mut HeaderMap,
        authority: &Authority,
        cache: &ForwardedCache,
    ) {
        let forged = |name: &&HeaderName| {
            let name = name.as_str();
            match self.peer_is_trusted {
                true => is_forwarding_header(name) && name.contains('_'),
                false => is_forwarding_header(name) || WSGI_PATH_HEADERS.contains(&name),
            }
        };
        let forged: Vec<HeaderName> = headers.keys().filter(forged).cloned().collect();
        for name in forged {
            headers.remove(name);
        }
        let reported_host = list_items(headers, &X_FORWARDED_HOST)
            .next_back()
            .and_then(|host| host.parse::<Authority>().ok());
        let host = reported_host.as_ref().unwrap_or(authority);

        let mut cached = cache.0.lock();
        if cached
            .as_ref()
            .is_some_and(|last| last.origin != self || last.host != host.as_str())
        {
            *cached = None;
        }
        let values = cached.get_or_insert_with(|| self.into_values(host));
        headers.reserve(values.fields.len() + 1);
        headers
            .entry(&X_FORWARDED_PORT)
            .or_insert_with(|| values.port.clone());
        for (name, value) in &values.fields {
            headers.insert(*name, value.clone());
        }
    }

    fn into_values(self, host: &Authority) -> ForwardedValues {
        let (scheme, default_port) = if self.https {
            ("https", 443)
        } else {
            ("http", 80)
        };
        let client = self.client.to_string();
        let chain = self
            .proxies
            .iter()
            .rev()
            .fold(client.clone(), |chain, proxy| format!("{chain}, {proxy}"));
        let forwarded = match self.client {
            IpAddr::V4(_) => format!("for={client};host=\"{host}\";proto={scheme}"),
            IpAddr::V6(_) => format!("for=\"[{client}]\";host=\"{host}\";proto={scheme}"),
        };
        let texts = [
            (&X_FORWARDED_FOR, chain.as_str()),
            (&X_FORWARDED_HOST, host.as_str()),
            (&X_FORWARDED_PROTO, scheme),
            (&X_REAL_IP, client.as_str()),
            (&FORWARDED, forwarded.as_str()),
        ];
        // Addresses and authorities are visible ASCII, which is always a valid value.
        let fields = texts
            .into_iter()
            .filter_map(|(name, text)| Some((name, HeaderValue::from_str(text).ok()?)))
            .collect();
        ForwardedValues {
            origin: self,
            host: host.as_str().to_owned(),
            port: HeaderValue::from(host.port_u16().unwrap_or(default_port)),
            fields,
        }
    }
}

/// CGI and WSGI servers treat `_` and `-` in a header name alike.
fn is_forwarding_header(name: &str) -> bool {
    let mut words = name.split(['-', '_']);
    matches!(
        (words.next(), words.next(), words.next()),
        (Some("forwarded"), None, _)
            | (Some("x"), Some("forwarded"), _)
            | (Some("x"), Some("real"), Some("ip"))
    )
}

/// Lists the addresses that the peer reports, nearest first.
fn reported_hops(headers: &HeaderMap) -> Vec<&str> {
    let nearest = |name: &'static HeaderName| list_items(headers, name).rev().take(MAX_HOPS);
    if headers.contains_key(&X_FORWARDED_FOR) {
        nearest(&X_FORWARDED_FOR).collect()
    } else if headers.contains_key(&FORWARDED) {
        nearest(&FORWARDED)
            .map(|element| parameter(element, "for").unwrap_or_default())
            .collect()
    } else {
        nearest(&X_REAL_IP).collect()
    }
}

fn parameter<'a>(element: &'a str, wanted: &str) -> Option<&'a str> {
    let mut pairs = element
        .split(';')
        .filter_map(|pair| pair.trim().split_once('='));
    let (_, value) = pairs.find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
    Some(value.trim_matches('"'))
}

fn parse_address(text: &str) -> Option<IpAddr> {
    let address = match text.parse::<SocketAddr>() {
        Ok(socket) => socket.ip(),
        Err(_) => text.trim_matches(['[', ']']).parse::<IpAddr>().ok()?,
    };
    Some(address.to_canonical())
}
