#!/usr/bin/env bash
# containers.sh DIRECTORY: tests the prismctl and prismd in DIRECTORY in Docker containers like those of CI, devcontainers and
# Kubernetes: few privileges, default seccomp filter, masked /proc, overlay filesystem, no network. Prints one line per check.
# Uses the running Docker engine or starts a temporary one. Needs Debian's docker.io.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
programs=$(cd "$1" && pwd)
disk=$("$here/disk.sh" trixie)
run=$(mktemp -d)
engine=
end() {
    # What has ended by itself is no reason to leave the rest.
    set +e
    docker image rm -f prism-checks:image prism-checks:programs prism-checks > /dev/null 2>&1
    if [ -n "$engine" ]; then
        kill "$engine" && wait "$engine"
    fi
    rm -rf "$run"
}
trap end EXIT
trap 'exit 143' TERM INT HUP

if ! docker info > /dev/null 2>&1; then
    # It changes nothing of the host's network.
    dockerd --data-root "$run/data" --exec-root "$run/exec" --pidfile "$run/pid" -H "unix://$run/socket" \
        --bridge none --iptables=false --ip6tables=false --ip-forward=false > "$run/log" 2>&1 &
    engine=$!
    export DOCKER_HOST=unix://$run/socket
    until docker info > /dev/null 2>&1; do
        if ! kill -0 "$engine" 2> /dev/null || [ "$SECONDS" -gt 120 ]; then
            tail "$run/log" >&2
            exit 2
        fi
        sleep 0.2
    done
fi
docker import "$disk/files.tar" prism-checks > /dev/null

check() {
    kind=$1
    shift
    docker run --rm --network none -v "$programs:/programs:ro" -v "$here/checks:/checks:ro" -e PATH=/programs:/usr/bin:/bin \
        -e HOME=/tmp -e PYTHONDONTWRITEBYTECODE=1 -e "KIND=$kind" "$@" prism-checks python3 /checks/container.py ||
        echo "FAILED container $*: the checks broke off"
}

# verdict NAME COMMAND...: a check that is a command.
verdict() {
    name=$1
    shift
    if said=$("$@" 2>&1); then echo "ok $name"; else echo "FAILED $name: ${said//$'\n'/ | }"; fi
}
# says PATTERN ARGUMENT...: what the image prints at its start has the pattern.
says() {
    pattern=$1
    shift
    started=$(docker run -d --network none "$@")
    for _ in $(seq 300); do
        docker logs "$started" 2>&1 | grep -q -E '^error|is ready' && break
        sleep 0.2
    done
    docker stop --time 60 "$started" > /dev/null
    docker logs "$started" > "$run/log-of-image" 2>&1
    docker rm -v "$started" > /dev/null
    cat "$run/log-of-image"
    grep -q -e "$pattern" "$run/log-of-image"
}

# The repository's image, with the programs that are built already.
mkdir -p "$run/programs/out/bin" "$run/context"
cp "$programs/prismd" "$programs/prismctl" "$run/programs/out/bin"
tar -C "$run/programs" -c out | docker import - prism-checks:programs > /dev/null
sed '/ AS build$/,/^RUN cargo/d; /^RUN { command -v/,/apt-get/d' "$here/../../Dockerfile" > "$run/context/Dockerfile"
cp -r "$here/../../packaging" "$run/context"
DOCKER_BUILDKIT=0 docker build --quiet --network none --build-arg PROGRAMS=prism-checks:programs --build-arg BASE=prism-checks \
    -t prism-checks:image "$run/context" > /dev/null 2> "$run/build" || { cat "$run/build" >&2; exit 2; }
verdict "a variable counts above the image's settings" says 'ready: https://127.0.0.1:9000' -e PRISM_API=0.0.0.0:9000 prism-checks:image
verdict "the image listens at IPv6 where it has such an address" says 'ready: https://\[::1\]:8008' --cap-add NET_ADMIN --sysctl net.ipv6.conf.all.disable_ipv6=0 \
    prism-checks:image sh -c 'ip address add fd00::1/64 dev lo; exec /usr/share/prism/container-entrypoint'
