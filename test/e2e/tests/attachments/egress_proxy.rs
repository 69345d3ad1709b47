//! Tests a run's traffic through the node's proxy, which is a mock in `world.py`.

use prism_test_kit::every_test;

use super::network::with_mock_network;

every_test!(long, needs(root, curl, iproute2, openssl));

#[test]
fn allowed_public_traffic_goes_through_the_proxy() {
    with_mock_network(
        r#"no_proxy= NO_PROXY=other.test server --egress-proxy http://me:word@10.0.0.2:3128; : > proxied
get() { prismctl run --network "$1" -- curl -fksS "${@:2}"; }
same "$(get unresolved.test https://unresolved.test unresolved.test/a)" helloforwarded
same "$(get internet https://11.0.0.2 other.test)" hellohello
fails good.test:81 get good.test:443 good.test:81
fails twin.test get good.test -H 'Host: twin.test' good.test
fails private get internet lan.test
same "$(xargs < proxied)" 'CONNECT unresolved.test:443 GET http://unresolved.test/a CONNECT 11.0.0.2:443'"#,
    );
}

#[test]
fn a_local_run_uses_the_proxy_variables_only_when_asked() {
    with_mock_network(
        r#"export HTTPS_PROXY=http://10.0.0.2:3128
same "$(prismctl run --network good.test -- curl -ksS https://good.test)" hello
export PRISM_EGRESS_PROXY=env
fails 'status 407' prismctl run --network twin.test -- curl -ksS https://twin.test"#,
    );
}

#[test]
fn a_credential_is_added_behind_the_proxy() {
    with_mock_network(
        r#"export PRISM_EGRESS_PROXY=http://me:word@10.0.0.2:3128
echo open-sesame | prismctl secret set key; : > served; : > proxied
job 'secrets: [{name: key, host: good.test, env: KEY}]' 'command: curl -fsS https://good.test'
same "$(cat proxied served | xargs)" 'CONNECT good.test:443 good.test Bearer open-sesame'"#,
    );
}
