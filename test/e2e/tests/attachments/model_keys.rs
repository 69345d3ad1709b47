//! Tests that the key of a model API reaches its server, and nothing inside the sandbox.

use prism_test_kit::every_test;

use super::network::with_mock_network;

every_test!(needs(root, curl, iproute2, openssl));

#[test]
fn a_sandbox_and_its_forks_call_with_a_key_that_they_cannot_read() {
    with_mock_network(
        r#"server; echo open-sesame | prismctl secret set key
sb create --name box --model-api openai=https://good.test/v1,secret=key; : > served
call() { sb exec "$1" -- sh -c 'curl -fsS -H "Authorization: Bearer $OPENAI_API_KEY" $OPENAI_BASE_URL/models'; }
fork=$(sb fork box); call box; call $fork; sb stop box; sb start box; call box
same "$(uniq -c served | xargs)" '3 good.test Bearer open-sesame'
inside '{ env; cat /proc/self/environ; grep -rsa open- /run /tmp /dev/shm /etc || true; } | rev' > seen
grep -qa msirp-yb-dedda seen; ends 1 grep -a emases seen
sb rm box; sb rm $fork"#,
    );
}

#[test]
fn a_local_run_names_its_missing_key_and_masks_it() {
    with_mock_network(
        r#"run() { prismctl run --python none --model-api anthropic -- "$@"; }
fails 'prismctl secret set anthropic-api-key --local' run true
echo open-sesame | prismctl secret set anthropic-api-key --local
same "$(run 'echo $ANTHROPIC_API_KEY ${ANTHROPIC_BASE_URL:-default} open-sesame')" 'added-by-prism default ***********'"#,
    );
}
