"""Checks `doctor`, jobs and a sweep before the account has a server, as root and as an unprivileged user."""

import json
import re
import socket

from kit import KERNEL, ROOT, SANDBOXES, check, document, main, run, same, shorter

LIMITS = ("cgroup-memory", "cgroup-pids")


def all_well(prefix=""):
    # In a directory that the account may not even read.
    found = run(f"cd $(mktemp -d) && chmod 000 . && {prefix} prismctl doctor")
    assert re.search("^sandboxes run here", found, re.M), found
    for name in LIMITS:
        assert re.search(rf"^{name} +ok\b", found, re.M), f"{name} is not ok: {found}"


@check("doctor says that sandboxes run here and limits hold, wherever it is started", SANDBOXES)
def doctor():
    all_well()


@check("doctor is right in a folder of root's, where su leaves an account", ROOT and KERNEL >= (5, 11), long=True)
def in_closed_folder():
    # An account's own closed folder is open to it in its user namespace.
    found = run("cd $(mktemp -d) && su anna -c 'prismctl doctor'")
    assert re.search("^sandboxes run here", found, re.M) and re.search(r"^openat2 +ok\b", found, re.M), found


@check("doctor says why an ordinary account has no sandboxes", not SANDBOXES)
def no_sandboxes():
    said = " ".join(run("prismctl doctor", status=1).split())
    assert "Linux 5.11" in said, said


@check("limits hold in a scope of one's own", SANDBOXES and not ROOT, long=True)
def scope():
    all_well("systemd-run -q --user --scope -p Delegate=yes")


@check("limits hold in a service of one's own", SANDBOXES and not ROOT, long=True)
def service():
    all_well("systemd-run -q --user --pipe --wait -p Delegate=yes")


@check("limits hold in a service that the system runs as an account", ROOT and KERNEL >= (5, 11), long=True)
def service_of_system():
    # All that it may write is its own group, which hands nothing down while a process is in it.
    all_well("systemd-run -q --pipe --wait --uid=anna -p Delegate=yes")


@check("a job runs without a server, and says so in one line if it has no sandboxes", not ROOT)
def hello():
    run("prismctl example hello-job")
    said = run("prismctl run --local hello-job/job.yaml 2>&1")
    assert "COMPLETED" in said, said
    told = [line for line in said.splitlines() if re.search("plain|unsandboxed|isolat", line)]
    same(len(told), 0 if SANDBOXES else 1, f"lines that say it, of {said!r}")


@check("a task that is refused a process is told of the account's limit", not ROOT, long=True)
def processes():
    said = run("ulimit -u 400; prismctl run --local -- sh -c 'echo Cannot fork >&2; exit 2'", status=1)
    assert "limited to 400 processes" in " ".join(said.split()), said


@check("a job runs here once `prismd dev` has ended, and says so", not ROOT, long=True)
def alone():
    # What an ended one leaves: a current context at which nobody answers.
    run("prismctl context add dev --api http://127.0.0.1:9")
    said = run("prismctl run -- true 2>&1; rm ~/.config/prism/contexts.toml")
    assert "running locally instead" in said, said


@check("root's task is told why it cannot write in a volume in memory", KERNEL < (6, 3) and ROOT, long=True)
def volume():
    said = run("prismctl run --local --volume $(mktemp -d -p /dev/shm):/data -o json -- touch /data/file", status=1)
    assert "mount it read-only" in said, said


@check("a mount beneath root's volume that maps no ids takes nothing from the rest", (5, 12) <= KERNEL < (6, 3) and ROOT, long=True)
def mount_beneath():
    run("mkdir -p project/cache; mkdir -m 700 project/own; touch project/own/file; mount -t tmpfs cache project/cache; touch project/cache/kept")
    run("prismctl run --local --volume project:ro -- ls project/own/file project/cache/kept")
    run("mount -o remount,ro project/cache; prismctl run --local --volume project -- cp project/cache/kept project; ended=$?; umount project/cache; exit $ended")


@check("an automount beneath a volume is mounted for a task", ROOT and KERNEL >= (5, 12), long=True)
def automount():
    run("mkdir -p /srv/real /mnt/nas/data; touch /srv/real/file; echo '/srv/real /mnt/nas/data none bind,noauto,x-systemd.automount 0 0' >> /etc/fstab")
    run("systemctl daemon-reload; systemctl start mnt-nas-data.automount; prismctl run --local --volume /mnt/nas:ro -- ls nas/data/file")


