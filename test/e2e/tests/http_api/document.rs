//! Checks `/openapi.json` against the server using generated clients and a fuzzer.

use prism_test_kit::{long, needs};

use super::{bash, without_network};

/// Generates a client and executes `run` in its directory. `run` must print the final status and
/// results of a job and a sweep.
fn check_generated_client(options: &str, run: &str) {
    bash(&format!(
        r#"export server=http://$address
JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 $tools/bin/openapi-generator-cli generate -i $server/openapi.json -o . -g {options} > ~/generator.log
same "$( ({run}) | xargs)" "COMPLETED 0 1 COMPLETED 7 8""#
    ));
}

#[test]
#[long]
#[needs(api_clients, curl, java)]
fn a_generated_python_client_works() {
    check_generated_client(
        "python",
        "PYTHONPATH=. $tools/bin/python $here/generated/main.py",
    );
}

#[test]
#[long]
#[needs(api_clients, curl, java, tsc)]
fn a_generated_typescript_client_works() {
    check_generated_client(
        "typescript-fetch",
        "cp $here/generated/main.ts . && tsc --target es2020 --module commonjs main.ts && node main.js",
    );
}

#[test]
#[long]
#[needs(api_clients, cargo, curl, java)]
fn a_generated_rust_client_works() {
    // Tests get a temporary home. Only rustup's cargo sets `CARGO_HOME`.
    let default_home = format!("{}/.cargo", option_env!("HOME").unwrap_or_default());
    let (cargo, home) = (
        env!("CARGO"),
        option_env!("CARGO_HOME").unwrap_or(&default_home),
    );
    let network = ["SSL_CERT_FILE", "HTTPS_PROXY", "https_proxy"]
        .map(|name| std::env::var(name).map_or(String::new(), |value| format!("{name}='{value}' ")))
        .concat();
    check_generated_client(
        "rust",
        // Reuse our lockfile to pin the shared dependencies.
        &format!("cp $here/generated/main.rs src; cp $here/../../../../Cargo.lock .
{network}PATH=$(dirname '{cargo}'):$PATH CARGO_HOME='{home}' CARGO_INCREMENTAL=0 cargo run -q -j1 --no-default-features -F tokio/macros,tokio/rt --config profile.dev.debug=false"),
    );
}

#[test]
#[needs(root, api_clients, iproute2)]
fn example_requests_are_accepted() {
    // These examples are expected to fail: the test has no archive, registry, Vault, second node (which would hold
    // the repository), remote cluster, revoked token, dashboard session, identity provider or `--serf`.
    without_network(
        r#"token=$(prismctl token create examples --role admin --allow routes)
$tools/bin/python $here/examples.py | tee /dev/stderr > refused; same "$(cut -d' ' -f1 refused | xargs)" "StackApply StackPlan AppApply AppDeployStart OrphanPause RouteLoginCreate OidcSet OidcGroupSet OidcLoginStart OidcLoginFinish ImageLoad ImageImport SecretLink ImagePull RepositoryPut RepositoryPassphrase VolumeBackup VolumeRestore VolumeMove VolumeBackupSchedule StackBackupSchedule ClusterBackupSchedule NodeMoveVolumes NodeRecover RemoteClusterPut PoolApply""#,
    );
}

#[test]
#[long]
#[needs(root, api_clients, curl, iproute2, jq)]
fn a_fuzzer_finds_no_undocumented_response() {
    without_network(
        r#"box; answers 200 sandboxes/box/exec -d '{"id": "first", "argv": ["echo"]}'
answers 201 sweeps -d '{"sweep": "box", "command": "printf \"{\\\"n\\\": %s}\" {x}; exit {x}", "space": {"x": [0, 1]}, "objective": {"minimize": "n"}}'; over box
answers 200 agents/box -X PUT -d '{"agent": "box", "external": true}'
export reader=$(prismctl token create reader --role viewer)
fuzz() {
    $tools/bin/schemathesis --config-file $here/schemathesis.toml run http://$address/openapi.json -H "authorization: Bearer $token" --seed 1 -n 8 --no-shrink \
        --phases fuzzing --suppress-health-check all --request-timeout 120 -c status_code_conformance,content_type_conformance,response_headers_conformance,response_schema_conformance "$@"
}
fuzz --include-method GET; fuzz --exclude-method GET
ends 1 grep 'status=500\|panicked' ~/server.log"#,
    );
}
