//! Tests dashboard login, request forgery protection, roles and proxies over HTTP.

mod permissions;
mod proxies;
mod sessions;

use prism_e2e::{Api, Server, SharedServer};
use serde_json::json;

static SERVER: SharedServer = SharedServer::new();

/// Creates a token that is named after its role.
fn with_role(server: &Server, role: &str) -> Api {
    let created = server
        .api()
        .post("/api/v1/tokens", &json!({"name": role, "role": role}));
    server
        .api()
        .with_token(created.expect(201).json()["token"].as_str())
}

fn token_form(api: &Api) -> String {
    format!("token={}", api.token.as_ref().expect("a token"))
}

/// Runs `prismctl open --print` and returns the link's path and query.
fn login_link(server: &Server, origin: &str) -> String {
    let url = server.ctl(&["open", "--print"]).expect(0).stdout;
    url.trim().strip_prefix(origin).expect(&url).to_owned()
}

/// Returns the path of the cookie that a login sets, without the final slash.
fn cookie_path(login: &prism_e2e::Response) -> String {
    let cookie = login.header("set-cookie").expect("a cookie");
    let path = cookie
        .split("; ")
        .find_map(|part| part.strip_prefix("Path="));
    path.expect("a path").trim_end_matches('/').to_owned()
}

/// Returns the text between each `start` and the next double quote.
fn attributes<'a>(html: &'a str, start: &str) -> Vec<&'a str> {
    html.split(start)
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
        .collect()
}
