//! Tests local runs while a server is configured.

use prism_e2e::Server;
use prism_test_kit::long;

#[test]
#[long]
fn cancel_rejects_a_name_active_both_locally_and_on_the_server() {
    Server::start().bash(
        r#"theirs=$(prismctl job submit --name fit -- sleep 900)
prismctl run --local --name fit -- 'echo up; sleep 900' >out & soon grep up out
fails 'is both a local run' prismctl job cancel fit
prismctl job cancel $theirs; ends 1 prismctl job wait $theirs
prismctl job cancel fit; ends 1 wait $!"#,
    );
}

#[test]
#[long]
fn local_runs_are_read_and_waited_for_with_the_servers_jobs() {
    Server::start().bash(r#"echo '{job: here, group: g, array: 2, command: "echo {index}"}' >a.yaml; prismctl run --local a.yaml
prismctl job submit --name there -- true
prismctl job wait there here; prismctl job wait here there; prismctl job wait --group g
same "$(prismctl job logs here.1)" 1"#);
}

#[test]
#[long]
fn a_local_run_is_not_resumed_after_the_server_completed_the_same_job() {
    Server::start_with(&["--allow-plain"]).bash(r#"mkdir v; echo old >v/in
echo '{job: a, array: 2, concurrency: 1, volumes: [v], command: "touch v/{index}; grep new v/in || { echo old; sleep {index}00; }"}' >a.yaml
prismctl run --local a.yaml & soon test -e v/1; soon prismctl job get a; kill $!; ends 130 wait $!
echo new >v/in; prismctl run --context dev a.yaml
same "$(prismctl run a.yaml | grep -c 'COMPLETED.* new')" 2"#);
}

#[test]
#[long]
fn local_and_server_runs_supersede_each_others_failed_runs() {
    Server::start_with(&["--allow-plain"]).bash(r#"mkdir v
night() { echo $1 >v/day; prismctl run $2 --name $name --array 2 --volume v -- 'cat v/day; test $(cat v/day){index} != mon1'; }
name=a; ends 3 night mon ''; night tue --local; same "$(night wed '' | grep -c ' wed$')" 2
name=b; ends 3 night mon --local; night tue ''; same "$(night wed --local | grep -c ' wed$')" 2"#);
}

#[test]
fn a_stuck_earlier_run_is_reported_and_not_reattached() {
    Server::start_with(&["--allow-plain"]).bash(r#"mkdir v; words=(--cpu 100m --volume v -- 'if mkdir v/first; then echo up; sleep 900; fi')
prismctl run "${words[@]}" >out & soon grep up out; kill $!; ends 130 wait $!
prismctl run --new "${words[@]}"; prismctl run "${words[@]}" 2>said; grep 'an earlier run is still active' said"#);
}
