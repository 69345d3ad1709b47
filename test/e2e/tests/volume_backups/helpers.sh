# Helpers for tests of the volume `data`, which the workload `web` mounts.
echo 'a passphrase for the tests' > passphrase
volume() { prismctl volume "$@"; }
add_repository() { prismctl repository add main "${1:-$PWD/repository}" --passphrase-file passphrase; }
restic() {
    "$restic" --no-cache --password-file passphrase --repo "${location:-repository}/${part:-namespaces/default}" "$@"
}
backup_ids() { volume backups "${1:-data}" -o json | field 'backup.id for backup in items'; }
# directory NODE [VOLUME]
directory() { echo "$PWD/$1/data/worker/volumes/default.${2:-data}"*/data; }
# runs_on NODE [WORKLOAD]. Until a rebooted node has reported, the leader shows the run that ended with it.
runs_on() { soon has_run_on "$@"; }
has_run_on() {
    local run="i.status == 'RUNNING' and i.node == '$1' and i.started > ${powered_off_at[$1]:-0}"
    same "$(wl get "${2:-web}" -o json | field "any($run for i in instances)")" true
}
start_worker() { worker s1 w1; workers=(w1); }

# start_web NODE [COMMAND]
start_web() {
    volume create data --size 256Mi --node "$1"
    apply "command: '${2:-exec $nap}', volumes: [{name: data, at: /data}], update: {min_healthy: 100ms},
        health: {command: 'true', start_interval: 50ms, start_period: 1m}"
}

# Creates one file of each kind in /data/tree.
fill_volume() {
    in_web 'mkdir /data/tree; cd /data/tree; mkdir -m 1777 empty; mkdir -m 750 private
        echo first > note; head -c 2M /dev/urandom > private/random; : > "$(printf "caf\303\251 \377")"
        ln note private/hard; ln -s note relative; ln -s /nowhere dangling; mkfifo pipe
        truncate -s 32M sparse; echo middle >> sparse; truncate -s 64M sparse
        chmod 400 private/random; touch -d "2001-02-03 04:05:06.789" note'
    # The ordinary account has no subordinate IDs.
    [ $UID != 0 ] || in_web 'cd /data/tree; chown -hR 999:70 private dangling'
}
# Prints the metadata and checksums of DIRECTORY/tree.
describe() (
    cd "$1/tree"
    find . -printf '%p %y %m %U:%G %n %T@ %l\n' | sort
    find . -type f -exec cksum {} + | sort
)
# Compares DIRECTORY/tree with the description in ./expected.
is_intact() {
    describe "$1" | diff -a expected - >&2
    [ "$(du -k "$1/tree/sparse" | cut -f 1)" -lt 16384 ]
}
