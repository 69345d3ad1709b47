//! Runs hostile input cases and checks that each is rejected, changes nothing and leaves the server healthy.

use anyhow::Result;
use serde_json::Value;

use crate::http::{Api, Response};
use crate::server::Server;

/// List endpoints that together cover all state a request could change.
const STATE_ENDPOINTS: &[&str] = &[
    "/api/v1/jobs?limit=1000",
    "/api/v1/sandboxes?all=true&limit=1000",
    "/api/v1/tokens?limit=1000",
    "/api/v1/images?limit=1000",
];

/// Runs cases against a server and collects failures, so that one run reports them all.
#[derive(Debug)]
pub struct RejectionChecker<'s> {
    server: &'s Server,
    before: String,
    count: usize,
    failures: Vec<String>,
}

impl<'s> RejectionChecker<'s> {
    /// Snapshots the server's state before the first case.
    pub fn new(server: &'s Server) -> Self {
        Self {
            server,
            before: snapshot(server.api()),
            count: 0,
            failures: Vec::new(),
        }
    }

    /// Sends a request with an optional JSON body. Expects a rejection with `status` that contains `expected`.
    pub fn rejects(&mut self, method: &str, path: &str, body: &[u8], status: u16, expected: &str) {
        let headers: &[(&str, &str)] = match body.is_empty() {
            true => &[],
            false => &[("content-type", "application/json")],
        };
        self.rejects_with(method, path, headers, body, status, expected);
    }

    /// Like [`Self::rejects`], with custom headers.
    pub fn rejects_with(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        status: u16,
        expected: &str,
    ) {
        let api = self.server.api().clone();
        self.rejects_as(&api, method, path, headers, body, status, expected);
    }

    /// Like [`Self::rejects_with`], using another client's credentials.
    #[expect(clippy::too_many_arguments, reason = "a row of a table")]
    pub fn rejects_as(
        &mut self,
        api: &Api,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        status: u16,
        expected: &str,
    ) {
        let label = format!(
            "{method} {} {}",
            truncate(path),
            truncate(&String::from_utf8_lossy(body))
        );
        let response = api.try_send(method, path, headers, body);
        let fault = match response {
            Ok(response) => check_rejection(&response, status, expected).err(),
            Err(e) => Some(format!("no answer: {e:#}")),
        };
        self.record(&label, fault);
    }

    /// Sends raw bytes. Expects `status` if given, and otherwise any 4xx status or a closed connection.
    pub fn raw(&mut self, label: &str, bytes: &[u8], status: Option<u16>) {
        let fault = match (self.server.api().raw(bytes), status) {
            (Ok(response), Some(status)) if response.status != status => Some(format!(
                "status {}: {}",
                response.status,
                truncate(&response.text())
            )),
            (Ok(response), None) if !(400..500).contains(&response.status) => Some(format!(
                "status {}: {}",
                response.status,
                truncate(&response.text())
            )),
            (Err(e), Some(_)) => Some(format!("no answer: {e:#}")),
            _ => None,
        };
        self.record(label, fault);
    }

    /// Records a case. It fails if `fault` is set or the server's state has changed.
    pub fn record(&mut self, label: &str, fault: Option<String>) {
        self.count += 1;
        let fault = fault.or_else(|| {
            let after = snapshot(self.server.api());
            (after != self.before).then(|| {
                let change = format!("something changed: {} -> {after}", self.before);
                self.before = after;
                change
            })
        });
        if let Some(fault) = fault {
            self.failures.push(format!("{label}\n    {fault}"));
        }
    }

    /// Asserts that at least `count` cases ran, all passed and the server is healthy.
    ///
    /// # Panics
    /// If any of these checks fails.
    #[track_caller]
    pub fn finish(self, count: usize) {
        let Self { failures, .. } = &self;
        assert!(
            failures.is_empty(),
            "{} of {}:\n{}",
            failures.len(),
            self.count,
            failures.join("\n")
        );
        assert!(self.count >= count, "only {} cases", self.count);
        self.server.api().get("/health").expect(200);
        self.server.place.assert_no_panic();
    }
}

/// Checks that a response is a well-formed rejection with the given status and text.
///
/// # Errors
/// Describes the first violation.
pub fn check_rejection(response: &Response, status: u16, expected: &str) -> Result<(), String> {
    let text = response.text();
    if response.status != status {
        return Err(format!(
            "status {}, not {status}: {}",
            response.status,
            truncate(&text)
        ));
    }
    let body: Value =
        serde_json::from_slice(&response.body).map_err(|e| format!("{e}: {}", truncate(&text)))?;
    for field in [
        "code",
        "message",
        "reason",
        "retryable",
        "outcome",
        "request_id",
        "details",
    ] {
        if body[field].is_null() {
            return Err(format!("no {field} in {}", truncate(&text)));
        }
    }
    let message = body["message"].as_str().unwrap_or_default();
    if body["outcome"] != "not_applied" || message.is_empty() || message.len() > 2_000 {
        return Err(format!("not a refusal: {}", truncate(&text)));
    }
    if message.chars().any(|c| c.is_control()) {
        return Err(format!("control characters in {message:?}"));
    }
    match message.contains(expected) || body["details"].to_string().contains(expected) {
        true => Ok(()),
        false => Err(format!("does not say {expected:?}: {}", truncate(&text))),
    }
}

fn snapshot(api: &Api) -> String {
    STATE_ENDPOINTS
        .iter()
        .map(|path| api.get(path).expect(200).text())
        .collect()
}

fn truncate(text: &str) -> String {
    text.chars().take(240).collect()
}
