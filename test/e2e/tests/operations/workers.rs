//! Tests removing, replacing, forgetting and relabelling workers.
//!
//! Most shell helpers are in `machines.sh`: `first` bootstraps server `s1`, `on NODE` runs
//! `prismctl` against a node, and `door NODE` prints its join address. `says` and `lacks` assert
//! that a command's output does or does not match a pattern, and `soon` retries until success.

use prism_test_kit::{long, needs};

use super::run;

#[test]
#[long]
fn a_worker_removed_while_offline_stops_its_tasks_on_return() {
    run(r#"short_timeouts; first; worker s1 w1; on s1 node cordon s1
submit s1 -- sleep "600.$$"; soon find-pids -x "sleep 600.$$"
crash w1; offline s1 w1; on s1 node rm w1
start w1; soon ends 1 find-pids -x "sleep 600.$$""#);
}

#[test]
fn a_new_worker_can_take_the_name_of_an_offline_one() {
    run(
        r#"short_timeouts; first; worker s1 gpu --uses 5; on s1 node cordon s1
anew=(--role=worker --name=gpu --join="$(door s1)" --token-file=gpu.token)
fails 'when that node is OFFLINE' prismd --data-dir=next/data "${anew[@]}"
crash gpu; offline s1 gpu; start next "${anew[@]}"; works s1
start gpu; soon grep 'no longer in its cluster' gpu.log"#,
    );
}

#[test]
#[long]
fn a_long_offline_worker_is_forgotten_and_rejoins_with_a_token() {
    run(
        r#"first --forget-workers-after=1s; worker s1 spot --uses 5; crash spot
soon lacks spot on s1 ca status; lacks spot on s1 node ls
boot spot; soon grep 'offline too long.*--token-file' spot.log; lacks 'a copy' cat spot.log; halt spot
start spot --token-file=spot.token; healthy s1 spot"#,
    );
}

#[test]
#[long]
fn label_changes_survive_a_restart_under_another_name() {
    run(r#"first; worker s1 w1 --labels zone=a,old=1
on s1 node label w1 zone=b old-
halt w1; start w1 --name=room-2 --labels zone=c,own=1
soon says 'own=1.*zone=b' on s1 node info w1; lacks old= on s1 node info w1
fails 'its own --labels' on s1 node label w1 own-
says audit.node_label on s1 events --kind audit"#);
}

#[test]
#[long]
fn a_server_that_becomes_a_worker_leaves_no_dead_context_in_use() {
    run(r#"first; on s1 server join-token > token
prismd --bootstrap --api=127.0.0.1:0 > own.out & soon grep ready own.out; kill $!; wait $!
prismd --role=worker --join="$(door s1)" --token-file=token > worker.out & soon grep ready worker.out
prismctl run -- true
prismctl context rm local; fails 'no context' prismctl context use local"#);
}

#[test]
#[long]
fn an_exec_survives_a_worker_restart_and_a_server_join() {
    run(
        r#"first; worker s1 w1; on s1 node cordon s1; on s1 sandbox create --name box
on s1 sandbox exec box -- sh -c 'echo one; until [ -e go ]; do sleep 0.1; done; echo two; exit 7' > said & waits=$!
soon grep one said; halt w1; start w1; servers s1 s2
soon on s1 sandbox exec box -- touch go; ends 7 wait $waits; same "$(xargs < said)" 'one two'"#,
    );
}

#[test]
#[long]
fn doctor_reports_a_disconnected_local_worker() {
    run(r#"first; worker s1 w1; export PRISM_DATA_DIR=$PWD/w1/data
lacks worker-session prismctl doctor
halt s1; soon says 'worker-session degraded: .*receives no work' prismctl doctor
serve s1; soon lacks worker-session prismctl doctor"#);
}

#[test]
#[long]
fn bootstrapping_next_to_worker_data_causes_a_warning() {
    run(r#"first; worker s1 w1; halt w1; mv w1/data w1/worker
prismd --bootstrap --api=127.0.0.1:0 --data-dir=w1/server 2> new.log &
soon grep 'belongs to a worker of another' new.log"#);
}

#[test]
fn joining_through_the_api_port_gives_a_clear_error() {
    run(
        r#"start s1 --bootstrap --serf="$(address)" --api=0.0.0.0:0; on s1 server join-token > token
api=$(grep -o -m 1 'https://[0-9.:]*' s1.out | sed -n 1p)
fails 'the API port' prismd --role=worker --data-dir=w --token-file=token --join="${api#https://}"
fails 'is not HOST:PORT' prismd --role=worker --data-dir=w --token-file=token --join="$api""#,
    );
}

#[test]
#[long]
fn a_worker_that_missed_a_ca_rotation_rejoins_with_a_token_and_keeps_its_labels() {
    run(r#"first; worker s1 w1 --labels gpu=yes; halt w1
on s1 ca rotate; soon on s1 ca rotate --finish
on s1 server join-token > new.token; says . on s1 server join-token --ls
start w1 --token-file=new.token; soon says '\bconnected' tail -n 3 w1.log; says gpu=yes on s1 node info w1"#);
}

#[test]
#[long]
#[needs(root, namespaces)]
fn a_volume_may_exist_only_on_the_worker() {
    super::run(
        r#"first; on s1 node cordon s1; on s1 server join-token > token; mkdir there; echo found > there/file
echo 'mount -t tmpfs none "$PWD/mnt"; mkdir mnt/data; mount --bind there mnt/data; exec "$@"' > own; mkdir mnt
limited="unshare -m sh own" start w1 --role=worker --name=w1 --allow-plain --join="$(door s1)" --token-file=token
says found on s1 run --volume "$PWD/mnt/data:data:ro" -- cat data/file
fails 'No such file' prismctl run --local --volume "$PWD/mnt/data" -- true"#,
    );
}

#[test]
#[long]
fn a_worker_with_sandboxes_does_not_change_to_another_cluster() {
    run(
        r#"first; worker s1 w1; on s1 node cordon s1; on s1 sandbox create --name box; on s1 sandbox exec box -- touch kept
serve other --bootstrap --serf="$(address)"; on other server join-token > token; halt w1
fails 'which is still running' timeout 60 prismd --data-dir=w1/data --join="$(door other)" --token-file=token
start w1; soon on s1 sandbox exec box -- test -e kept; on s1 sandbox rm box"#,
    );
}

#[test]
#[long]
#[needs(root, iproute2)]
fn a_worker_that_gets_another_address_keeps_its_work() {
    super::in_own_network(
        r#"unshare -n sleep 600 & there="nsenter -t $! -n"
soon eval "[ \$(readlink /proc/$!/ns/net) != $(readlink /proc/self/ns/net) ]"
ip link add name a0 type veth peer name b0 netns $!; ip addr add 10.9.0.1/24 dev a0; ip link set a0 up
$there sh -c 'ip link set lo up; ip addr add 10.9.0.2/24 dev b0; ip link set b0 up'
serve s1 --bootstrap --name=s1 --serf=10.9.0.1:4200; on s1 node cordon s1; limited=$there worker s1 w1
on s1 sandbox create --name box --cpu 50m
$there sh -c 'ip addr del 10.9.0.2/24 dev b0; ip addr add 10.9.0.3/24 dev b0'
soon eval '[ $(grep -cw connected w1.log) = 2 ]'
on s1 sandbox exec box -- true; lacks offline on s1 events; on s1 sandbox rm box"#,
    );
}

#[test]
#[long]
fn unavailable_logs_name_the_disconnected_worker() {
    run(
        r#"first; worker s1 w1; on s1 node cordon s1; submit s1 --name said --wait -- echo hello; halt w1
PRISM_TIMEOUT= fails 'w1, which is not connected' env XDG_CONFIG_HOME=$PWD/s1 timeout 60 prismctl job logs said --task 0"#,
    );
}

#[test]
#[long]
fn output_of_an_earlier_attempt_is_found_on_the_node_that_had_it() {
    run(r#"first; worker s1 w1; on s1 node cordon s1
submit s1 --name moves -- 'echo try $PRISM_TASK_ATTEMPT; [ $PRISM_TASK_ATTEMPT = 2 ] || sleep 600'
soon says 'try 1' on s1 job logs moves --task 0; on s1 node uncordon s1; on s1 node drain w1 --deadline 0; on s1 job wait moves
says 'try 1' on s1 job logs moves --task 0 --attempt 1
halt w1; soon fails 'a node that is offline' env XDG_CONFIG_HOME=$PWD/s1 prismctl job logs moves --task 0 --attempt 1"#);
}

#[test]
#[long]
fn a_worker_keeps_its_join_address_when_the_server_advertises_another() {
    run(
        r#"at=$(address); serve s1 --bootstrap --name=s1 --serf="$at" --advertise="$(address)"; on s1 server join-token > w1.token
start w1 --role=worker --name=w1 --join="$at" --token-file=w1.token
for starts in 1 2 3; do soon eval "[ \$(grep -cw connected w1.log) = $starts ]"; halt w1; start w1; done"#,
    );
}

#[test]
fn bootstrap_with_a_join_token_is_rejected() {
    run(r#"first; on s1 server join-token > token
fails 'would create a new cluster' prismd --bootstrap --data-dir=other --api=127.0.0.1:0 --token-file=token"#);
}

#[test]
#[long]
fn a_sandbox_unknown_to_a_restored_server_keeps_its_files_for_a_week() {
    run(
        r#"first; worker s1 w1; on s1 node cordon s1; halt s1; cp -a s1/data/store older; serve s1; healthy s1 w1
on s1 sandbox create --name box; on s1 sandbox exec box -- sh -c 'echo mine > note'
halt s1; rm -r s1/data/store; mv older s1/data/store; serve s1
soon grep 'removed in a week' w1.log; same "$(cat w1/data/worker/unknown/*/upper/work/note)" mine
halt w1; start w1; works s1; same "$(cat w1/data/worker/unknown/*/upper/work/note)" mine
touch -h -d '8 days ago' w1/data/worker/unknown/*; soon lacks '^s\.' ls w1/data/worker/scratch"#,
    );
}

#[test]
#[long]
fn a_snapshot_is_copied_to_the_node_that_needs_it_and_removed_from_both() {
    run(r#"first; on s1 sandbox create --name box
on s1 sandbox exec box -- sh -c 'head -c 5M /dev/urandom > f; sha256sum f > sum'; on s1 sandbox snapshot box --name base
worker s1 w1; on s1 node cordon s1
on s1 sandbox create --snapshot base --name twin; on s1 sandbox exec twin -- sha256sum -c sum
says zst ls w1/data/worker/snapshots
on s1 sandbox snapshot rm base; soon lacks zst ls {s1,w1}/data/worker/snapshots"#);
}

/// Copies a snapshot from a worker that has the given flags to another worker.
fn copy_between_workers(flags: &str, is_direct: bool) {
    run(&format!(
        r#"first; on s1 node cordon s1; worker s1 w1; halt w1; start w1 {flags}; healthy s1 w1
on s1 sandbox create --name box
on s1 sandbox exec box -- sh -c 'head -c 5M /dev/urandom > f; sha256sum f > sum'; on s1 sandbox snapshot box --name base
PRISM_LOG_LEVEL=debug worker s1 w2; on s1 node cordon w1
on s1 sandbox create --snapshot base --name twin; on s1 sandbox exec twin -- sha256sum -c sum
soon grep -E 'is_direct\W+{is_direct}' w2.log"#
    ));
}

#[test]
#[long]
fn a_worker_fetches_directly_from_a_worker_that_listens() {
    copy_between_workers("--serf=127.0.0.1:0", true);
}

#[test]
#[long]
fn the_leader_relays_for_a_worker_whose_port_is_taken() {
    copy_between_workers("--serf=$(door s1)", false);
}

#[test]
#[long]
fn the_leader_relays_if_another_node_is_at_a_workers_address() {
    copy_between_workers("--serf=127.0.0.1:0 --advertise=$(door s1)", false);
}
