//! Tests that reused directories carry nothing from one unsandboxed task to the next.

use prism_test_kit::long;

#[test]
#[long]
fn every_short_unsandboxed_task_starts_in_empty_directories() {
    prism_e2e::TestEnv::new().bash(
        r#"cat > job.yaml <<'END'
job: short
isolation: none
array: 100
command:
  - sh
  - -c
  - |
    test ! -e mark && test ! -e "$TMPDIR/mark" && test "$HOME" -ef . || exit 1
    case {index} in *3) : > mark ;; *7) : > "$TMPDIR/mark" ;; esac
END
prismctl run job.yaml"#,
    );
}
