//! The context of one request: its user, address and time zone.

use std::sync::{Arc, Mutex, OnceLock};

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::header::{ACCEPT, COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use prism_api::{CallerView, Op, routes};
use prism_frontend::ApiConnection;
use prism_types::{Name, TimeMs};

use crate::auth::{BasePath, BrowserHost, Session};
use crate::urls::Location;
use crate::{PageError, format};

/// Set by `assets/js/shell.js`.
const TIME_ZONE_COOKIE: &str = "prism_time_zone=";
/// Most namespaces in the namespace menu.
const MENU_NAMESPACES: u32 = 30;
const TRACE_HEADER: &str = "x-trace-id";

/// Everything that a page needs to call the API and to write links and times.
#[derive(Clone, Debug)]
pub(crate) struct PageContext(Arc<RequestState>);

#[derive(Clone, Debug)]
struct RequestState {
    /// `None` in unit tests.
    connection: Option<ApiConnection>,
    caller: CallerView,
    location: Location,
    host: String,
    params: Vec<(String, String)>,
    time_zone: TimeZone,
    now: TimeMs,
    is_navigation: bool,
    namespaces: Vec<Name>,
    /// The trace of the last API request that had one.
    trace_id: Arc<Mutex<Option<HeaderValue>>>,
    filter_problem: OnceLock<String>,
}

impl PageContext {
    /// Returns `None` for a request without a session.
    pub(crate) async fn load(head: &mut Parts) -> Option<Self> {
        let params = RawPathParams::from_request_parts(head, &()).await.ok();
        let session = head.extensions.get::<Session>()?;
        let accept = head
            .headers
            .get(ACCEPT)
            .and_then(|value| value.to_str().ok());
        let mut cx = Self(Arc::new(RequestState {
            connection: Some(session.api.clone()),
            caller: session.caller.clone(),
            location: Location::new(&head.extensions.get::<BasePath>()?.0, &head.uri),
            host: head.extensions.get::<BrowserHost>()?.0.clone(),
            params: params
                .iter()
                .flatten()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            time_zone: browser_time_zone(&head.headers).unwrap_or(TimeZone::UTC),
            now: TimeMs(Timestamp::now().as_millisecond().unsigned_abs()),
            is_navigation: accept.is_some_and(|types| types.contains("text/html")),
            namespaces: Vec::new(),
            trace_id: Arc::default(),
            filter_problem: OnceLock::new(),
        }));
        if cx.is_navigation() {
            let namespaces = cx.list_namespaces().await;
            Arc::make_mut(&mut cx.0).namespaces = namespaces;
        }
        Some(cx)
    }

    /// A token that cannot list namespaces is offered those of its scope.
    async fn list_namespaces(&self) -> Vec<Name> {
        let call = routes::NamespaceList.query("limit", MENU_NAMESPACES);
        if self.can(Op::NamespaceList)
            && let Ok(page) = call.call(self).await
        {
            return page.items.into_iter().map(|view| view.name).collect();
        }
        self.caller().namespaces.clone().unwrap_or_default()
    }

    pub(crate) fn connection(&self) -> Option<&ApiConnection> {
        self.0.connection.as_ref()
    }

    /// Keeps the trace id of an API response for the page's response.
    pub(crate) fn record_trace_id(&self, headers: &HeaderMap) {
        if let Some(id) = headers.get(TRACE_HEADER)
            && let Ok(mut last) = self.0.trace_id.lock()
        {
            *last = Some(id.clone());
        }
    }

    pub(crate) fn add_trace_id(&self, headers: &mut HeaderMap) {
        if let Some(id) = self.0.trace_id.lock().ok().and_then(|mut last| last.take()) {
            headers.insert(TRACE_HEADER, id);
        }
    }

    pub(crate) fn caller(&self) -> &CallerView {
        &self.0.caller
    }

    pub(crate) fn location(&self) -> &Location {
        &self.0.location
    }

    /// The host name in the browser's address bar.
    pub(crate) fn host(&self) -> &str {
        &self.0.host
    }

    pub(crate) fn menu_namespaces(&self) -> &[Name] {
        &self.0.namespaces
    }

    /// Whether the browser shows the response as a page, rather than passing it to a script.
    pub(crate) fn is_navigation(&self) -> bool {
        self.0.is_navigation
    }

    /// Returns a decoded path parameter.
    pub(crate) fn param(&self, name: &str) -> &str {
        let found = self.0.params.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value.as_str())
    }

    /// Records why the API refused a filter, for the page to show above its empty list.
    pub(crate) fn report_filter_problem(&self, message: String) {
        self.0.filter_problem.get_or_init(|| message);
    }

    pub(crate) fn filter_problem(&self) -> Option<&str> {
        self.0.filter_problem.get().map(String::as_str)
    }

    pub(crate) fn now(&self) -> TimeMs {
        self.0.now
    }

    /// The IANA name of the zone for all times on the page.
    pub(crate) fn time_zone(&self) -> &str {
        self.0.time_zone.iana_name().unwrap_or("UTC")
    }

    pub(crate) fn time(&self, at: TimeMs) -> String {
        format::time(at, &self.0.time_zone)
    }

    pub(crate) fn ago(&self, at: TimeMs) -> String {
        format::relative(at, self.now())
    }
}

impl<S: Sync> FromRequestParts<S> for PageContext {
    type Rejection = PageError;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, PageError> {
        let cx = head.extensions.get::<Self>().cloned();
        cx.ok_or_else(|| PageError::internal("this route has no page context"))
    }
}

fn browser_time_zone(headers: &HeaderMap) -> Option<TimeZone> {
    headers.get_all(COOKIE).iter().find_map(|header| {
        let cookies = String::from_utf8_lossy(header.as_bytes());
        let name = cookies
            .split(';')
            .find_map(|cookie| cookie.trim().strip_prefix(TIME_ZONE_COOKIE))?;
        TimeZone::get(name).ok()
    })
}

#[cfg(test)]
impl PageContext {
    /// An administrator's request behind the base path `/prism`.
    pub(crate) fn for_test(uri: &str) -> Self {
        Self(Arc::new(RequestState {
            connection: None,
            caller: CallerView {
                allow: None,
                user: None,
                from_login: None,
                groups: None,
                role: prism_api::Role::Admin,
                namespaces: None,
                resources: None,
                verbs: None,
                ..prism_api::Described::sample()
            },
            location: Location::new("/prism", &uri.parse().unwrap()),
            host: "prism.example".to_owned(),
            params: Vec::new(),
            time_zone: TimeZone::UTC,
            now: TimeMs(1_800_000_000_000),
            is_navigation: true,
            namespaces: Vec::new(),
            trace_id: Arc::default(),
            filter_problem: OnceLock::new(),
        }))
    }

    pub(crate) fn with_role(self, role: prism_api::Role) -> Self {
        self.with_caller(|caller| caller.role = role)
    }

    pub(crate) fn with_caller(mut self, change: impl FnOnce(&mut CallerView)) -> Self {
        change(&mut Arc::make_mut(&mut self.0).caller);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_use_the_browsers_zone_if_it_is_known() {
        let zone = |cookies| {
            browser_time_zone(&HeaderMap::from_iter([(
                COOKIE,
                HeaderValue::from_static(cookies),
            )]))
        };
        let india = zone("a=b; prism_time_zone=Asia/Kolkata").unwrap();
        assert_eq!(format::time(TimeMs(0), &india), "1970-01-01 05:30:00");
        assert!(zone("prism_time_zone=Mars/Olympus").is_none());
    }
}
