//! Tests that `run` keeps a result that it could not write.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::every_test;

every_test!(long);

const WRITE_FAILS: &str = r#"
echo '{job: a, command: "echo 1 > model", outputs: [model]}' > a.yaml
count() { prismctl job ls -o ndjson | wc -l; }
closed() { python3 -c 'import os, sys; os.dup2(os.pipe()[1], 1); os.execvp("prismctl", sys.argv)' "$@"; }
touch prism-outputs; ends 3 prismctl run a.yaml; rm prism-outputs
ends 1 prismctl run a.yaml -o json > /dev/full
closed run a.yaml 2> said; grep 'result is saved' said
prismctl run a.yaml > out; grep COMPLETED out; same "$(count)" 1
prismctl run a.yaml; same "$(count)" 2
"#;

#[test]
fn a_local_result_is_kept_until_it_is_written() {
    TestEnv::new().bash(WRITE_FAILS);
}

#[test]
fn a_result_on_a_server_is_kept_until_it_is_written() {
    Server::start().bash(WRITE_FAILS);
}

#[test]
fn a_result_that_was_read_in_part_is_not_reused() {
    Server::start().bash(
        r#"for _ in 1 2; do prismctl run --array 2 -- true | head -c 1; done
same "$(prismctl job ls -o ndjson | wc -l)" 2"#,
    );
}
