//! Runs the Docker driver on Podman's compatible API.

use std::path::Path;

use prism_e2e::TestEnv;

const PREFIX: &str = "/opt/prism-test/servers";

#[test]
fn a_tag_follows_the_registry_until_it_is_rebuilt() {
    if !Path::new(PREFIX).join("bin/podman").exists() {
        prism_test_kit::skip!("Podman is missing; run `scripts/setup-test-host`");
    }
    TestEnv::new().bash(&format!(
        r#"unshare --net --mount --pid --fork --kill-child --mount-proc bash "{}" {PREFIX}"#,
        TestEnv::repo("test/e2e/tests/docker/podman.sh")
    ));
}
