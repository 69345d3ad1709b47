//! Tests the `DEBUG` variable.

use prism_test_kit::long;

#[test]
#[long]
fn debug_true_turns_on_debug_logs() {
    prism_e2e::TestEnv::new().bash(
        r#"DEBUG=true prismd dev --data-dir="$XDG_DATA_HOME/dev" --api=127.0.0.1:0 &> log &
soon prismctl --context dev info
soon grep 'DEBUG.*request' log
DEBUG=true prismctl --context dev node ls 2> said; grep 'answered in' said
DEBUG='app:*' prismctl --context dev node ls 2> said; ends 1 grep 'answered in' said"#,
    );
}
