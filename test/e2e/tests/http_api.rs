//! Tests API compatibility with common clients, proxies and browsers.

mod bodies;
mod browser;
mod document;
mod filters;
mod streams;
mod subjects;
mod webhooks;

/// Starts a server at `$api`; the programs of the folder `http_api` are in `$here`.
const WORDS: &str = concat!(
    "here='",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/http_api'\n",
    include_str!("http_api/words.sh")
);

fn bash(lines: &str) {
    prism_e2e::TestEnv::new().bash(&[WORDS, lines].concat());
}

/// For requests that name any host: there is only a loopback of their own. Needs root.
fn without_network(lines: &str) {
    let place = prism_e2e::TestEnv::new();
    place.write(
        "../home/lines",
        [prism_e2e::SHELL_WORDS, "ip link set lo up\n", WORDS, lines].concat(),
    );
    place.bash("unshare --net bash ~/lines");
}
