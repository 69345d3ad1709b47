//! Tests against real Vault and MinIO servers, each in a network namespace with only loopback.

use prism_e2e::TestEnv;
use prism_e2e::net::{connect_machines, run_in_netns};
use prism_test_kit::{every_test, needs};

every_test!(group(networks), long, needs(root, iproute2));

/// Runs the function of `script` that has the test's name.
fn run(script: &str, test: &str) {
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
#[needs(openssl, vault)]
fn the_vault_guide_issues_and_rotates_certificates() {
    run(
        include_str!("vault.sh"),
        "the_vault_guide_issues_and_rotates_certificates",
    );
}

#[test]
#[needs(grpcurl, openssl, vault)]
fn grpc_works_with_certificates_from_vault() {
    run(
        include_str!("vault.sh"),
        "grpc_works_with_certificates_from_vault",
    );
}

#[test]
#[needs(openssl, vault)]
fn vault_is_verified_with_the_system_roots() {
    run(
        include_str!("vault.sh"),
        "vault_is_verified_with_the_system_roots",
    );
}

#[test]
#[needs(openssl, vault)]
fn secrets_are_read_from_the_same_paths_as_vault_kv() {
    run(
        include_str!("vault.sh"),
        "secrets_are_read_from_the_same_paths_as_vault_kv",
    );
}

#[test]
#[needs(minio, moto)]
fn a_prefix_names_the_same_objects_as_in_boto() {
    run(
        include_str!("minio.sh"),
        "a_prefix_names_the_same_objects_as_in_boto",
    );
}

#[test]
#[needs(minio, moto)]
fn objects_under_the_encoded_prefix_stay_readable() {
    run(
        include_str!("minio.sh"),
        "objects_under_the_encoded_prefix_stay_readable",
    );
}

#[test]
#[needs(minio, moto)]
fn minio_verifies_single_and_multipart_uploads() {
    run(
        include_str!("minio.sh"),
        "minio_verifies_single_and_multipart_uploads",
    );
}
