//! Tests that server restarts, hangups and root CA changes are transparent to users.

use prism_test_kit::{long, needs};

use super::{on_both_stores, run};

#[test]
#[long]
#[needs(etcd)]
fn tokens_contexts_and_followers_survive_restarts_without_flags() {
    on_both_stores(
        r#"first; servers s1 s2 s3
on s2 token create ann > token
on s2 context add ann --api "$(sed -n 's/^prismd is ready: //p' s2.out)" --token-file token
mv s3/prism/contexts.toml dotfile; ln -s "$PWD/dotfile" s3/prism/contexts.toml
on s3 context add other --api http://127.0.0.1:1 --keep-current; test -L s3/prism/contexts.toml
contexts() { grep -hv '^api' s?/prism/contexts.toml; }; before=$(contexts)
submit s3 --name night -- sleep 600
on s3 events --follow > events &
for m in s2 s3 s1; do at=$(door $m); halt $m; [ "$m${store:-}" != s1 ] || rm $m/data/network.json; serve $m; same "$(door $m)" "$at"; done
same "$(contexts)" "$before"
for m in s1 s2 s3; do soon on $m info; done
on s1 job cancel night; soon grep job.cancelled events"#,
    );
}

#[test]
#[long]
fn a_token_revoked_while_its_server_was_down_stays_revoked() {
    run(
        r#"first; servers s1 s2 s3; old=$(cat s3/data/token); halt s3
on s1 token revoke "$(cut -d_ -f2 <<< "$old")"
serve s3; soon on s3 info
PRISM_TOKEN=$old fails 'revoked' on s3 info"#,
    );
}

