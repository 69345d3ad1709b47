//! Tests `prismctl workload` against real nodes. Tests that need images are in `docker`.

mod any_kind;
mod inputs;
mod logs;
mod reach;
mod rollouts;
mod scaling;

use prism_e2e::{Leftovers, Server, TestEnv};
use prism_test_kit::{every_test, long};

every_test!(also_with_remote_cli, also_as_user);

/// Prepends the shell helpers.
pub(crate) fn script(lines: &str) -> String {
    let repo = format!("repo='{}'\n", TestEnv::repo("."));
    [
        include_str!("operations/machines.sh"),
        include_str!("workloads/helpers.sh"),
        &repo,
        lines,
    ]
    .concat()
}

fn start_node() -> Server {
    Server::start_with(&["--allow-plain", "--pressure-threshold=1"])
}

/// Stops the server and checks that no process, mount or cgroup remains.
pub(crate) fn assert_clean_stop(server: &mut Server) {
    let mut leftovers = Leftovers::default();
    leftovers.record(&server.place);
    server.stop().expect(0);
    leftovers.assert_none(&server.place);
    server.place.assert_no_panic();
}

pub(crate) fn on_one_node(lines: &str) {
    let server = start_node();
    server.bash(&script(lines));
    server.place.assert_no_panic();
}

/// Starts the server `s1`, which becomes the current context.
fn in_cluster(lines: &str) {
    let start = "short_timeouts; first; export XDG_CONFIG_HOME=$PWD/s1; healthy s1 s1";
    TestEnv::new().bash(&script(&format!("{start}\n{lines}")));
}

#[test]
fn a_workload_is_applied_updated_and_removed_without_leftovers() {
    let mut server = start_node();
    server.bash(&script(
        r#"version() { apply "command: 'echo out $1; echo err $1 >&2; exec $nap'"; }
says 'created \(revision 1\)' version 1; before=$(naps)
says 'unchanged \(revision 1\)' version 1; same "$(naps)" "$before"
says '^web +RUNNING +1/1' wl ls; same "$(logs)" $'out 1\nerr 1'
says 'updated \(revision 2\)' version 2; lacks "^$before$" naps
same "$(logs)" $'out 1\nerr 1\nout 2\nerr 2'
says RUNNING prismctl explain web; says workload.updated prismctl events --subject web"#,
    ));
    let mut leftovers = Leftovers::default();
    leftovers.record(&server.place);
    server.ctl(&["workload", "rm", "web"]).expect(0);
    server.ctl(&["workload", "get", "web"]).expect(1);
    server.stop().expect(0);
    leftovers.assert_none(&server.place);
}

#[test]
fn followed_logs_cover_replicas_restarts_and_replacements() {
    on_one_node(
        r#"apply "replicas: 2, command: 'echo one; exec $nap'"
wl logs web -f > followed & follower=$!
soon says '^2$' grep -c one followed; kill $(naps); soon says '^4$' grep -c one followed
apply "replicas: 2, command: 'echo two; exec $nap'"; soon says '^2$' grep -c two followed
same "$(logs --slot 1 --tail 1)" two; wl rm web; wait $follower
same "$(sort followed | xargs)" '[0] one [0] one [0] two [1] one [1] one [1] two'"#,
    );
}

#[test]
fn a_crashing_program_fails_the_apply_and_restarts_with_backoff() {
    on_one_node(
        r#"ends 1 apply "command: 'echo starting; echo no database >&2; exit 7'" 2> error
says '^ *starting' cat error; says '^ *no database' cat error
soon says 'RESTARTING +unchecked +[3-9] .*next start at' wl get web
[ "$(logs | grep -c starting)" -ge 3 ]; wl rm web"#,
    );
}

#[test]
fn exec_passes_input_output_and_the_exit_code_of_one_replica() {
    on_one_node(
        r#"apply "replicas: 2, command: exec $nap"
same "$(wl exec web --slot 1 -- printenv PRISM_SLOT)" 1
same "$(echo hello | wl exec -i web -- cat)" hello
ends 7 in_web 'exit 7'; wl rm web"#,
    );
}

#[test]
fn a_stopped_workload_starts_again_with_its_files() {
    on_one_node(
        r#"apply "command: 'echo run >> runs; exec $nap'"
wl stop web; has status STOPPED; ends 1 naps
wl start web; soon naps; same "$(in_web 'cat runs' | xargs)" 'run run'
has revision 1; wl rm web"#,
    );
}

