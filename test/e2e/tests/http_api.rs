//! Tests API compatibility with common clients, proxies and browsers.

mod bodies;
mod browser;
mod document;
mod filters;
mod streams;
mod subjects;
mod webhooks;

use prism_test_kit::every_test;

every_test!(group(clients));

/// Bash prelude that starts a server at `$api`. `$here` is the `http_api` directory, which holds the helper programs.
const PRELUDE: &str = concat!(
    "here='",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/http_api'\n",
    include_str!("http_api/words.sh")
);

fn bash(script: &str) {
    prism_e2e::TestEnv::new().bash(&[PRELUDE, script].concat());
}

/// Runs a script in a network namespace with only a loopback, for requests that may name arbitrary
/// hosts. Requires root.
fn without_network(script: &str) {
    let env = prism_e2e::TestEnv::new();
    env.write(
        "../home/lines",
        [
            prism_e2e::SHELL_PRELUDE,
            "ip link set lo up\n",
            PRELUDE,
            script,
        ]
        .concat(),
    );
    env.bash("unshare --net bash ~/lines");
}
