//! Rewrites the headers that apply to one connection only.

use hyper::header::{self, AsHeaderName, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, PathAndQuery};
use hyper::{Uri, Version};

use super::refusal::RequestRefusal;

static HOP_BY_HOP: [HeaderName; 9] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("http2-settings"),
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];
static PROXY: HeaderName = HeaderName::from_static("proxy");

/// Iterates over the comma-separated items of all lines of a header. Invalid UTF-8 is an empty item.
pub(super) fn list_items(
    headers: &HeaderMap,
    name: impl AsHeaderName,
) -> impl DoubleEndedIterator<Item = &str> {
    headers
        .get_all(name)
        .into_iter()
        .flat_map(|value| value.as_bytes().split(|&byte| byte == b','))
        .map(|item| std::str::from_utf8(item.trim_ascii()).unwrap_or_default())
}

fn has_item(headers: &HeaderMap, name: HeaderName, wanted: &str) -> bool {
    list_items(headers, name).any(|item| item.eq_ignore_ascii_case(wanted))
}

/// Recognises gRPC, but not gRPC-Web, which works over HTTP/1.1.
pub(super) fn is_grpc(request: &Parts) -> bool {
    let content_type = request.headers.get(header::CONTENT_TYPE);
    let suffix = content_type.and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    request.version == Version::HTTP_2 && matches!(suffix, Some([] | [b'+' | b';', ..]))
}

/// Returns the protocol that the client asks for. Upgrades to HTTP itself are declined, because
/// the later requests would bypass routing and could forge forwarded headers.
pub(super) fn requested_upgrade(request: &Parts) -> Option<HeaderValue> {
    let protocol = request.headers.get(header::UPGRADE)?;
    let carries_http = list_items(&request.headers, header::UPGRADE).any(|item| {
        let name = item.split(['/', ' ', '\t', ';']).next().unwrap_or_default();
        ["", "h2", "h2c", "http", "tls"]
            .iter()
            .any(|known| name.eq_ignore_ascii_case(known))
    });
    let requested = request.version == Version::HTTP_11
        && has_item(&request.headers, header::CONNECTION, "upgrade");
    (requested && !carries_http).then(|| protocol.clone())
}

pub(super) fn set_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, protocol);
}

/// Fails for a transfer coding that hyper has not decoded, since the header must not be lost then.
pub(super) fn remove_hop_by_hop(headers: &mut HeaderMap) -> Result<(), RequestRefusal> {
    // A message has few headers, so one pass over them is cheaper than a lookup of each name.
    let is_hop_by_hop = |name: &&HeaderName| HOP_BY_HOP.contains(name);
    let found: Vec<HeaderName> = headers.keys().filter(is_hop_by_hop).cloned().collect();
    if found.is_empty() {
        return Ok(());
    }
    if found.contains(&header::TRANSFER_ENCODING) {
        if !list_items(headers, header::TRANSFER_ENCODING)
            .map(|coding| coding.eq_ignore_ascii_case("chunked"))
            .eq([true])
        {
            return Err(RequestRefusal::TransferCoding);
        }
        headers.remove(header::CONTENT_LENGTH);
    }
    let listed: Vec<HeaderName> = list_items(headers, header::CONNECTION)
        .filter(|name| headers.contains_key(*name))
        .filter_map(|name| name.parse().ok())
        .collect();
    for name in listed.iter().chain(&found) {
        headers.remove(name);
    }
    Ok(())
}

/// Turns a client's request head into one for the instance: HTTP/2 for gRPC, otherwise HTTP/1.1.
pub(super) fn rewrite_request(
    request: &mut Parts,
    authority: &Authority,
    grpc: bool,
    has_body: bool,
) -> Result<(), RequestRefusal> {
    let headers = &mut request.headers;
    let accepts_trailers = has_item(headers, header::TE, "trailers");
    remove_hop_by_hop(headers)?;
    // hyper sends `100 Continue` itself when the body is first read.
    headers.remove(header::EXPECT);
    // CGI servers would turn this header into the variable HTTP_PROXY.
    headers.remove(&PROXY);
    if grpc || accepts_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    request.extensions.clear();
    let path = request
        .uri
        .path_and_query()
        .cloned()
        .unwrap_or_else(|| PathAndQuery::from_static("/"));
    if grpc {
        headers.remove(header::HOST);
        let uri = Uri::builder()
            .scheme("http")
            .authority(authority.clone())
            .path_and_query(path);
        request.uri = uri.build().map_err(|_| RequestRefusal::InvalidPath)?;
        return Ok(());
    }
    let host = authority.as_str();
    if headers.get(header::HOST).map(HeaderValue::as_bytes) != Some(host.as_bytes()) {
        let host = HeaderValue::from_str(host).map_err(|_| RequestRefusal::InvalidHost)?;
        headers.insert(header::HOST, host);
    }
    match (has_body, headers.contains_key(header::CONTENT_LENGTH)) {
        // Without the header, hyper would drop the body of a GET.
        (true, false) => {
            headers.insert(
                header::TRANSFER_ENCODING,
                HeaderValue::from_static("chunked"),
            );
        }
        (false, declared) if declared || !request.method.is_safe() => {
            headers.insert(header::CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        _ => {}
    }
    join_cookies(headers);
    request.uri = Uri::from(path);
    request.version = Version::HTTP_11;
    Ok(())
}

/// HTTP/2 clients send each cookie as a field of its own, but HTTP/1.1 allows only one.
fn join_cookies(headers: &mut HeaderMap) {
    if headers.get_all(header::COOKIE).iter().nth(1).is_none() {
        return;
    }
    let cookies: Vec<&[u8]> = headers
        .get_all(header::COOKIE)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect();
    if let Ok(joined) = HeaderValue::from_bytes(&cookies.join(b"; ".as_slice())) {
        headers.insert(header::COOKIE, joined);
    }
}
