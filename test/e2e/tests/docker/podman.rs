//! Runs the Docker driver on Podman's compatible API.

use prism_e2e::TestEnv;
use prism_test_kit::{long, needs};

const PREFIX: &str = "/opt/prism-test/servers";

#[test]
#[long]
#[needs(curl, openssl, podman)]
fn a_tag_follows_the_registry_until_it_is_rebuilt() {
    TestEnv::new().bash(&format!(
        r#"unshare --net --mount --pid --fork --kill-child --mount-proc bash "{}" {PREFIX}"#,
        TestEnv::repo("test/e2e/tests/docker/podman.sh")
    ));
}
