//! Promise: programs get on with the API by the clients, proxies and browsers that they have.

#[path = "http_api/bodies.rs"]
mod bodies;
#[path = "http_api/browser.rs"]
mod browser;
#[path = "http_api/document.rs"]
mod document;
#[path = "http_api/filters.rs"]
mod filters;
#[path = "http_api/streams.rs"]
mod streams;
#[path = "http_api/webhooks.rs"]
mod webhooks;

/// Runs lines beside a server at `$api`; the programs of the folder `http_api` are in `$here`.
fn bash(lines: &str) {
    let here = concat!("here='", env!("CARGO_MANIFEST_DIR"), "/tests/http_api'\n");
    prism_e2e::Place::new().bash(&[here, include_str!("http_api/words.sh"), lines].concat());
}