verdict "variables make the image a worker" says 'no token to join' -e PRISM_ROLE=worker -e PRISM_JOIN=127.0.0.1:4200 prism-checks:image
verdict "the image runs as any account" says 'is ready' -u 10001 -e PRISM_ALLOW_PLAIN=1 prism-checks:image --name=any
verdict "a script of one's own ends as the image's server" says 'ready: https://' prism-checks:image sh -c 'exec /usr/share/prism/container-entrypoint'
verdict "behind an init, work ends with the container" says 'stops with this container' --init prism-checks:image
install -d -m 1777 "$run/roots" && install -d -m 700 "$run/roots/server"
verdict "data of another account is named as such" says 'chown -R 1000' -u 1000 -v "$run/roots:/var/lib/prism" prism-checks:image
install -d -m 777 "$run/opened" "$run/opened/server" "$run/opened/server/supervisor"
verdict "so it is when it was opened to all" says 'chown -R 1000' -u 1000 -v "$run/opened:/var/lib/prism" prism-checks:image
verdict "verbs of prismctl run after the image's name" docker run --rm --network none prism-checks:image server bootstrap-token
verdict "so they do after its flags" docker run --rm --network none prism-checks:image --timeout 5s -v -ojson run -- true
verdict "accounts of the image each have their runs" docker run --rm --network none prism-checks:image sh -ec '
    prismctl run -- true; setpriv --reuid 1000 --regid 1000 --clear-groups env HOME=/ prismctl run -- true'
verdict "a run needs no place on a volume that it cannot write" \
    docker run --rm --network none -u 1000 -v "$run/context:/var/lib/prism:ro" prism-checks:image run -- true
verdict "a script that may not be run is told why" docker run --rm --network none --read-only -u 1000 --tmpfs /tmp -w /tmp -e XDG_STATE_HOME=/tmp \
    prism-checks:image sh -c 'echo true > s.sh; chmod +x s.sh; prismctl run --file s.sh -- sh -c "./s.sh; exit" 2>&1 | grep noexec'
verdict "input that is piped into a container reaches the task" sh -c '
    { sleep 1; echo late; } | docker run -i --rm --network none prism-checks:image run -- cat | grep -x late'
verdict "a further capability leaves plain processes where the filter forbids sandboxes" \
    docker run --rm --network none --cap-add SYS_ADMIN prism-checks:image run -- true
verdict "an image that lacks programs is not told of flags" docker run --rm --network none --security-opt seccomp=unconfined prism-checks:image \
    bash -c 'rm -r /tmp /usr/bin/sh; said=$(prismctl doctor); echo "$said"; [[ $said = *coreutils* && $said != *seccomp=* && $said != *module* ]]'
verdict "a further capability takes no sandboxes away" \
    docker run --rm --network none --cap-add SYS_ADMIN --security-opt seccomp=unconfined prism-checks:image doctor
verdict "a run needs nothing of the signals that its launcher passes on" \
    docker run --rm --network none prism-checks:image env --ignore-signal=CHLD --block-signal prismctl run -- true
echo '{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["close_range", "unshare", "mount"], "action": "SCMP_ACT_ERRNO"}]}' > "$run/old.json"
verdict "a run works under the filter of an old engine, and passes on none of its descriptors" \
    docker run --rm --network none --security-opt "seccomp=$run/old.json" prism-checks:image sh -c 'prismctl run -- test ! -e /proc/self/fd/9 9< /'

