//! Tests adding, removing and moving servers.

use prism_test_kit::{long, needs};

use super::{in_own_network, on_both_stores, run};

#[test]
#[long]
#[needs(etcd)]
fn a_removed_server_can_be_shut_down_immediately() {
    on_both_stores(
        r#"first; submit s1 --name before --wait -- true; worker s1 w1
servers s1 s2
soon grep -F "$(door s2)" w1/data/network.json; halt w1
on s2 peer rm s1; crash s1
soon says COMPLETED on s2 job get before
lacks '^s1' on s2 node ls
halt s2; serve s2; on s2 node cordon s2
start w1; works s2"#,
    );
}

#[test]
#[long]
fn a_cluster_grows_to_five_and_shrinks_by_removing_each_leader() {
    run(
        r#"first; submit s1 --name before --wait -- true; servers s1 s2 s3 s4 s5
left=(s1 s2 s3 s4 s5)
while [ ${#left[@]} -gt 1 ]; do
    soon lacks 'away' on "$left" peer ls
    leader=$(on "$left" peer ls | awk '/leader/ {print $1}')
    on "$leader" peer rm "$leader"
    ends 1 wait "${pid[$leader]}"
    left=(${left[@]/$leader})
done
works "$left"; says COMPLETED on "$left" job get before
fails 'only server' on "$left" peer rm "$left""#,
    );
}

#[test]
#[long]
fn a_removal_that_would_lose_work_or_quorum_is_rejected() {
    run(
        r#"first; submit s1 -- sleep 600; soon says RUNNING on s1 job ls; servers s1 s2 s3
fails 'prismctl node drain s1' on s2 peer rm s1
crash s3
fails 'not a majority' on s1 peer rm s2"#,
    );
}

#[test]
#[long]
#[needs(etcd)]
fn servers_reconnect_after_all_addresses_change_and_two_swap() {
    on_both_stores(
        r#"first; servers s1 s2 s3
declare -A at=([s1]=$(address) [s2]=$(door s3) [s3]=$(door s2))
halt s1 s2 s3
for m in s1 s2 s3; do boot $m --api=127.0.0.1:0 "${store[@]}" --serf="${at[$m]}" --join="gone.invalid:1,${at[s1]}"; done
for m in s1 s2 s3; do works $m; soon says "^$m .*(leader|voter|follows).*${at[$m]}" on s1 peer ls; done"#,
    );
}

#[test]
#[long]
fn join_addresses_are_persisted_before_first_contact() {
    run(r#"first; servers s1 s2; halt s1 s2
declare -A at=([s1]=$(address) [s2]=$(address))
for m in s1 s2; do
    boot $m --api=127.0.0.1:0 --serf="${at[$m]}" --join="${at[s1]},${at[s2]}"
    soon grep "${at[$m]}" $m/data/network.json; crash $m
done
for m in s1 s2; do boot $m --api=127.0.0.1:0; done
works s1"#);
}

#[test]
#[long]
#[needs(etcd)]
fn a_dead_server_is_replaced_under_its_name_and_address_after_one_command() {
    on_both_stores(
        r#"first; servers s1 s2 s3; healthy s1 s3
anew=(--name=s3 --join="gone.invalid:1,$(door s1)" --serf="$(door s3)" --token-file=token)
crash s3; on s1 server join-token --role server > token
fails 'prismctl peer rm s3' prismd --data-dir=new/data "${anew[@]}" "${store[@]}"
on s1 peer rm s3; serve new "${anew[@]}"
on s1 node cordon s1; on s1 node cordon s2; works new"#,
    );
}

#[test]
#[long]
fn only_a_single_server_can_be_renamed() {
    run(r#"first; halt s1; serve s1 --name=mars
says '^mars ' on s1 peer ls; healthy s1 mars
servers s1 s2; halt s1
fails 'joined as mars' prismd --data-dir=s1/data --api=127.0.0.1:0 --name=venus"#);
}

#[test]
#[long]
#[needs(etcd)]
fn a_follower_can_remove_itself() {
    on_both_stores(r#"first; servers s1 s2; on s2 peer rm s2; works s1"#);
}

#[test]
#[long]
fn a_server_with_bootstrap_expect_can_use_a_join_token() {
    run(r#"first; on s1 server join-token --role server > token
serve s2 --bootstrap-expect=3 --name=s2 --join="$(door s1)" --serf="$(address)" --token-file=token; healthy s2 s2"#);
}

#[test]
#[long]
fn a_bootstrapped_server_can_join_unless_its_cluster_was_used() {
    run(r#"first
serve s2 --bootstrap; halt s2
servers s1 s2
serve s3 --bootstrap; works s3; halt s3
on s1 server join-token --role server > s3.token
boot s3 --join="$(door s1)" --token-file=s3.token; ends 1 wait "${pid[s3]}"
eval "$(sed -n 's/.*to abandon that cluster, run: //p' s3.log)"
servers s1 s3"#);
}

#[test]
#[long]
fn an_accidentally_bootstrapped_server_joins_with_a_token() {
    run(r#"first; serve s2 --bootstrap --name=s2 --serf="$(address)"; halt s2; servers s1 s2"#);
}

#[test]
#[long]
fn an_unreachable_new_server_is_reported_with_its_address() {
    run(
        r#"first; on s1 server join-token --role server > token; wrong=$(address)
boot s2 --api=127.0.0.1:0 --name=s2 --join="$(door s1)" --token-file=token --serf="$(address)" --advertise="$wrong"
soon grep "is unreachable.*$wrong" s1.log; says "not reached s2 at $wrong" bash -c "XDG_CONFIG_HOME=$PWD/s1 prismctl peer ls 2>&1""#,
    );
}

#[test]
#[long]
fn a_timed_out_read_reports_the_missing_leader() {
    run(
        r#"first; servers s1 s2; soon says '^s2 .*(voter|follows)' on s1 peer ls; crash s2
unset PRISM_TIMEOUT; soon fails 'has no leader' on s1 job ls"#,
    );
}

#[test]
#[long]
fn a_wait_distinguishes_quorum_loss_from_job_failure() {
    run(
        r#"first; servers s1 s2; soon says '^s2 .*(voter|follows)' on s1 peer ls
on s1 job submit --name a --group g --array 100000 --concurrency 2 --cpu 100m -- sleep 0.05; crash s2
export XDG_CONFIG_HOME=$PWD/s1; soon fails PRISM-Q001 env PRISM_TIMEOUT=10s prismctl job get a
ends 4 env PRISM_TIMEOUT=10s prismctl job wait a; ends 124 prismctl job wait --group g --time-limit 1s"#,
    );
}

#[test]
#[long]
fn a_backup_without_a_leader_times_out_with_an_error() {
    run(r#"first; servers s1 s2; crash s2
soon fails PRISM- env XDG_CONFIG_HOME=$PWD/s1 prismctl --timeout 1s job ls
fails PRISM- env XDG_CONFIG_HOME=$PWD/s1 timeout 90 prismctl --timeout 1s backup saved"#);
}

#[test]
#[long]
fn commands_on_other_servers_continue_when_the_leader_hangs() {
    run(
        r#"first; servers s1 s2 s3; on s1 node cordon s1; soon says '^s3 .*voter' on s1 peer ls
on s2 events --follow > heard & soon grep . heard
kill -STOP "${pid[s1]}"; trap 'kill -9 "${pid[s1]}"' ERR
soon on s3 job submit --name later --cpu 50m -- true; soon grep later heard
says 'answered by s[23]' on s2 info; crash s1"#,
    );
}

#[test]
#[long]
fn the_worker_of_a_denied_server_rejoins_with_a_token() {
    run(
        r#"first; worker s1 w1; servers s1 s2 s3; soon says '^s3 .*voter' on s1 peer ls
on s2 ca deny s1 2> said; grep 'new join token' said; halt w1
soon says '^s[23] .*leader' on s2 peer ls; on s2 server join-token --uses 5 > new.token; start w1 --token-file=new.token
soon says '\bconnected' tail -n 1 w1.log; crash s1"#,
    );
}

#[test]
#[long]
#[needs(etcd)]
fn a_server_exits_when_etcd_is_restored_from_an_older_backup() {
    run(
        r#"url=http://$(address) peer=http://$(address); export ETCDCTL_ENDPOINTS=$url
member=(--initial-cluster="default=$peer" --initial-advertise-peer-urls="$peer")
etcd_on() { env -u ETCDCTL_ENDPOINTS etcd --data-dir="$1" "${member[@]}" --listen-peer-urls="$peer" --listen-client-urls="$url" --advertise-client-urls="$url" 2>> etcd.txt & pid[etcd]=$!; soon etcdctl endpoint health; }
etcd_on old; store=(--store=etcd --etcd-endpoints="$url"); first
etcdctl snapshot save saved; works s1; crash etcd
etcdctl snapshot restore saved --data-dir=new "${member[@]}"; etcd_on new
soon grep 'restored from an older backup' s1.log; ends 1 wait "${pid[s1]}"
serve s1; works s1"#,
    );
}

#[test]
#[long]
fn denying_a_server_stops_replication_and_must_preserve_quorum() {
    run(
        r#"first; servers s1 s2; soon says '^s2 .*voter' on s1 peer ls
fails 'not a majority' on s1 ca deny s2
servers s1 s3; soon says '^s3 .*voter' on s1 peer ls; soon says '^s1 .*leader' on s1 peer ls
on s1 ca deny s2; soon grep 'closing a connection' s1.log
submit s1 --wait -e WORD=written-later -- true
soon grep -r written-later s3/data/store; ends 1 grep -r written-later s2/data/store; crash s2"#,
    );
}

#[test]
#[long]
#[needs(root, iproute2)]
fn address_detection_handles_no_router_no_network_and_changes() {
    in_own_network(
        r#"ip link add name a0 type veth peer name b0; ip link set a0 up; ip link set b0 up; ip addr add 10.9.0.1/24 dev a0
on s1 server bootstrap-token > all.token; boot f1 --bootstrap-expect=3 --join=127.0.1.1:4300,10.9.0.7:4300,10.9.0.8:4300 --token-file=all.token --serf=0.0.0.0:4300
soon grep 'address=10.9.0.1:4300' f1.log; crash f1
serve s1 --bootstrap --name=s1 --serf=0.0.0.0:4200; same "$(door s1)" 10.9.0.1:4200
ip addr add 10.77.0.5/24 dev b0; ip route add default via 10.77.0.1; halt s1; serve s1; same "$(door s1)" 10.9.0.1:4200
ip addr flush dev b0; halt s1; ip addr del 10.9.0.1/24 dev a0; serve s1; same "$(door s1)" 10.9.0.1:4200
ip addr add 10.9.0.2/24 dev a0; soon grep 'address changed to 10.9.0.2' s1.log"#,
    );
}

#[test]
fn restore_rejects_a_pipe() {
    run(r#"first; on s1 backup saved; fails 'a regular file' on s1 restore <(cat saved)"#);
}

#[test]
#[long]
fn the_old_copy_of_a_migrated_server_does_not_start() {
    run(
        r#"first; servers s1 s2 s3; halt s3; prismd end --data-dir=s3/data; mkdir new; cp -a s3/data new/
serve new --serf="$(address)"; for m in s1 s2; do soon says "^s3 .*$(door new)" on $m peer ls; done; works new
fails "already running at $(door new)" env XDG_CONFIG_HOME=$PWD/s3 timeout 60 prismd --data-dir=s3/data --api=127.0.0.1:0"#,
    );
}

#[test]
#[long]
fn a_copy_of_the_only_server_does_not_start_while_the_original_runs() {
    run(
        r#"first; works s1; soon grep Readdress s1.log; halt s1; prismd end --data-dir=s1/data; mkdir copy; cp -a s1/data copy/; serve s1
fails "already running at $(door s1)" env XDG_CONFIG_HOME=$PWD/copy timeout 60 prismd --data-dir=copy/data --api=127.0.0.1:0 --serf="$(address)""#,
    );
}

#[test]
#[long]
#[needs(root, iproute2)]
fn a_server_reachable_at_its_old_address_is_not_mistaken_for_a_copy() {
    in_own_network(
        r#"first; servers s1 s2 s3; was=$(door s3); halt s3
serve s3 --serf="0.0.0.0:${was#*:}" --advertise="127.0.0.1:${was#*:}"; soon says '^s3 .*127.0.0.1:' on s1 peer ls"#,
    );
}

#[test]
#[long]
fn a_server_does_not_take_the_address_of_another() {
    run(
        r#"first; servers s1 s2 s3; soon says '^s3 .*voter' on s1 peer ls; soon says '^s1 .*leader' on s1 peer ls; own=$(door s2)
halt s2; serve s2 --advertise="$(door s1)"; soon grep 'check --advertise' s1.log
says "^s2 .*$own" on s1 peer ls; crash s3; works s1"#,
    );
}

#[test]
#[long]
fn a_used_server_rejects_a_join_token_for_another_cluster() {
    run(r#"first; on s1 server join-token --role server > token
serve own --bootstrap --name=own --serf="$(address)"; works own; halt own
fails 'prismd end' prismd --data-dir=own/data --api=127.0.0.1:0 --join="$(door s1)" --token-file=token"#);
}
