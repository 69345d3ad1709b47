//! The address and credentials of an OTLP/HTTP collector, and requests to it.

use std::io;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message;
use ureq::http::{HeaderName, HeaderValue};
use url::Url;

const TRACES_PATH: &str = "/v1/traces";
pub(crate) const MAX_RESPONSE: u64 = 64 << 10;

/// The destination of spans or logs.
#[derive(Clone)]
pub struct Collector {
    pub(crate) url: Url,
    headers: Vec<(HeaderName, HeaderValue)>,
}

// Hides the URL, which may contain credentials.
prism_types::opaque_debug!(Collector);

impl Collector {
    /// Parses an HTTP or HTTPS URL, and appends `/v1/traces` unless the path ends with that.
    pub fn new(endpoint: &str) -> Option<Self> {
        let mut url = Url::parse(endpoint).ok()?;
        let base = url.path().trim_end_matches('/');
        let path = [base.trim_end_matches(TRACES_PATH), TRACES_PATH].concat();
        url.set_path(&path);
        let headers = Vec::new();
        matches!(url.scheme(), "http" | "https").then_some(Self { url, headers })
    }

    /// Adds comma-separated `NAME=VALUE` pairs with percent-encoded values, unless one is invalid.
    pub fn with_headers(mut self, pairs: &str) -> Option<Self> {
        for pair in pairs.split(',').filter(|pair| !pair.trim().is_empty()) {
            let (name, value) = pair.split_once('=')?;
            let value: Vec<u8> = percent_encoding::percent_decode_str(value.trim()).collect();
            let mut value = HeaderValue::from_bytes(&value).ok()?;
            value.set_sensitive(true);
            self.headers.push((name.trim().parse().ok()?, value));
        }
        Some(self)
    }

    /// The same collector's endpoint for logs.
    pub(crate) fn for_logs(mut self) -> Self {
        let path = [self.url.path().trim_end_matches(TRACES_PATH), "/v1/logs"].concat();
        self.url.set_path(&path);
        self
    }

    pub(crate) fn send(
        &self,
        agent: &ureq::Agent,
        body: &[u8],
    ) -> io::Result<ureq::http::Response<ureq::Body>> {
        let mut request = agent
            .post(self.url.as_str())
            .header("content-type", "application/x-protobuf");
        for (name, value) in &self.headers {
            request = request.header(name.clone(), value.clone());
        }
        request.send(body).map_err(ureq::Error::into_io)
    }

    /// Sends an encoded export request, and returns the number of rejected spans. Blocks.
    pub(super) fn post(&self, agent: &ureq::Agent, body: &[u8]) -> io::Result<u64> {
        let response = self.send(agent, body)?;
        let body = prism_http::body(prism_http::success(response)?, MAX_RESPONSE)?;
        let response = ExportTraceServiceResponse::decode(body.as_slice())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "the response is not OTLP"))?;
        let rejected = response.partial_success.unwrap_or_default().rejected_spans;
        Ok(u64::try_from(rejected).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_base_url_or_the_full_path() {
        for (given, expected) in [
            ("http://c:4318", Some("http://c:4318/v1/traces")),
            ("https://c/otlp/", Some("https://c/otlp/v1/traces")),
            ("http://c/v1/traces", Some("http://c/v1/traces")),
            ("c:4318", None),
            ("grpc://c:4317", None),
        ] {
            let url = Collector::new(given).map(|collector| collector.url.to_string());
            assert_eq!(url.as_deref(), expected);
        }
    }

    #[test]
    fn credentials_in_the_url_are_never_printed() {
        let collector = Collector::new("https://a:s3cret@c/?key=s3cret").expect("a valid URL");
        assert!(!format!("{collector:?}").contains("s3cret"));
    }

    #[test]
    fn headers_are_decoded_and_validated() {
        let parse = |pairs: &str| Collector::new("http://c")?.with_headers(pairs);
        let collector = parse("a=1, Authorization=Basic%20x+y==").expect("valid headers");
        assert_eq!(collector.headers[1].1, "Basic x+y==");
        assert!(parse("a").is_none() && parse("a=1%0D%0Ab").is_none());
    }
}