@check("huge pages are not offered as memory", ROOT, long=True)
def huge_pages():
    # Outside of the login, whose own limit is lower.
    doctor = "systemd-run --quiet --scope prismctl doctor"
    before = document(doctor)["host"]["memory"]
    run("sysctl vm.nr_hugepages=100")
    after = document(doctor)["host"]["memory"]
    run("sysctl vm.nr_hugepages=0")
    assert before != after, before


@check("root's task writes in a volume where its own files are given to it, as on 5.12 to 5.18", (5, 12) <= KERNEL < (6, 3) and ROOT, long=True)
def given():
    # This kernel maps no ids on a tmpfs.
    run("mkdir out; export XDG_STATE_HOME=$(mktemp -d -p /dev/shm); prismctl run --local --volume out -- touch out/file; rm -r $XDG_STATE_HOME")
    same(run("stat -c %u out/file"), "0\n", "its owner")


@check("root's task is refused a volume that it could not read", KERNEL < (5, 12) and ROOT, long=True)
def closed():
    said = run("mkdir -m 750 closed; prismctl run --local --retries 0 --volume closed:ro -o json -- ls", status=1)
    assert "world-readable" in said, said


@check("doctor names a kind of namespace that the machine forbids", ROOT and KERNEL < (5, 11), long=True)
def no_networks():
    said = run("was=$(sysctl -n user.max_net_namespaces); sysctl user.max_net_namespaces=0; prismctl doctor; sysctl user.max_net_namespaces=$was")
    assert "user.max_net_namespaces=15000" in said and "overlay module" not in said and "No space" not in said, said


@check("root's task is told why it cannot use the folder of an account with a large id", ROOT and KERNEL >= (5, 12), long=True)
def large_id():
    run("install -d -o 1234567 large")
    said = run("prismctl run --local --volume large:/data -o json -- touch /data/file", status=1)
    assert "belongs to ID 1234567" in said, said


@check("a task above its memory is killed though the kernel may not kill who started it", ROOT, long=True)
def unkillable():
    task = "python3 -c 'bytes([1]) * (200 << 20)'"
    said = run(f"echo -1000 > /proc/self/oom_score_adj; prismctl run --local --memory 64Mi --time-limit 3m -- {task}", status=1)
    assert "out_of_memory" in said, said


PROJECT = """set -e; mkdir -p project/src tools/bin; cd project; echo sent > src/a
printf '#!/bin/sh\\necho tool\\n' > ../tools/bin/own; chmod +x ../tools/bin/own
export XDG_CONFIG_HOME=$(mktemp -d); echo hidden | prismctl secret set --local key
prismctl run --local - > /dev/null; prismctl secret rm --local key; cat prism-outputs/*/out/*
rm -r prism-outputs $XDG_CONFIG_HOME"""


@check("a project has its tools, secret, volume and network, and its files come back", SANDBOXES, long=True)
def project():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        work = f"echo more >> src/a; mkdir -m 700 out; touch v/a; own | cat - src/a /run/key > out/a; echo hello > /dev/tcp/host.prism.internal/{port}"
        spec = {
            "job": "project", "project": ".", "environments": ["../tools"], "outputs": ["out"], "command": ["bash", "-ec", work],
            "secrets": [{"name": "key", "file": "/run/key"}, {"name": "key", "host": "unused.test"}],
            "network": [f"host.prism.internal:{port}"], "volumes": [{"name": "v", "size": "1Mi"}],
        }
        if KERNEL < (5, 12):
            spec.update(volumes=[], command=["bash", "-ec", "mkdir v; " + work])
        same(run(PROJECT, stdin=json.dumps(spec)).split()[-4:], ["tool", "sent", "more", "hidden"], "the output")
        listener.settimeout(60)
        same(listener.accept()[0].recv(9), b"hello\n", "what came through the network")


@check("a sweep of real digits names the best beam", long=True)
def digits():
    run("prismctl example digits")
    shorter("digits/sweep.yaml")
    found = document("prismctl run --local digits/sweep.yaml", timeout=1500)
    best = found["best"]
    assert best["result"]["accuracy"] > 0.5, found


main()
