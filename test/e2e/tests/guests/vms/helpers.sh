# Helpers for tests of one VM, `web`. Images are served from the directory `images`.
export PRISM_TIMEOUT=120s
busybox httpd -f -p 127.0.0.1:8099 -h images &
soon busybox nc 127.0.0.1 8099 -e true
image_url() { echo "http://127.0.0.1:8099/$1@sha256:$(openssl sha256 -r "images/$1" | cut -c-64)"; }

# tiny_vm FIELDS [FLAGS] applies the guest that counts its boots on its disk. $image, $memory and $disk are optional.
tiny_vm() {
    echo "--- {workload: web, kind: vm, image: '${image:-$(image_url count)}', grace: 100ms, update: {min_healthy: 100ms},
        resources: {cpu: 1, memory: ${memory:-64Mi}, disk: ${disk:-8Mi}}, ${1:-}}" | wl apply - "${@:2}"
}
last_boot() { logs | grep -ao 'guest: run [0-9]' | tail -n 1; }
booted() { soon says "run $1" last_boot; }

# detached_processes [NAME] prints the PIDs of this test's processes that outlive prismd.
detached_processes() {
    ps -eHww -o pid=,ppid=,args= | awk -v root=" (supervise|proxy|router) $PWD/" -v name="${1:-.}" '
        $0 ~ root || $2 in found { found[$1]; if ($3 ~ name) print $1 }'
}
qemu_pid() { detached_processes qemu-system; }

# leftovers PATTERN lists the matching files, cgroups and mounts.
leftovers() { { find .. /run /dev/shm /sys/fs/cgroup 2> /dev/null || true; cat /proc/mounts; } | sed -En "/$1/p"; }
remove_vm() {
    local ids
    ids=$(get id)\|$(get instances.0.id)
    says . leftovers "$ids"; wl rm web
    soon lacks . leftovers "$ids"; lacks . qemu_pid
}
