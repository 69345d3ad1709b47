//! Tests that sandbox data persists until its owner removes it.
//!
//! The scripts use a sandbox named `box` and the helpers in `src/shell.rs`: `sb` is `prismctl
//! sandbox`, `inside` runs a script in `box`, and `soon` retries until success. `same` asserts
//! equality, and `fails` asserts an error message.

use prism_test_kit::{long, needs};

use super::with_box;

#[test]
#[long]
#[needs(procps)]
fn a_stopped_sandbox_keeps_its_name_and_its_files() {
    with_box(
        r#"
same "$(sb get box | grep -c ends)" 0
inside 'echo work > f; sleep 600 &'; sb stop box
fails 'sandbox start' inside true; fails stopped sb create --name box
sb start box; same "$(inside 'cat f; pgrep sleep || true')" work
sb stop box; sb rm box; fails 'no sandbox' sb start box
soon bash -c '! find .. -path "*/upper/work/f" -o -name disk.ext4 | grep .'
"#,
    );
}

#[test]
#[long]
fn programs_can_save_their_work_when_the_lifetime_expires() {
    with_box(
        r#"
inside 'trap "sleep 0.3; echo saved | tee f; exit" TERM; touch up; sleep 600 & wait' > said 2>&1 &
soon inside 'test -e up'; sb extend box 1s; wait
grep saved said; grep 'lifetime expired' said
sb start box; same "$(inside 'cat f')" saved
"#,
    );
}

#[test]
#[long]
#[needs(procps)]
fn above_the_disk_limit_writes_fail_and_nothing_is_lost() {
    with_box(
        r#"
sb rm box; sb create --name box --disk 20Mi; inside 'echo work > f; sleep 600 &'
fails 'disk is full' inside 'head -c 30000000 /dev/zero > large'
soon fails 'disk is full' inside 'echo more > small'
head -c 100000 /dev/urandom > more; fails 'not enough space' sb cp more box:
inside 'rm large'; inside 'echo more > small; grep work f; pgrep sleep'
"#,
    );
}

#[test]
#[long]
fn a_snapshot_has_a_name_and_belongs_to_its_namespace() {
    with_box(
        r#"
inside 'echo work > f; echo 127.0.0.1 db >> /etc/hosts'; sb snapshot box --name base; fails already sb snapshot box --name base; sb rm box
prismctl namespace create other
ours=$(prismctl token create a --namespace default); theirs=$(prismctl token create b --namespace other)
PRISM_TOKEN=$theirs fails 'no snapshot' sb snapshot --rm base
PRISM_TOKEN=$ours sb create --name box --snapshot base; sb snapshot --ls | grep base
sb create --name twin --snapshot base; sb exec twin -- grep -z "twin.*db" /etc/hosts
sb snapshot --rm base; fails 'was removed' sb create --snapshot base
sb stop box; sb start box; inside 'grep work f'
"#,
    );
}

#[test]
#[long]
fn files_survive_a_reboot() {
    // For a microVM, the kill is a power cut, which loses unsynced writes.
    let mut server =
        with_box("inside 'echo work > f; sync f .'; sb exec -d box -- sleep 600 > command");
    server.kill();
    server.place.kill_all();
    let data = server.place.data();
    server.bash(&format!("cd {}; {SIMULATE_REBOOT}", data.display()));
    server.restart();
    server.bash(
        "sb ls | grep box; sb start box; inside 'grep work f'
fails restarted timeout 60 prismctl sandbox attach box $(cat command)",
    );
}

/// Alters the journals to look as if the machine had rebooted.
const SIMULATE_REBOOT: &str = r#"rm supervisor/journal; python3 -c '
import zlib
with open("worker/sandboxes/journal", "r+b") as f:
    head = f.read(8) + b"x" * 36
    f.seek(0); f.write(head + zlib.crc32(head).to_bytes(4, "little"))'"#;

#[test]
#[long]
fn reloading_an_image_does_not_affect_sandboxes_or_snapshots() {
    with_box(concat!(
        include_str!("../host_image.sh"),
        r#"
load() { mkdir -p image; echo $1 > image/version; load_directory image tools; }
load 1; soon sb create --name old --image tools; sb stop old; sb snapshot old --name base
load 2; sb start old; sb create --name twin --snapshot base; sb create --name new --image tools
same "$(for s in old twin new; do sb cp $s:/version -; done | xargs)" '1 1 2'
"#,
    ));
}

#[test]
#[long]
fn a_drain_lists_data_stored_only_on_that_node() {
    with_box(
        r#"
sb snapshot box --name base; sb stop box
prismctl node drain $(prismctl node ls | awk 'NR == 2 { print $1 }') 2> said
grep 'files of sandbox box' said; grep 'snapshot base' said
"#,
    );
}

#[test]
#[long]
fn programs_save_their_work_when_the_server_stops() {
    let mut server = with_box(
        r#"sb exec -d box -- bash -c 'trap "sleep 0.3; touch saved; exit" TERM; touch up; sleep 600 & wait'; soon inside 'ls up'"#,
    );
    server.stop();
    server.restart();
    server.bash("soon fails 'sandbox start box' inside true; soon sb start box; inside 'ls saved'");
}

#[test]
#[long]
#[needs(procps)]
fn programs_save_their_work_when_the_machine_shuts_down() {
    let server = with_box(
        r#"sb exec -d box -- bash -c 'trap "sleep 0.5; touch saved; exit" TERM; touch up; sleep 600 & wait'; soon inside 'ls up'"#,
    );
    server.bash(&format!(
        "prismctl job submit --name long -- sh -c 'test $PRISM_TASK_ATTEMPT != 1 || sleep 600'
kill $(pgrep -f '^/proc/self/exe supervise {}/')
soon fails 'sandbox start box' inside true; soon sb start box; soon inside 'ls saved'
prismctl job get long | grep -E 'COMPLETED|RUNNING|QUEUED'",
        server.place.data().display()
    ));
}

#[test]
#[long]
fn only_one_of_two_concurrent_snapshots_gets_the_name() {
    with_box(
        r#"inside 'head -c 20M /dev/urandom > big'
sb snapshot box --name base & sb snapshot box --name base & wait
same "$(sb snapshot --ls | grep -c base)" 1"#,
    );
}

#[test]
#[long]
fn an_exhausted_quota_is_reported_promptly() {
    with_box(
        "prismctl namespace set default --sandboxes 1
fails 'sandboxes 1 of 1' timeout 60 prismctl sandbox create",
    );
}

#[test]
#[long]
fn a_snapshot_completes_if_its_sandbox_is_removed_concurrently() {
    with_box(
        r#"
inside 'for d in a b c d; do mkdir $d; head -c 8M /dev/urandom | split -b 4096 -a 3 - $d/; done'; sb stop box
sb snapshot box --name base & taking=$!
for _ in {1..3000}; do [ -z "$(find .. -maxdepth 4 -path '*/snapshots/*')" ] || break; sleep 0.01; done
sb rm box; wait $taking
sb create --name box --snapshot base; same "$(inside 'find . -type f | wc -l')" 8192
"#,
    );
}

#[test]
fn a_snapshot_cannot_be_removed_while_a_pending_sandbox_needs_it() {
    with_box(
        r#"
sb snapshot box --name base; sb create --name twin --queue --snapshot base --memory 900Gi --no-wait
fails 'waiting to start' sb snapshot --rm base
sb rm twin; sb snapshot --rm base
"#,
    );
}
