//! Tests failed rollouts and hooks.

use super::on_one_node;

#[test]
fn a_failed_rollout_prints_the_check_and_the_output_and_keeps_the_old_process() {
    on_one_node(
        r#"apply "command: exec $nap"; before=$(naps)
ends 1 apply "command: 'echo no database; exec sleep 600', health: {tcp: 8123, interval: 300ms}" 2> error
says 8123 cat error; says 'no database' cat error
soon has rollout.phase ROLLED_BACK; has rollout.failure.reason unhealthy; has revision 1
same "$(naps)" "$before"; wl rm web"#,
    );
}

#[test]
fn an_invalid_spec_is_refused_with_its_line_and_changes_nothing() {
    on_one_node(
        r#"apply "command: exec $nap"; before=$(naps)
printf 'workload: web\ncommand: sleep 1\nreplicas: many\n' > bad.yaml
ends 2 wl apply bad.yaml 2> error; says 'bad.yaml:3' cat error; says replicas cat error
has revision 1; same "$(naps)" "$before"; wl rm web"#,
    );
}

#[test]
fn the_hook_runs_once_per_revision_before_its_replicas() {
    on_one_node(
        r#"mkdir -m 777 data
version() {
    apply "replicas: 2, env: {V: v$1}, volumes: ['data:/data'], command: 'echo run-\$V >> /data/log; exec $nap',
        update: {before: [sh, -c, 'echo hook-\$V >> /data/log']}"
}
version 1; version 1; version 2
soon says '^hook-v1 run-v1 run-v1 hook-v2 run-v2 run-v2$' xargs -a data/log; wl rm web"#,
    );
}

#[test]
fn a_failed_hook_stops_the_rollout_and_prints_its_output() {
    on_one_node(
        r#"apply "command: exec $nap"; before=$(naps)
fails 'table 42 is locked' apply "command: exec $nap, env: {TABLE: '42'}, update: {before: [sh, -c, 'echo table \$TABLE is locked; exit 3']}"
has rollout.failure.reason hook_failed; same "$(naps)" "$before"; wl rm web"#,
    );
}

#[test]
fn apply_stops_waiting_for_a_rollback_that_cannot_finish() {
    on_one_node(
        r#"mkdir -m 755 flags; touch flags/ok
fields="command: 'test -e /flags/ok && exec $nap', volumes: ['flags:/flags:ro'], update: {order: stop-first}"
apply "$fields"; rm flags/ok
ends 1 apply "$fields, env: {A: b}" --time-limit 15s 2> error
says 'the rollback to revision 1 has not finished' cat error; wl rm web"#,
    );
}