#[test]
fn a_failed_health_check_restarts_the_instance() {
    on_one_node(
        r#"mkdir -m 755 flags; touch flags/ok
check='health: {command: test -e /flags/ok, interval: 100ms}'
apply "command: exec $nap, volumes: ['flags:/flags:ro'], $check"; before=$(naps)
rm flags/ok; soon lacks "^$before$" naps; touch flags/ok
soon says 'RUNNING +healthy +[1-9]' wl get web; wl rm web"#,
    );
}

#[test]
fn the_namespace_flag_overrides_the_file() {
    on_one_node(
        r#"prismctl namespace create a; prismctl namespace create b
apply "namespace: a, command: exec $nap" --namespace b
ends 1 wl get web --namespace a; wl rm web --namespace b"#,
    );
}

#[test]
fn apply_reports_why_an_instance_is_pending() {
    in_cluster(
        r#"prismctl node cordon s1; ends 124 apply "command: exec $nap" --queue --time-limit 100ms
apply "command: exec $nap" --queue 2> notes & applying=$!
soon grep 'waiting: .*cordon' notes; prismctl node uncordon s1; wait $applying; wl rm web"#,
    );
}

#[test]
fn an_instance_keeps_its_process_when_prismd_is_killed() {
    in_cluster(
        r#"up() { apply "command: 'echo up; exec $nap'"; }
up; before=$(naps); crash s1; serve s1; soon logs; says unchanged up
same "$(naps)" "$before"; same "$(logs)" up
kill $before; soon says 'RUNNING +unchecked +1 ' wl get web
wl rm web; ends 1 naps"#,
    );
}

#[test]
fn an_instance_moves_off_a_lost_node_and_the_old_copy_stops_on_its_return() {
    in_cluster(
        r#"worker s1 w1; prismctl node cordon s1; apply "command: exec $nap"; old=$(naps)
prismctl node uncordon s1; crash w1
soon says 'RUNNING .* s1 ' wl get web; soon says '^2$' eval 'naps | wc -l'; new=$(naps | grep -vx $old)
start w1 --role=worker; soon lacks "^$old$" naps; same "$(naps)" "$new"; wl rm web"#,
    );
}

#[test]
fn a_tcp_check_passes_only_on_an_open_port() {
    on_one_node(
        r#"listen() { apply "command: exec python3 -m http.server -b 127.0.0.1 8000, health: {$1}"; }
listen 'tcp: 8000'; says 'RUNNING +healthy' wl get web
ends 1 listen 'tcp: 8001, interval: 100ms'; wl rm web"#,
    );
}

#[test]
fn an_instance_that_prismd_end_stopped_returns_at_the_next_start() {
    in_cluster(
        r#"apply "command: exec $nap"; halt s1; prismd end --data-dir=s1/data; ends 1 naps
serve s1; soon naps; soon wl rm web"#,
    );
}

#[test]
fn a_removed_node_does_not_restart_its_instances() {
    in_cluster(
        r#"worker s1 w1; prismctl node cordon s1; apply "command: exec $nap"
crash w1; offline s1 w1; prismctl node rm w1
start w1; soon ends 1 naps; sleep 1; ends 1 naps"#,
    );
}

#[test]
fn a_restarted_instance_shows_its_last_exit() {
    on_one_node(
        r#"apply "command: exec $nap"; kill -9 $(naps)
soon says 'RUNNING +unchecked +1 .*last exit: ' wl get web; wl rm web"#,
    );
}

#[test]
fn rm_reports_a_volume_on_an_offline_node() {
    in_cluster(
        r#"prismctl node cordon s1; worker s1 w1
apply "command: exec $nap, volumes: [{name: db, size: 1Mi, keep: true}]"
wl stop web; crash w1; offline s1 w1
ends 1 wl rm web --volumes 2> error; says 'volume db on node w1: the node is offline' cat error
wl rm web"#,
    );
}

#[test]
#[long]
fn an_instance_and_its_exec_each_take_a_thousand_variables() {
    on_one_node(
        r#"flags=$(seq -f '--env V%g=x' 1000)
prismctl sandbox create --name box $flags
same "$(prismctl sandbox exec ${flags//V/W} box -- env | grep -c '^[VW][0-9]*=x$')" 2000"#,
    );
}
