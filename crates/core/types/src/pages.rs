//! The HTTP requests that show whether an instance can serve visitors, and their answers.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The way in which visitors reach a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PageAccess {
    /// A published port, which adds no headers.
    Published,
    /// A route without TLS.
    Http,
    /// A route with TLS.
    Https,
}

/// A visitor's `GET` request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PageRequest {
    /// The way to the instance.
    pub access: PageAccess,
    /// The `Host` header.
    pub host: String,
    /// Whether visitors use other hosts, as with a wildcard route. The program may reject this one.
    pub is_host_guessed: bool,
    /// The requested path.
    pub path: String,
    /// The port inside the instance.
    pub port: u16,
    /// Whether the connection starts with a PROXY protocol header.
    pub proxy_protocol: bool,
}

impl PageRequest {
    /// Whether both requests are for the same route, or both for the published port.
    pub fn is_same_page(&self, other: &Self) -> bool {
        match [self, other].map(|request| request.access == PageAccess::Published) {
            [false, false] => self.host == other.host && self.path == other.path,
            [first, second] => first && second,
        }
    }
}

impl fmt::Display for PageRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.access {
            PageAccess::Https => "https",
            PageAccess::Published | PageAccess::Http => "http",
        };
        write!(f, "GET {scheme}://{}{}", self.host, self.path)
    }
}

/// The outcome of a [`PageRequest`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PageAnswer {
    /// The request has not been sent yet.
    #[default]
    Pending,
    /// The port accepts no connection from the proxy.
    Unreachable,
    /// The connection closed or timed out before a response.
    NoResponse,
    /// The program answered in another protocol.
    NotHttp,
    /// The status of the response.
    Status(u16),
}

impl PageAnswer {
    /// Whether a program may answer like this only because it is still starting.
    pub const fn suggests_startup(self) -> bool {
        !matches!(self, Self::NotHttp | Self::Status(..=501 | 505..))
    }

    /// The status, if there was an HTTP response.
    pub const fn status(self) -> Option<u16> {
        match self {
            Self::Status(status) => Some(status),
            _ => None,
        }
    }
}

/// A request and its latest answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PageResult {
    /// The request.
    pub request: PageRequest,
    /// The answer.
    pub answer: PageAnswer,
}

/// A page that the stable revision answered, and that a new revision must therefore answer too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedPage {
    /// The request.
    pub request: PageRequest,
    /// The stable revision's status.
    pub status: u16,
}

impl ExpectedPage {
    /// Whether `answer` is no worse than the stable revision's. Programs reject a `Host` with 400
    /// or 421. Other client errors may be intended, as when a revision adds a login.
    pub const fn accepts(&self, answer: PageAnswer) -> bool {
        match answer.status() {
            None => false,
            Some(500..) => self.status >= 500,
            Some(400 | 421) => self.status >= 400 || self.request.is_host_guessed,
            Some(_) => true,
        }
    }

    /// Describes the request and both revisions' answers.
    pub fn describe(&self, answer: PageAnswer) -> String {
        let outcome = match answer {
            PageAnswer::Status(status) => format!("returned status {status}"),
            PageAnswer::NotHttp => "got a response that is not HTTP".to_owned(),
            PageAnswer::Pending | PageAnswer::NoResponse => "got no response".to_owned(),
            PageAnswer::Unreachable => format!(
                "could not connect to port {} (listen on 0.0.0.0)",
                self.request.port
            ),
        };
        format!(
            "{} {outcome}, but the stable revision returned {}",
            self.request, self.status
        )
    }
}
