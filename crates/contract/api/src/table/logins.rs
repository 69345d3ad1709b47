//! Routes for the caller's identity, dashboard sessions and login links.

use prism_types::Noun;

use crate::route::{Method, Op, Route, json};
use crate::row::{get, post, row};
use crate::{CallerView, LoginLink, SandboxKey, SessionCreated};

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::CallerGet,
        "/api/v1/caller",
        Noun::Tokens,
        "Get the caller's name, role and scope",
    )
    .for_any_token()
    .answers(json::<CallerView>()),
    get(
        Op::SandboxKeyGet,
        "/api/v1/caller/sandbox-key",
        Noun::Tokens,
        "Get the key from which the E2B API derives the caller's sandbox tokens",
    )
    .for_any_token()
    .answers(json::<SandboxKey>()),
    post(
        Op::LoginLinkCreate,
        "/api/v1/login-links",
        Noun::Tokens,
        "Create a single-use dashboard login link. Every request creates a new link",
    )
    .for_any_token()
    .created()
    .answers(json::<LoginLink>()),
    post(
        Op::SessionCreate,
        "/api/v1/sessions",
        Noun::Tokens,
        "Start a dashboard session. Every request starts a new session",
    )
    .for_any_token()
    .created()
    .answers(json::<SessionCreated>()),
    row(
        Method::Delete,
        Op::SessionDelete,
        "/api/v1/sessions",
        Noun::Tokens,
        "End all dashboard sessions and login links of the calling token",
    )
    .for_any_token(),
];
