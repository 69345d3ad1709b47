//! Uses the dashboard over HTTP, like a script that sends the cookie with every request.

use crate::{Api, Response};

/// A dashboard user.
#[derive(Clone, Debug)]
pub struct Visitor {
    /// The server, without a token.
    pub api: Api,
    /// Value of the `Cookie` header.
    pub cookie: String,
}

impl Visitor {
    /// A visitor who has not logged in.
    pub fn anonymous(api: &Api) -> Self {
        Self {
            api: api.with_token(None),
            cookie: String::new(),
        }
    }

    /// Logs in with the token of `api`, and panics if that fails.
    #[track_caller]
    pub fn log_in(api: &Api) -> Self {
        let form = format!("token={}", api.token.as_deref().expect("a token"));
        Self::after(
            api,
            &Self::anonymous(api).post("/ui/login", &form).expect(303),
        )
    }

    /// A visitor with the cookie that a response sets.
    #[track_caller]
    pub fn after(api: &Api, login: &Response) -> Self {
        let cookie = login
            .header("set-cookie")
            .and_then(|text| text.split(';').next());
        Self {
            api: api.with_token(None),
            cookie: cookie.expect("a cookie").to_owned(),
        }
    }

    /// Loads a page.
    #[track_caller]
    pub fn get(&self, path: &str) -> Response {
        self.send("GET", path, &[], "")
    }

    /// Sends a URL-encoded form from the dashboard's own origin.
    #[track_caller]
    pub fn post(&self, path: &str, form: &str) -> Response {
        let origin = format!("http://{}", self.api.address);
        self.send("POST", path, &[("origin", origin.as_str())], form)
    }

    /// Sends a multipart form from the dashboard's own origin.
    #[track_caller]
    pub fn post_multipart(&self, path: &str, boundary: &str, form: &str) -> Response {
        let origin = format!("http://{}", self.api.address);
        let content_type = format!("multipart/form-data; boundary={boundary}");
        let headers = [("origin", &*origin), ("content-type", &*content_type)];
        self.send("POST", path, &headers, form)
    }

    /// Sends a request whose `headers` override the defaults.
    #[track_caller]
    pub fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let mut all = vec![
            ("accept", "text/html"),
            ("content-type", "application/x-www-form-urlencoded"),
            ("cookie", self.cookie.as_str()),
        ];
        all.retain(|(name, _)| headers.iter().all(|(given, _)| given != name));
        all.extend_from_slice(headers);
        self.api.send(method, path, &all, body.as_bytes())
    }
}
