//! One model API: its key, and the headers of the requests that go to it.

use std::rc::Rc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Response, StatusCode, Uri};
use prism_model_wire::{ErrorReply, RequestError, Target, without_key};
use prism_types::model::ModelProvider;

use crate::mask::Mask;
use crate::{BoxedBody, MeteredApi};

const REMOVED_HEADERS: [&str; 8] = [
    // The server would serve another endpoint than the meter saw.
    "x-http-method",
    "x-http-method-override",
    "x-method-override",
    // The body is sent whole and decoded.
    "content-encoding",
    "expect",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// A shorter key may be a word, such as `ollama`, that the model's own output has too.
const DISTINCT_KEY_BYTES: usize = 20;

pub(crate) struct Api {
    pub provider: ModelProvider,
    pub keeps_bodies: bool,
    /// `HOST:PORT`.
    pub server: String,
    pub key: Option<String>,
    base_path: String,
    key_mask: Option<Rc<Mask>>,
}

impl Api {
    pub(crate) fn new(MeteredApi { api, key }: MeteredApi) -> Self {
        let (origin, key) = (api.origin(), key.map(|it| it.trim().to_owned()));
        Self {
            provider: api.provider,
            keeps_bodies: api.keep_bodies,
            server: origin.authority(),
            base_path: origin.path,
            key_mask: key.clone().map(|it| Rc::new(Mask::new(&[it.into()]))),
            key,
        }
    }

    pub(crate) fn target(&self, request: &Parts) -> Result<Target, RequestError> {
        let target = request
            .uri
            .path_and_query()
            .map_or("/", PathAndQuery::as_str);
        Target::of(
            self.provider,
            &self.base_path,
            request.method.as_str(),
            target,
        )
    }

    /// Is highest for the API that a request to a shared origin is most likely meant for.
    pub(crate) fn fit(&self, request: &Parts) -> impl Ord + use<> {
        let target = self.target(request).ok();
        let has_header = request.headers.contains_key(self.key_header());
        (
            target.as_ref().is_none_or(|it| it.gets_key),
            target.is_some_and(|it| it.endpoint.is_metered()),
            has_header,
            self.base_path.len(),
        )
    }

    /// Replaces the program's credentials with the key, and describes a body of `len` bytes.
    pub(crate) fn rewrite(
        &self,
        request: &mut Parts,
        target: &Target,
        len: usize,
    ) -> Result<(), ErrorReply> {
        if self.provider == ModelProvider::Gemini {
            request.uri = without_key_parameter(&request.uri).ok_or(RequestError::Path)?;
        }
        let headers = &mut request.headers;
        for name in ModelProvider::KEY_HEADERS
            .into_iter()
            .chain(REMOVED_HEADERS)
        {
            headers.remove(name);
        }
        headers.insert(
            header::ACCEPT_ENCODING,
            HeaderValue::from_static("identity"),
        );
        if len > 0 || !matches!(request.method, Method::GET | Method::HEAD) {
            headers.insert(header::CONTENT_LENGTH, len.into());
        } else {
            headers.remove(header::CONTENT_LENGTH);
        }
        if target.endpoint.is_metered() {
            // As a form, the same bytes could name another model.
            headers.insert(header::CONTENT_TYPE, JSON);
            // Google's servers would leave out the token counts that the mask does not name.
            headers.remove("x-goog-fieldmask");
        }
        if let Some(key) = self.key.as_ref().filter(|_| target.gets_key) {
            headers.insert(self.key_header(), self.key_value(key)?);
        }
        Ok(())
    }

    /// The mask for the body of a response.
    pub(crate) fn body_mask(&self, status: StatusCode) -> Option<Rc<Mask>> {
        let is_distinct = self.key.as_ref()?.len() >= DISTINCT_KEY_BYTES;
        self.key_mask
            .clone()
            .filter(|_| is_distinct || !status.is_success())
    }

    pub(crate) fn mask_headers(&self, headers: &mut HeaderMap) {
        let Some(mask) = &self.key_mask else { return };
        for value in headers.values_mut().filter(|it| mask.is_in(it.as_bytes())) {
            let mut bytes = value.as_bytes().to_vec();
            mask.apply(&mut bytes);
            *value = HeaderValue::try_from(bytes).unwrap_or(HeaderValue::from_static("*"));
        }
    }

    pub(crate) fn error_response(&self, error: &ErrorReply) -> Response<BoxedBody> {
        let body = Full::new(Bytes::from(error.body(self.provider)));
        let mut response = Response::new(BoxedBody::new(body));
        *response.status_mut() =
            StatusCode::from_u16(error.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, JSON);
        if !error.is_retryable() {
            headers.insert("x-should-retry", HeaderValue::from_static("false"));
        } else if matches!(error.status, 429 | 503) {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("5"));
        }
        response
    }

    fn key_header(&self) -> &'static str {
        match self.provider {
            ModelProvider::OpenAi => "authorization",
            ModelProvider::Anthropic => "x-api-key",
            ModelProvider::Gemini => "x-goog-api-key",
        }
    }

    fn key_value(&self, key: &str) -> Result<HeaderValue, ErrorReply> {
        let scheme = if self.provider == ModelProvider::OpenAi {
            "Bearer "
        } else {
            ""
        };
        let mut value = HeaderValue::try_from(format!("{scheme}{key}")).map_err(|_| {
            let message = format!(
                "the key for {} has a line break or control character; set its secret to the key alone",
                self.server
            );
            ErrorReply::new(401, "invalid_api_key", message)
        })?;
        value.set_sensitive(true);
        Ok(value)
    }
}

fn without_key_parameter(uri: &Uri) -> Option<Uri> {
    let target = match without_key(uri.query().unwrap_or_default()).as_str() {
        "" => uri.path().to_owned(),
        query => format!("{}?{query}", uri.path()),
    };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(target.try_into().ok()?);
    Uri::from_parts(parts).ok()
}