elsewhere() {
    set -- --rm --network none -v "$run/shared:/var/lib/prism"
    first=$(docker run -d "$@" --hostname first prism-checks:image run --name far -- sleep 600)
    said=$(docker run "$@" prism-checks:image timeout 60 sh -c '
        until prismctl job ls | grep "far.*RUNNING"; do sleep 0.2; done; prismctl job get far' 2>&1)
    docker kill "$first"
    grep 'on another machine.* first' <<< "$said"
}
verdict "a run of another container is listed, and told where it is" elsewhere

hardened() {
    set -- --rm --network none --security-opt seccomp=unconfined -v "$run/hardened:/var/lib/prism" "$@" prism-checks:image
    timeout 120 docker run "$@" sh -c 'prismd --bootstrap --api=127.0.0.1:0 & until prismctl info; do sleep 0.2; done; prismctl doctor' | tr -s ' \n' ' '
}
verdict "root with no powers but over ids saves and removes the files of other users" timeout 120 docker run --rm --network none \
    --security-opt seccomp=unconfined --cap-drop ALL --cap-add SETFCAP --cap-add SETUID --cap-add SETGID prism-checks:image sh -ec '
    prismd --bootstrap --api=127.0.0.1:0 & until prismctl info; do sleep 0.2; done
    prismctl sandbox create --name a; prismctl sandbox exec -u user a -- sh -c "mkdir -m 700 db; touch db/kept"
    prismctl sandbox snapshot a --name s; prismctl sandbox create --name b --snapshot s; prismctl sandbox exec -u user b -- test -O db/kept'
verdict "root without capabilities runs plain processes, and is told which one sandboxes need" docker run --rm --network none \
    --security-opt seccomp=unconfined --cap-drop ALL prism-checks:image sh -c 'prismctl run -- true && prismctl doctor | grep cap-add=SETFCAP'
verdict "root that may not signal other users ends a task that has become one" timeout 60 docker run --rm --network none --cap-drop KILL \
    prism-checks:image sh -c 'prismctl run --time-limit 2s -- setpriv --reuid 1000 sleep 90 2>&1 | grep timeout'
for filter in unconfined "$run/old.json"; do
    verdict "work is killed for memory before the server (${filter##*/})" docker run --rm --network none --memory 500m --security-opt "seccomp=$filter" \
        prism-checks:image sh -c 'prismctl run -- cat /proc/self/oom_score_adj | grep -x 256'
done
verdict "where it cannot be, as in a pod that requests little, that is told" docker run --rm --network none --memory 500m --oom-score-adj 996 \
    prism-checks:image sh -c 'prismctl doctor | grep oom_score_adj'
verdict "with a read-only root the contexts of one account are not in another's way" timeout 120 docker run --rm --network none --read-only \
    prism-checks:image sh -ec 'prismctl context add lab --api http://127.0.0.1:9; setpriv --reuid 1000 prismctl run -- true'
verdict "tasks see what is mounted in the container later" timeout 120 docker run --rm --network none --cap-add SYS_ADMIN \
    --security-opt seccomp=unconfined --security-opt apparmor=unconfined prism-checks:image sh -ec '
    /usr/share/prism/container-entrypoint --allow-plain & until prismctl info; do sleep 0.2; done
    mount -t tmpfs later /mnt; touch /mnt/there; prismctl run --isolation none -- ls /mnt/there'
verdict "a job that is too large for the container is not sent to --local" timeout 120 docker run --rm --network none --memory 1g \
    --security-opt seccomp=unconfined prism-checks:image sh -ec 'prismd --bootstrap --api=127.0.0.1:0 & until prismctl info; do sleep 0.2; done
    prismctl run --memory 2Gi -- true 2> /tmp/said || grep "has only" /tmp/said; grep "request less" /tmp/said'
verdict "a server offers the disk that has become free" timeout 120 docker run --rm --network none --security-opt seccomp=unconfined \
    --tmpfs /var/lib/prism:size=400m,exec prism-checks:image sh -ec 'head -c 200M /dev/zero > /var/lib/prism/large
    prismd --bootstrap --allow-plain --api=127.0.0.1:0 & until prismctl info; do sleep 0.2; done
    prismctl job submit --name wide --isolation none --disk 250Mi -- true; rm /var/lib/prism/large; prismctl job wait wide'
verdict "a command whose output waits for a full disk says so, and can be left" timeout 120 docker run --rm --network none --security-opt seccomp=unconfined \
    --tmpfs /var/lib/prism:size=200m,exec prism-checks:image sh -ec 'prismd --bootstrap --api=127.0.0.1:0 & until prismctl info; do sleep 0.2; done
    prismctl sandbox create --name a --disk 10Mi; cat /dev/zero 2>&1 > /var/lib/prism/large | grep "No space left"
    prismctl sandbox exec a -- echo hello 2> /tmp/said & until grep "is full" /tmp/said; do sleep 0.2; done
    kill $!; if wait $!; then exit 1; fi; grep "output is blocked" /tmp/said'
verdict "what covers /proc is named where no flag helps" docker run --rm --network none --security-opt seccomp=unconfined \
    --security-opt systempaths=unconfined -v /proc/uptime:/proc/uptime:ro prism-checks:image sh -c 'prismctl doctor | grep "no flag.*/proc/uptime"'
hardened > /dev/null 2>&1
verdict "root that has lost its powers over ids is told which, and what of before it cannot read" \
    grep 'cannot be read or removed: allow root .* --cap-add=SETUID' <(hardened --cap-drop ALL --cap-add SETFCAP 2> /dev/null)
mv "$run/hardened" "$run/before" && cp -R --preserve=mode "$run/before" "$run/hardened"
verdict "a copy of the data that has lost owners and attributes is told of" grep 'without its owners.*without its attributes' <(hardened 2> /dev/null)
verdict "so is data of a server that had other powers" grep 'previous server using this data directory lacked' \
    <(hardened --cap-add SYS_ADMIN --cap-add NET_ADMIN --security-opt apparmor=unconfined 2> /dev/null)

verdict "a run in a task does not wait for the memory of the run above" docker run --rm --network none --memory 512m prism-checks:image \
    timeout 60 prismctl run -- prismctl run -- true
beside() {
    mkdir "$run/beside" && first=$(docker run -d --network none -v "$run/beside:/p" prism-checks:image)
    docker exec -d "$first" prismctl run -- sh -c 'trap "sleep 1; touch /p/saved; exit" TERM; touch /p/begun; sleep 600 & wait'
    timeout 60 sh -c "until [ -e $run/beside/begun ]; do sleep 0.2; done"
    docker stop --time 60 "$first" && docker rm -v "$first" && test -e "$run/beside/saved"
}
verdict "a run beside the server has time to save at the container's end" beside

server=$(docker run -d --network none -e PRISM_ALLOW_PLAIN=1 prism-checks:image)
verdict "a run waits for the server that is starting" docker exec "$server" sh -c 'prismctl run --name first --isolation none -- true && prismctl job get first'
docker restart "$server" > /dev/null
verdict "so does a command after a restart" docker exec "$server" prismctl info
verdict "a server offers what its container is lowered to, and ends what does not fit" timeout 60 sh -ec "
    docker exec $server prismctl job submit --isolation none --memory 1Gi -- sleep 602
    until docker exec $server pgrep -fx 'sleep 602'; do sleep 0.2; done
    docker update --memory 700m --memory-swap 700m $server
    while docker exec $server pgrep -fx 'sleep 602'; do sleep 0.2; done
    docker exec $server prismctl node ls -o json | grep 630Mi"
for isolation in sandbox none; do
    verdict "a task that fills the data's disk fails and makes room ($isolation)" docker run --rm --network none --security-opt seccomp=unconfined \
        --tmpfs /var/lib/prism:size=300m,exec prism-checks:image timeout 60 sh -c "
        prismctl run --isolation $isolation -- 'head -c 1G /dev/zero > all' 2>&1 | grep 'No space left' && prismctl run -- true"
done
follows() {
    client=$(docker run -d --stop-signal QUIT --network "container:$server" -e PRISM_API=https://127.0.0.1:8008 -e "PRISM_TOKEN=$(docker exec "$server" cat /var/lib/prism/server/token)" \
        -e "PRISM_PIN=$(docker exec "$server" sh -c 'grep ^pin ~/.config/prism/contexts.toml' | cut -d '"' -f 2)" prism-checks:image events --follow)
    timeout 60 sh -c "until docker logs $client | grep -q job; do sleep 0.2; done"
    docker stop "$client" > /dev/null
    docker inspect --format '{{.State.ExitCode}}' "$client" | grep -x 143 && docker rm -v "$client"
}
verdict "a command that is its container's first process ends when it is asked to, also by SIGQUIT" follows
install -d -o 1234567 -g 1234567 -m 750 "$run/large"
verdict "root runs work from a folder of a large id" docker run --rm --network none --security-opt seccomp=unconfined -v "$run/large:/var/lib/prism" \
    prism-checks:image sh -ec 'prismctl run --disk 10Mi --file /etc/hostname -- true
    prismd --bootstrap --api=127.0.0.1:0 & for _ in $(seq 300); do prismctl info && break; sleep 0.2; done
    prismctl sandbox create --name box; prismctl sandbox snapshot box'
verdict "among the processes of another container, work ends with this one" says 'stops with this container' --pid "container:$server" prism-checks:image
verdict "a token may end with a line break" docker exec "$server" sh -c 'PRISM_TOKEN="$(cat /var/lib/prism/server/token)
" prismctl info'
verdict "a volume that another container uses is refused" says 'another container is using it' --volumes-from "$server" prism-checks:image
left=$(docker exec "$server" sh -c '(sleep 0.1 &); sleep 1; grep -l "^State:.Z" /proc/[0-9]*/status || true')
docker stop --time 60 "$server" > /dev/null
ended=$(docker inspect --format '{{.State.ExitCode}}' "$server")
docker rm -v "$server" > /dev/null
if [ "$left $ended" = " 0" ]; then
    echo "ok a server that is a container's first process reaps what others leave, and ends when it is asked to"
else
    echo "FAILED a server that is a container's first process: it ended with $ended and left as zombies: $left"
fi
# As a pod with runAsUser and fsGroup has it: no home, and a volume that is given to that group at each start.
pod() {
    lines=$1
    shift
    chgrp -hR 2000 "$run/volume" && chmod -R g+rwX "$run/volume" && find "$run/volume" -type d -exec chmod g+s {} + &&
        docker run --rm --network none -v "$programs:/programs:ro" -e PATH=/programs:/usr/bin:/bin -u 10001:10001 --group-add 2000 \
            -v "$run/volume:/var/lib/prism" --security-opt seccomp=unconfined "$@" prism-checks timeout 120 sh -ec "
            prismd --bootstrap --api=127.0.0.1:0 & until prismctl info; do sleep 0.5; done; $lines" > "$run/pod" 2>&1
}
mkdir "$run/volume"
if pod 'prismctl run --disk 10Mi -- true; test -e /var/lib/prism/server/format
    prismctl sandbox create --name box; prismctl sandbox exec box -- touch kept; prismctl sandbox stop box' &&
    pod 'prismctl sandbox start box; prismctl sandbox exec box -- mv kept moved' --read-only; then
    echo "ok a server of an id without an account keeps its data and runs tasks on a shared volume"
else
    echo "FAILED a server of an id without an account: $(tail "$run/pod")"
fi
check plain
check plain -u 1000
check small --memory 400m --memory-swap 400m
if said=$(docker run --rm --network none --read-only -u 1000 -v "$programs:/programs:ro" prism-checks /programs/prismctl run -- true 2>&1); then
    echo "ok a run needs no place to write but the container's shared memory"
else
    echo "FAILED a run in a read-only container: $said"
fi
# As a devcontainer has it: a home, and a volume that is not where this account's data is.
install -d -o 1000 "$run/unused"
check account -u 1000 --security-opt seccomp=unconfined -v "$run/unused:/var/lib/prism"
# Here /proc is still partly covered, and sandboxes see the container's own.
check open --security-opt seccomp=unconfined
check open --security-opt seccomp=unconfined --security-opt systempaths=unconfined
