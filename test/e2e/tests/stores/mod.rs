//! Tests against real Vault and MinIO servers, each in a network namespace with only loopback.

use std::path::Path;

use prism_e2e::TestEnv;
use prism_e2e::net::{connect_machines, run_in_netns};

const VAULT: &[&str] = &["/opt/prism-test/servers/bin/vault", "/usr/bin/openssl"];
const MINIO: &[&str] = &[
    "/opt/prism-test/servers/bin/minio",
    "/opt/prism-test/moto/bin/python",
];

/// Runs the function of `script` that has the test's name.
fn run(programs: &[&str], script: &str, test: &str) {
    if let Some(missing) = programs.iter().find(|path| !Path::new(path).exists()) {
        prism_test_kit::skip!("no {missing}; sudo scripts/setup-test-host installs it");
    }
    run_in_netns(&format!("stores::{test}"), || {
        connect_machines(&[], "ip link set lo up").expect("loopback starts");
        let env = TestEnv::new();
        let guide = std::fs::read(TestEnv::repo("docs/how-to/vault.md")).expect("the guide exists");
        env.write("vault.md", guide);
        env.bash(&[include_str!("../projects/words.sh"), script, test].concat());
        String::new()
    });
}

#[test]
fn the_vault_guide_issues_and_rotates_certificates() {
    run(
        VAULT,
        include_str!("vault.sh"),
        "the_vault_guide_issues_and_rotates_certificates",
    );
}

#[test]
fn grpc_works_with_certificates_from_vault() {
    run(
        &[VAULT, &["/opt/prism-test/tools/bin/grpcurl"]].concat(),
        include_str!("vault.sh"),
        "grpc_works_with_certificates_from_vault",
    );
}

#[test]
fn vault_is_verified_with_the_system_roots() {
    run(
        VAULT,
        include_str!("vault.sh"),
        "vault_is_verified_with_the_system_roots",
    );
}

#[test]
fn secrets_are_read_from_the_same_paths_as_vault_kv() {
    run(
        VAULT,
        include_str!("vault.sh"),
        "secrets_are_read_from_the_same_paths_as_vault_kv",
    );
}

#[test]
fn a_prefix_names_the_same_objects_as_in_boto() {
    run(
        MINIO,
        include_str!("minio.sh"),
        "a_prefix_names_the_same_objects_as_in_boto",
    );
}

#[test]
fn objects_under_the_encoded_prefix_stay_readable() {
    run(
        MINIO,
        include_str!("minio.sh"),
        "objects_under_the_encoded_prefix_stay_readable",
    );
}

#[test]
fn minio_verifies_single_and_multipart_uploads() {
    run(
        MINIO,
        include_str!("minio.sh"),
        "minio_verifies_single_and_multipart_uploads",
    );
}
