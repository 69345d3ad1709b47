//! The `command` provider, with the program in `examples/pool-provider`.

use prism_e2e::{Server, TestEnv, cluster};
use prism_test_kit::assert_contains;
use serde_json::{Value, json};

use super::{
    apply, finishes_and_shrinks, machines, pause_message, pool_spec, set_secret, start_server,
    submit_large_job,
};

/// Adds a credential check to the example.
const PROVIDER: &str = r#"
if [ "$API_KEY" = valid-key ]; then exec python3 "$1"; fi
echo "{\"refused\": \"the key $API_KEY was revoked\"}"
"#;

fn spec(server: &Server) -> Value {
    let example = TestEnv::repo("examples/pool-provider/provider.py");
    let settings = json!({
        "run": ["sh", server.place.write("provider.sh", PROVIDER), example],
        "env": {"MACHINES_DIR": server.place.work()},
        "secrets": {"API_KEY": "cloud-key"},
    });
    pool_spec(server, "command", settings)
}

#[test]
fn a_large_job_grows_the_pool_which_then_shrinks_to_zero() {
    let server = start_server();
    set_secret(&server, "cloud-key", "valid-key");
    apply(&server, &spec(&server));
    assert!(machines(&server).is_empty());
    finishes_and_shrinks(&server, &submit_large_job(&server));
}

#[test]
fn wrong_credentials_pause_the_pool_with_the_providers_message() {
    let server = start_server();
    // A secret of the pool's `secret_namespace` also reaches the provider.
    server
        .place
        .ctl_with(b"old-key", &["secret", "set", "cloud-key"])
        .expect(0);
    apply(&server, &spec(&server));
    submit_large_job(&server);
    let message = pause_message(&server);
    assert_contains!(message, "the key [redacted] was revoked");
    assert_eq!(cluster::nodes(&server).len(), 1);
}
