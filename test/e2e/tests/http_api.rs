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
#[path = "http_api/subjects.rs"]
mod subjects;
#[path = "http_api/webhooks.rs"]
mod webhooks;

/// Starts a server at `$api`; the programs of the folder `http_api` are in `$here`.
const WORDS: &str = concat!(
    "here='",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/http_api'\n",
    include_str!("http_api/words.sh")
);

fn bash(lines: &str) {
    prism_e2e::Place::new().bash(&[WORDS, lines].concat());
}

/// For requests that name any host: there is only a loopback of their own. Needs root.
fn without_network(lines: &str) {
    let place = prism_e2e::Place::new();
    place.write(
        "../home/lines",
        [prism_e2e::SHELL_WORDS, "ip link set lo up\n", WORDS, lines].concat(),
    );
    place.bash("unshare --net bash ~/lines");
}
