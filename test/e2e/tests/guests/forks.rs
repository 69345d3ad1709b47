//! Tests forks and memory snapshots of microVM sandboxes.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::long;

use super::{MICROVM, microvm_script, with_busybox};

/// Forks a guest five times and counts the different UUIDs that the forks draw.
///
/// Linux reseeds itself when its seed is older than half the uptime, which would hide a missing reseed by Prism. So the
/// guest first idles for longer than it has been up, and renews the seed just before the fork.
fn distinct_uuids(faults: &str) -> u32 {
    let mut server = Server::not_started(TestEnv::new());
    server
        .try_start(MICROVM.server_flags, &[("PRISM_FAULTS", faults)])
        .expect("prismd starts");
    server.bash(&microvm_script(
        r#"load_busybox; create_box; draw='cat /proc/sys/kernel/random/uuid'
guest box 'sleep $(($(cut -d . -f 1 /proc/uptime) + 8)); '"$draw"
forks=$(sb fork box --count 5); distinct "$draw" $forks > count; same "$(wc -l < outputs)" 5"#,
    ));
    let count = std::fs::read_to_string(server.place.work().join("count"))
        .expect("the script wrote the count");
    count.trim().parse().expect("the count is a number")
}

#[test]
fn five_forks_draw_five_different_uuids() {
    assert_eq!(distinct_uuids(""), 5);
}

#[test]
#[long]
fn forks_share_uuids_without_reseeding() {
    // On a busy host, the forks may run long enough to reseed themselves.
    assert!((0..3).any(|_| distinct_uuids("node.microvm.reseed=eio") < 5));
}

#[test]
#[long]
fn a_fork_keeps_processes_and_files_and_then_diverges() {
    with_busybox(
        r#"create_box; guest box 'echo before | tee f /dev/shm/f; sleep 600 &'; sleeper=$(guest box 'pidof sleep')
fork=$(sb fork box); guest box 'echo original >> f; killall sleep'; guest $fork 'echo fork >> f'
same "$(guest box 'cat f' | xargs)" 'before original'; sb rm box
same "$(guest $fork 'cat f /dev/shm/f; pidof sleep' | xargs)" "before fork before $sleeper"
same "$(guest "$(sb fork $fork)" 'cat f' | xargs)" 'before fork'"#,
    );
}

#[test]
#[long]
fn a_fork_with_an_https_model_api_keeps_its_processes_and_their_certificate_authority() {
    with_busybox(
        r#"create_box --model-api openai=https://models.test/v1; guest box 'sleep 600 &'
facts='cmp $SSL_CERT_FILE /etc/ssl/certs/ca-certificates.crt; md5sum $SSL_CERT_FILE; pidof sleep'
original=$(guest box "$facts"); same "$(guest "$(sb fork box)" "$facts")" "$original""#,
    );
}

#[test]
#[long]
fn a_fork_keeps_a_detached_command_running() {
    with_busybox(
        r#"create_box; sb exec -d box -- sh -c 'touch up; until [ -e go ]; do echo waiting; sleep 0.2; done; touch finished'
soon guest box 'test -e up'; fork=$(sb fork box)
guest $fork 'touch go'; soon guest $fork 'test -e finished'; guest box 'test ! -e finished'"#,
    );
}

#[test]
#[long]
fn a_memory_snapshot_starts_with_the_current_time() {
    with_busybox(
        r#"create_box; guest box 'sleep 600 &'; sb snapshot box --memory --name base; sb rm box; sleep 4
prismctl sandbox create --name box --snapshot base; clock_is_right box; guest box 'pidof sleep'"#,
    );
}

#[test]
#[long]
fn a_cold_boot_keeps_only_the_files() {
    with_busybox(
        r#"create_box; guest box 'echo kept > f; sleep 600 &'; sb snapshot box --memory --name base
fails cold sb create --snapshot base --memory 192Mi
sb create --name cold --snapshot base --memory 192Mi --cold-boot; guest cold 'grep kept f; ! pidof sleep'"#,
    );
}

#[test]
#[long]
fn virtiofs_prevents_memory_snapshots() {
    with_busybox(
        r#"mkdir data; create_box --volume data:/data; sb create --name on-host
for sandbox in box on-host; do
    fails virtiofs sb snapshot $sandbox --memory --name base
    guest $sandbox 'echo kept > f'; copy=$(sb fork $sandbox); guest $copy 'grep kept f'; sb rm $copy
done
lacks base sb snapshot --ls; same "$(sb ls | grep -c RUNNING)" 2"#,
    );
}

#[test]
#[long]
fn each_fork_has_its_own_host_name() {
    with_busybox(
        r#"create_box; forks=$(sb fork box --count 2); same "$(distinct hostname box $forks)" 3"#,
    );
}

#[test]
#[long]
fn a_fork_leaves_running_commands_attached_to_the_original() {
    with_busybox(
        r#"create_box --monitor qemu; guest box 'mkfifo go'
guest box 'echo started; read who < go; echo "$who"; exit 7' > said & command=$!
soon grep -q started said; fork=$(sb fork box)
guest $fork 'echo fork > go'; guest box 'echo original > go'
status=0; wait $command || status=$?; same "$status $(xargs < said)" '7 started original'"#,
    );
}