#[test]
#[long]
fn a_server_survives_sighup_and_an_unwritable_contexts_file() {
    run(r#"mkdir -p s1/prism/contexts.toml
limited='env --default-signal=HUP' first
kill -HUP "${pid[s1]}"; soon grep SIGHUP s1.log
$(sed -n 's/.*to create one, run: //p' s1.out); prismctl info"#);
}

#[test]
#[long]
fn ca_rotation_locks_out_neither_the_caller_nor_the_server_host() {
    run(r#"start s1 --bootstrap --name=s1 --api=https://127.0.0.1:0
mkdir laptop; cp -r s1/prism laptop/
on laptop events --follow > events & soon test -s events
on laptop ca rotate
soon says '^changed' on laptop ca status; soon on s1 info
same "$(grep pin laptop/prism/contexts.toml)" "$(grep pin s1/prism/contexts.toml)"
halt s1; start s1 --api=https://127.0.0.1:0; works s1; soon grep job.completed events"#);
}

#[test]
#[long]
fn a_client_certificate_survives_two_ca_rotations_and_a_restart() {
    run(
        r#"api=https://$(address); start s1 --bootstrap --name=s1 --api=$api
on s1 ca issue ada --role admin --expires-in 30d
pin=$(sed -n 's/^pin *= *"\(.*\)"/\1/p' s1/prism/contexts.toml)
on laptop context add c --api $api --pin $pin --cert ada.pem --key ada.key
for _ in 1 2; do soon on laptop ca rotate; soon says '^changed' on laptop ca status; done
halt s1; start s1 --api=$api; works laptop"#,
    );
}

#[test]
#[long]
fn a_client_without_https_or_the_pin_gets_a_hint() {
    run(
        r#"start s1 --bootstrap --api=https://127.0.0.1:0; api=$(sed -n 's/^prismd is ready: https//p' s1.out)
for scheme in http https; do fails 'prismctl ca status' prismctl --api "$scheme$api" run -- true; done
PRISM_API= PRISM_CONTEXT= PRISM_NAMESPACE= PRISM_TIMEOUT= PRISM_OUTPUT= on s1 info"#,
    );
}

#[test]
#[long]
fn the_context_flag_overrides_the_api_variable() {
    run(
        r#"first; start other --bootstrap --name=other --api=127.0.0.1:0
on s1 context add mine --api "$(sed -n 's/^prismd is ready: //p' s1.out)" --token-file s1/data/token
export PRISM_API=$(sed -n 's/^prismd is ready: //p' other.out) PRISM_TOKEN=$(cat other/data/token)
on s1 job submit --context mine --name nightly -- true
lacks nightly on s1 job ls
PRISM_TOKEN= says nightly on s1 --context mine job ls
PRISM_TOKEN= fails 'not known' on s1 --context mine --api "$PRISM_API" job ls"#,
    );
}

#[test]
fn worker_variables_override_the_bootstrap_variable() {
    run(r#"export PRISM_BOOTSTRAP=true PRISM_API=127.0.0.1:0
fails 'no token to join' env PRISM_ROLE=worker PRISM_JOIN=127.0.0.1:1 prismd --data-dir=w1
fails 'cannot be used with' env PRISM_ROLE=worker PRISM_JOIN=127.0.0.1:1 prismd --data-dir=w1 --bootstrap"#);
}

#[test]
#[long]
fn a_follower_is_warned_when_output_spans_two_attempts() {
    run(r#"first
on s1 run -- 'echo a$PRISM_TASK_ATTEMPT; [ $PRISM_TASK_ATTEMPT = 2 ] || sleep 600; echo end' > got 2> said & follower=$!
soon grep a1 got; crash s1; prismd end --data-dir=s1/data; serve s1
wait $follower || ended=$?
same "$(xargs < got) ${ended:-0}" 'a1 a2 end 3'; grep 'both attempts' said"#);
}

#[test]
#[long]
fn end_with_remove_files_includes_the_dev_node() {
    run(
        r#"export XDG_STATE_HOME=$PWD/state XDG_CONFIG_HOME=$PWD/config
prismd dev --api=127.0.0.1:0 > out 2> log & dev=$!
soon grep 'is ready' out; prismctl sandbox create; kill $dev; wait $dev
test -d state/prism/dev/worker; prismd end --remove-files; test ! -e state/prism/dev/worker"#,
    );
}

#[test]
#[long]
fn a_watched_list_has_no_control_sequences_on_a_dumb_terminal() {
    run(r#"first
XDG_CONFIG_HOME=$PWD/s1 TERM=dumb script -fqec 'prismctl node ls --watch' seen > /dev/null &
soon grep HEALTHY seen; lacks $'\e' cat seen"#);
}

#[test]
#[long]
fn stdin_interrupted_by_a_crash_arrives_in_full_or_fails() {
    run(r#"first; on s1 sandbox create --name box
may_be_cut head -c 100M /dev/zero | on s1 sandbox exec -i box -- sh -c 'echo begun; wc -c' > counted 2> said & fed=$!
soon grep begun counted; crash s1; serve s1
if wait $fed; then grep 104857600 counted; else grep 'only part of the input' said; fi"#);
}

#[test]
fn a_dangling_data_symlink_is_reported() {
    run(r#"ln -s disk/prism link
for how in '' --bootstrap; do fails 'is its disk mounted' prismd --data-dir=link/server $how; done
first; halt s1; mv s1/data/store away; ln -s /disk/store s1/data/store
fails 'which does not exist: is its disk mounted' prismd --data-dir=s1/data"#);
}

#[test]
#[long]
fn a_restart_keeps_a_custom_token_and_namespace_in_the_context() {
    run(
        r#"api=$(address); again() { halt s1; start s1 --name=s1 --api=$api; }
start s1 --bootstrap --name=s1 --api=$api; on s1 namespace create team; on s1 token create me --role viewer > mine
on s1 context add s1 --api http://$api --namespace team --token-file s1/data/token
on s1 token revoke "$(cat s1/data/token)"; again
on s1 token ls; grep team s1/prism/contexts.toml
on s1 context add s1 --api http://$api --namespace team --token-file mine; again
grep "$(cat mine)" s1/prism/contexts.toml; grep team s1/prism/contexts.toml
halt s1; prismd end --data-dir=s1/data; mv s1/data old; start s1 --bootstrap --name=s1 --api=$api; works s1"#,
    );
}

#[test]
#[long]
fn an_idle_follower_exits_when_its_stdout_closes() {
    run(r#"first; submit s1 --name quiet -- 'echo ready; sleep 600'
for what in 'job logs quiet' events; do
    XDG_CONFIG_HOME=$PWD/s1 timeout 60 prismctl $what --follow | head -n 1; same "${PIPESTATUS[0]}" 0
done"#);
}

#[test]
#[long]
fn a_follower_with_a_ca_file_survives_rotation_and_a_restart() {
    run(
        r#"start s1 --bootstrap --name=s1 --api=https://127.0.0.1:0; on s1 ca issue ann
for c in one two; do on laptop context add $c --api "$(sed -n 's/^prismd is ready: //p' s1.out)" --ca ann-ca.pem --token-file s1/data/token; done
XDG_CONFIG_HOME=$PWD/laptop PRISM_TIMEOUT= prismctl events --follow > events 2> said & soon test -s events
on laptop ca rotate; soon says '^changed' on laptop ca status
halt s1; soon grep 'is unreachable' said; start s1 --api=https://127.0.0.1:0
for c in one two; do soon on laptop --context $c info; done
works s1; soon grep job.completed events"#,
    );
}

#[test]
#[long]
fn a_wiped_server_is_unaffected_by_its_old_supervisor() {
    run(
        r#"first; works s1; old=$(find-pids "supervise $PWD/s1/"); halt s1; rm -r s1/data; first; works s1
gone() { ! grep -qs supervise "/proc/$1/cmdline"; }; for each in $old; do soon gone "$each"; done
submit s1 --wait --array 20 -- true; halt s1; serve s1; works s1"#,
    );
}

#[test]
#[long]
fn a_second_daemon_reports_the_locked_directory_not_the_port() {
    run("first; fails 'PRISM-D001' timeout 60 prismd --data-dir=s1/data");
}

#[test]
#[long]
fn a_server_with_a_blocked_log_keeps_running_and_counts_dropped_lines() {
    run(r#"mkfifo s1.pipe; exec 7<> s1.pipe
XDG_CONFIG_HOME=$PWD/s1 env --default-signal=HUP prismd --bootstrap --data-dir=s1/data --api=127.0.0.1:0 > s1.out 2>&7 & server=$!
soon grep -q 'is ready' s1.out
fails 'temporarily unavailable' dd if=/dev/zero of=s1.pipe oflag=nonblock bs=1 count=2000000
kill -HUP $server; sleep 1; works s1; kill -HUP $server; works s1
cat s1.pipe > read & kill -HUP $server
soon eval 'kill -HUP $server; grep -a "could not be written: [1-9]" read'"#);
}

#[test]
#[long]
fn prismctl_suggests_adding_a_context_for_a_local_server() {
    run(
        r#"export XDG_STATE_HOME=$PWD/state; mkdir -p state/prism/server s1; ln -s ../state/prism/server s1/data; first
ends 4 on other info 2> said; grep 'a server is running from' said
eval "on other $(tr -s ' \n' ' ' < said | sed -n 's/.*`prismctl \(context add [^`]*token\)`.*/\1/p')"; on other info"#,
    );
}

#[test]
#[long]
fn a_task_stopped_by_prismd_end_gets_its_grace_period_and_reruns() {
    run(r#"first --allow-plain
submit s1 --name saves --isolation none -- "[ -e $PWD/saved ] && exit; trap 'sleep 1; touch $PWD/saved; exit' TERM; touch $PWD/begun; sleep 600 & wait"
soon test -e begun; halt s1; prismd end --data-dir=s1/data; test -e saved
serve s1 --allow-plain; on s1 job wait saves; says '"attempt": *2' on s1 job results saves -o json"#);
}

#[test]
#[long]
fn bootstrap_is_rejected_directly_below_an_existing_data_dir() {
    run(
        r#"export XDG_STATE_HOME=$PWD/state; mkdir -p state/prism s1; ln -s ../state/prism s1/data; first; halt s1
fails 'choose the intended directory' prismd --bootstrap --api=127.0.0.1:0"#,
    );
}

#[test]
#[long]
#[needs(nginx)]
fn a_wait_behind_a_proxy_survives_a_restart() {
    run(
        r#"api=$(address) proxy=$(address); start s1 --bootstrap --api="$api"
echo "daemon off; master_process off; pid pid; events {} http { access_log off; $(printf '%s_temp_path tmp; ' client_body proxy fastcgi uwsgi scgi)
server { listen $proxy; location / { proxy_pass http://$api; } } }" > nginx.conf; nginx -p "$PWD" -c nginx.conf -e proxy.txt &
through() { PRISM_TIMEOUT=60s PRISM_TOKEN=$(cat s1/data/token) prismctl --api "http://$proxy" "$@"; }; soon through info
on s1 node cordon "$(on s1 node ls | awk 'NR == 2 { print $1 }')"; submit s1 --name late -- true
through job wait late --verbose 2> waits & waiting=$!; soon grep -q . waits; sleep 1
halt s1; soon grep refused proxy.txt; start s1 --api="$api"
on s1 node uncordon "$(on s1 node ls | awk 'NR == 2 { print $1 }')"; wait $waiting"#,
    );
}

#[test]
#[long]
fn an_existing_context_follows_name_and_address_changes() {
    run(
        r#"serve s1 --bootstrap; halt s1; start s1 --name=first --api="$(address)"; on s1 --context local info
api=$(sed -n 's/^prismd is ready: http:..//p' s1.out); halt s1; start s1 --name=first --api="https://$api"; on s1 --context local info"#,
    );
}
