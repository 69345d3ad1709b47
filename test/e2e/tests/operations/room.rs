//! Tests running out of disk space and file descriptors, and data directories that cannot host sandboxes.

use prism_test_kit::{long, needs};

use super::run;

#[test]
#[long]
#[needs(root, namespaces)]
fn a_leader_with_a_full_disk_transfers_leadership() {
    run(
        r#"mkdir -p s1/data; echo 'mount -t tmpfs -o size=200m none s1/data && exec "$@"' > small
limited='unshare -m sh small' first; servers s1 s2 s3
disk=/proc/${pid[s1]}/root$PWD/s1/data
ends 1 cp /dev/zero "$disk/core"
soon says '^s[23] .*leader' on s2 peer ls; works s2; works s1
rm "$disk/core"; halt s3; works s1"#,
    );
}

#[test]
#[long]
fn streams_beyond_the_fd_limit_neither_lose_results_nor_block_clients() {
    run(
        r#"limited='prlimit --nofile=400' first; port=$(cat s1/data/port); token=$(cat s1/data/token)
for _ in {1..450}; do
    exec {each}<> "/dev/tcp/127.0.0.1/$port"
    printf 'GET /api/v1/events?follow=true HTTP/1.1\r\nhost: x\r\nauthorization: Bearer %s\r\n\r\n' "$token" >&$each
    read -r status <&$each
done
says '429|503' echo "$status"
submit s1 --name numbers --array 10 -- echo '{"n": 1}'; soon says 'status +COMPLETED' on s1 job get numbers
same "$(on s1 job results numbers -o ndjson | grep -c '"n":')" 10"#,
    );
}

#[test]
#[long]
#[needs(root, namespaces)]
fn a_dev_node_on_overlayfs_runs_sandboxes_and_reports_their_limits() {
    run(r#"mkdir -p dev/data layers
echo 'mount -t tmpfs none layers && (cd layers && mkdir l u w && mount -t overlay -o lowerdir=l,upperdir=u,workdir=w none ../dev/data) && exec "$@"' > covered
limited='unshare -m sh covered' serve dev dev; grep 'files in memory' dev.out
on dev sandbox create --name box; on dev sandbox exec box -- sh -c 'echo hi > f'
on dev sandbox cp box:f f; same "$(cat f)" hi
fails 'to a volume' on dev sandbox snapshot box"#);
}

#[test]
#[needs(root, namespaces)]
fn doctor_sees_the_full_disk_of_the_server() {
    run(r#"mkdir full
PRISM_DATA_DIR=full fails 'No space left' unshare -m sh -c 'mount -t tmpfs -o size=1m,nr_inodes=1 none full && prismctl doctor'"#);
}

#[test]
#[needs(root, namespaces)]
fn a_read_only_data_dir_is_reported_as_read_only() {
    run(r#"first; halt s1
fails 'Read-only file system' unshare -m sh -c 'mount --bind -o ro s1/data s1/data; exec prismd --data-dir=s1/data'"#);
}

#[test]
#[long]
#[needs(root, namespaces)]
fn a_server_with_a_full_disk_can_be_backed_up() {
    run(
        r#"mkdir -p s1/data; echo 'mount -t tmpfs -o size=100m none s1/data && exec "$@"' > small
limited='unshare -m sh small' first; works s1
ends 1 cp /dev/zero "/proc/${pid[s1]}/root$PWD/s1/data/core"; soon fails 'free space' submit s1 -- true
echo 'a long passphrase of many words' > phrase; on s1 backup --passphrase-file phrase kept; test -s kept; crash s1"#,
    );
}

#[test]
#[long]
#[needs(root, iproute2)]
fn a_worker_with_an_unwritable_disk_gets_no_work() {
    super::in_own_network(
        r#"first; on s1 node cordon s1;
worker s1 w1
mount --bind -o ro w1/data/worker/writable w1/data/worker/writable; soon grep 'is not writable' w1.log
submit s1 --name held -- true; soon says pressure on s1 explain held
umount w1/data/worker/writable; on s1 job wait held"#,
    );
}

#[test]
#[long]
#[needs(root, iproute2)]
fn ca_rotation_waits_for_nodes_with_full_disks() {
    super::in_own_network(
        r#"mkdir w1 s3; mount -t tmpfs -o size=300m none w1; mount -t tmpfs -o size=300m none s3
first; servers s1 s2 s3; worker s1 w1; soon says '^s3 .*voter' on s1 peer ls
for full in w1 s3; do cat /dev/zero > $full/filler 2> /dev/null || true; done
on s1 ca rotate; soon grep 'cannot get a new certificate' w1.log; lacks '^changed' on s1 ca status
rm w1/filler s3/filler; soon says '^changed' on s1 ca status
halt w1; crash s3; : > w1.log; start w1; serve s3; soon grep -w connected w1.log; works s3"#,
    );
}
