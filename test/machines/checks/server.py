"""Checks sandboxes, limits and a restart under load on a systemd-managed server, as root and as an unprivileged user."""

import contextlib
import io
import json
import os
import tarfile

from kit import ROOT, SANDBOXES, check, document, main, result, run, same, submit, until

SYSTEMCTL = "systemctl" if ROOT else "systemctl --user"
DATA = "/var/lib/prism" if ROOT else os.path.expanduser("~/.local/state/prism")
SMALL = {"cpu": "500m", "memory": "64Mi"}


def inside(script, box="box", **more):
    """Runs lines of shell in a sandbox."""
    return run(["prismctl", "sandbox", "exec", box, "--", "sh", "-ec", script], **more)


def python(code, box="box"):
    return run(["prismctl", "sandbox", "exec", box, "--", "python3", "-c", code])


def scratch():
    """The directories of what runs and of nothing else."""
    return set(run(f"cd {DATA} && find . -path '*/scratch/*' -prune 2> /dev/null").split())


@check("the server of an account starts, and leaves the context in use alone", not ROOT)
def start():
    # Root's checks run concurrently and restart the system server, which the hint depends on.
    until(lambda: "sudo prismctl token create" in " ".join(run("prismctl info", status=None).split()), "the token hint", 180)
    run("prismctl context add lab --api http://127.0.0.1:9")
    assert "sudo systemctl start" in " ".join(run("prismctl --timeout 1s job ls", status=None).split()), "whom it is told to start"
    run("systemctl --user set-environment PRISM_ALLOW_PLAIN=true && systemctl --user enable --now prismd")
    run("grep 'current = \"lab\"' ~/.config/prism/contexts.toml && prismctl context use local && prismctl context rm lab")
    run("prismctl info")


@check("an account's server offers what the account may use", SANDBOXES and not ROOT)
def offer():
    nodes = json.loads(run("prismctl node ls -o json"))
    memory = (nodes["items"] if isinstance(nodes, dict) else nodes)[0]["facts"]["memory_bytes"]
    same(memory, 1500 << 20, "bytes of memory")


@check("a job runs on the server", long=True)
def hello():
    run("rm -rf hello-job; prismctl example hello-job")
    run("prismctl job submit hello-job/job.yaml --wait")


# --- Sandboxes


@check("a sandbox is made and runs commands")
def create():
    run("prismctl sandbox create --cpu 500m --name box --lifetime 30m")
    same(python("print(6 * 7)"), "42\n", "what it prints")


@check("files go into a sandbox and come back")
def copy():
    run("echo some text > note.txt && prismctl sandbox cp note.txt box:note.txt && prismctl sandbox cp box:/work/note.txt back.txt && cmp note.txt back.txt")


@check("a paused sandbox writes nothing, can be forked, and continues after a resume")
def pause():
    run("prismctl sandbox create --cpu 500m --memory 64Mi --name counter")
    inside("echo > ticks; while sleep 0.2; do echo >> ticks; done &", "counter")
    run("prismctl sandbox pause counter")
    counts = []
    for _ in range(2):
        fork = run("prismctl sandbox fork counter 2> /dev/null").strip()
        counts.append(int(inside("sleep 1; wc -l < ticks", fork)))
        run(f"prismctl sandbox rm {fork}")
    same(counts[1], counts[0], "ticks during the pause")
    run("prismctl sandbox resume counter")
    until(lambda: int(inside("wc -l < ticks", "counter")) > counts[0], "another tick")
    run("prismctl sandbox pause counter && prismctl sandbox rm counter")


@check("an archive is unpacked with its modes, links and owners")
def unpack():
    with tarfile.open("all.tar", "w") as archive:
        for name, kind, mode, owner, more in (
            ("all", tarfile.DIRTYPE, 0o750, 0, ""),
            ("all/run", tarfile.REGTYPE, 0o754, 0, "text"),
            ("all/own", tarfile.REGTYPE, 0o640, 33, "text"),
            ("all/soft", tarfile.SYMTYPE, 0o777, 0, "run"),
            ("all/hard", tarfile.LNKTYPE, 0o754, 0, "all/run"),
        ):
            info = tarfile.TarInfo(name)
            info.type, info.mode, info.uid, info.gid = kind, mode, owner, owner
            if kind == tarfile.REGTYPE:
                info.size = len(more)
            else:
                info.linkname = more
            archive.addfile(info, io.BytesIO(more.encode()))
    run("prismctl sandbox cp all.tar box:all.tar")
    same(inside("id -u"), "0\n", "who one is in a sandbox")
    found = inside("tar xf all.tar; stat -c '%n %a %u:%g %h' all/run all/own; readlink all/soft")
    same(found, "all/run 754 0:0 2\nall/own 640 33:33 1\nrun\n", "what was unpacked")


@check("an archive is made in a sandbox and read outside", long=True)
def pack():
    inside("tar czf all.tgz all")
    run("prismctl sandbox cp box:all.tgz all.tgz && tar tzf all.tgz all/run")


@check("files and directories are renamed between directories", long=True)
def rename():
    # As pip does: it builds beneath /tmp and moves what is ready.
    python("""
import os, shutil
for name in ("/tmp/new/package/deep", "/tmp/old", "/work/place"):
    os.makedirs(name)
open("/tmp/new/package/deep/file", "w").write("text")
open("/tmp/new/single", "w").write("text")
os.rename("/tmp/new/package", "/tmp/old/package")
os.rename("/tmp/new/single", "/tmp/old/single")
os.replace("/tmp/old/single", "/tmp/old/package/deep/file")
shutil.move("/tmp/old/package", "/work/place/package")
os.rename("/work/place/package/deep", "/work/place/deep")
# From a layer that is only read.
shutil.move("/var/lib", "/var/moved")
assert open("/work/place/deep/file").read() == "text"
""")


@check("a snapshot is taken and another sandbox begins with it", long=True)
def snapshot():
    found = document("prismctl sandbox snapshot box")
    run(f"prismctl sandbox create --cpu 500m --snapshot {found['id']} --name twin")
    same(inside("cat all/run", "twin"), "text", "what was in it")


@check("a stopped sandbox starts with its files, and a user has sudo", long=True)
def again():
    run("prismctl sandbox stop twin && prismctl sandbox start twin && prismctl sandbox cp twin:all back")
    same(run("cat back/run"), "text", "what was copied out")
    same(run("prismctl sandbox exec -u user twin -- sudo id -u").strip(), "0", "whom sudo makes a user")


@check("removed sandboxes leave no directory")
def remove():
    assert scratch(), "two sandboxes have no directory"
    run("prismctl sandbox rm box; prismctl sandbox rm twin", status=None)
    until(lambda: not scratch(), f"no directory is left: {scratch()}")


@check("a task sees what is mounted beneath /usr later, and on demand", ROOT, long=True)
def mounted_later():
    run("""mkdir -p /srv/tools /usr/local/late /usr/local/auto; touch /srv/tools/tool; mount --bind /srv/tools /usr/local/late
        systemd-mount --automount=yes -t none -o bind /srv/tools /usr/local/auto""")
    try:
        task = "prismctl run --retries 0 --cpu 500m -- ls /usr/local/late/tool /usr/local/auto/tool && echo seen"
        until(lambda: "seen\n" in run(task, status=None), "both mounts")
    finally:
        run("systemctl stop usr-local-auto.automount usr-local-auto.mount; umount /usr/local/late", status=None)


# --- Limits


@check("memory exceeded by the first process is out_of_memory", long=True)
def memory():
    submit("memory", ["python3", "-c", "b = b'x' * (200 << 20); print(len(b))"], resources=SMALL)
    same(result("memory")["reason"], "out_of_memory", "reason")


@check("memory exceeded by a child is out_of_memory")
def memory_of_child():
    # The shell lives on, and would end well.
    command = "python3 -c \"b = b'x' * (200 << 20)\"; echo went on"
    submit("memory-child", ["sh", "-c", command], resources=SMALL)
    found = result("memory-child")
    same((found["status"], found.get("reason")), ("FAILED", "out_of_memory"), "status and reason")


@check("a task that is killed within its limit is not said to have hit it", ROOT, long=True)
def memory_of_all():
    submit("group", ["true"], resources=SMALL)
    result("group")
    limits = "$(find /sys/fs/cgroup/prism -mindepth 2 -maxdepth 2 -name memory.max)"
    run(f"for f in {limits}; do echo 120M > $f; done")
    submit("within", ["python3", "-c", "b = b'x' * (200 << 20)"], resources={"cpu": "500m", "memory": "300Mi"})
    found = result("within")
    run(f"for f in {limits}; do echo max > $f; done")
    assert found.get("reason") == "out_of_memory" and "ran out" in found["message"], found


@check("a node tells the machine's new name", ROOT, long=True)
def renamed():
    name = run("hostname").strip()
    run("hostname renamed")
    until(lambda: "renamed" in run("prismctl node ls -o json"), "the new name")
    run(f"hostname {name}")
    until(lambda: "renamed" not in run("prismctl node ls -o json"), "the old name")


@check("200m of a processor is a fifth of one", long=True)
def processor():
    code = """
import json, time
since, used = time.time(), time.process_time()
while time.time() < since + 6:
    pass
print(json.dumps({"share": (time.process_time() - used) / (time.time() - since)}))
"""
    submit("processor", ["python3", "-c", code], resources={"cpu": "200m", "memory": "64Mi"})
    share = result("processor")["result"]["share"]
    # Others may have kept it from some of its share.
    assert 0.04 < share < 0.27, f"its share was {share}"


@check("what was held on one processor while it was busy may use all again", ROOT, long=True)
def held():
    code = """
import json, os, time
def processors(wanted, pause):
    end = time.time() + 60
    while len(os.sched_getaffinity(0)) != wanted and time.time() < end:
        if pause:
            time.sleep(pause)
    return len(os.sched_getaffinity(0))
print(json.dumps({"busy": processors(1, 0), "at rest": processors(2, 0.2)}))
"""
    submit("held", ["python3", "-c", code], resources=SMALL)
    same(result("held")["result"], {"busy": 1, "at rest": 2}, "its processors")


@check("processes above the limit are refused, and the result says so")
def processes():
    code = """
import os, sys, time
for n in range(100):
    try:
        if os.fork() == 0:
            time.sleep(60)
            os._exit(0)
    except BlockingIOError:
        sys.exit(f"refused after {n}")
"""
    submit("processes", ["python3", "-c", code], resources={"cpu": "500m", "memory": "512Mi"}, pids=40)
    found = result("processes")
    same(found["reason"], "exit_code", "reason")
    assert "limit of 40 processes" in found.get("message", ""), f"the result does not say so: {found}"


@check("a large file above the limit is disk_exceeded", long=True)
def disk():
    # Over before anybody has counted what it wrote.
    command = "head -c 4000000 /dev/zero > big"
    submit("disk", ["sh", "-c", command], resources={**SMALL, "disk": "1Mi"})
    same(result("disk")["reason"], "disk_exceeded", "reason")


@check("many files above the limit are disk_exceeded", long=True)
def many_files():
    code = "import time\nfor n in range(400): open(str(n), 'w').write('x' * 40000)\ntime.sleep(60)"
    submit("files", ["python3", "-c", code], resources={**SMALL, "disk": "10Mi"})
    same(result("files")["reason"], "disk_exceeded", "reason")


# --- A restart


@check("a task and a sandbox survive a restart of the server")
def restart():
    run("prismctl sandbox create --cpu 500m --name kept --lifetime 30m")
    inside("echo here > kept.txt; nohup sleep 600 > /dev/null 2>&1 &", "kept")
    command = "echo attempt $PRISM_TASK_ATTEMPT; for i in $(seq 8); do echo line $i; sleep 1; done"
    submit("survivor", ["sh", "-c", command], resources=SMALL)
    until(lambda: "line 2" in run("prismctl job logs survivor --task 0", status=None), "its first lines")
    run(f"{SYSTEMCTL} restart prismd")
    found = result("survivor")
    same((found["status"], found["attempt"]), ("COMPLETED", 1), "status and attempt")
    lines = ["attempt 1"] + [f"line {n}" for n in range(1, 9)]
    same(run("prismctl job logs survivor --task 0").splitlines(), lines, "what it printed")
    same(inside("cat kept.txt", "kept"), "here\n", "the sandbox's file")
    run("prismctl sandbox rm kept")


@check("a workload reaches another by name, and neither restarts with the server")
def service_network():
    web = {"workload": "web", "command": "echo hello > index.html; exec busybox httpd -f -p 8000", "ports": 8000}
    client = {"workload": "client", "command": "exec sleep 900"}
    for spec in (web, client):
        run("prismctl workload apply -", stdin=json.dumps({**spec, "resources": {"memory": "32Mi"}, "grace": "1s"}))

    def answers():
        return "hello" in run("prismctl workload exec client -- busybox wget -qO- http://web:8000/", status=None)

    until(answers, "the page")
    find_processes = f"pgrep -f ' (proxy|router) {DATA}/'"
    before = run(find_processes)
    run(f"{SYSTEMCTL} restart prismd")
    until(answers, "the page after the restart", 180)
    same(run(find_processes), before, "the PIDs of the proxy and the router")
    for name in ("client", "web"):
        same(document(f"prismctl workload get {name}")["instances"][0]["restarts"], 0, f"restarts of {name}")
        run(f"prismctl workload rm {name}")


@check("after that a plain task of an account has its limits, and sees who owns the machine's files", not ROOT, long=True)
def plain():
    submit("plain", ["sh", "-c", "stat -c %u /; cat /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)/memory.max"], isolation="none", resources=SMALL)
    same(result("plain")["status"], "COMPLETED", "status")
    same(run("prismctl job logs plain --task 0").split(), ["0", str(64 << 20)], "the owner of / and its memory")


@check("a command waits for a service that is starting, as after a boot or a first login", long=True)
def starting():
    run(f"""{SYSTEMCTL} stop prismd && {SYSTEMCTL} start --no-block prismd
        while [ "$({SYSTEMCTL} is-active prismd)" = inactive ]; do :; done; prismctl job ls""")
    run(f"{SYSTEMCTL} start prismd")


@check("doctor tells why an account's service does not start, without its journal", not ROOT, long=True)
def own_failing():
    run("systemctl --user set-environment PRISM_ROLE=nonsense; systemctl --user restart prismd", status=None)
    said = " ".join(run("d=$(mktemp -d); ln -s /bin/false $d/journalctl; PATH=$d:$PATH prismctl doctor", status=None).split())
    run("systemctl --user unset-environment PRISM_ROLE && systemctl --user restart prismd")
    assert '"nonsense" is not one of' in said and "sudo journalctl" in said, said


@check("doctor tells why the service does not start", ROOT, long=True)
def failing():
    settings = "/etc/prism/prism.toml"
    run(f"echo 'nonsense = 1' >> {settings}; systemctl restart prismd; journalctl --sync", status=None)
    said = " ".join(run("prismctl doctor", status=None).split())
    run(f"sed -i '$d' {settings} && systemctl restart prismd")
    assert "prismd.service has failed" in said and 'unknown key "nonsense"' in said, said
    assert "service is stopped" not in said, said


@check("doctor tells that a service is stopped, of its context only", ROOT, long=True)
def stopped():
    run("prismctl context add tunnel --api http://127.0.0.1:9 && prismctl context use local && systemctl stop prismd")
    contexts = document("prismctl doctor")["contexts"]
    run("systemctl start prismd && prismctl context rm tunnel")
    same([c["name"] for c in contexts if "systemctl start prismd" in c["found"]], ["local"], "told to start it")


@check("the readings of a limited service count its work", ROOT, long=True)
def readings():
    run("systemctl set-property --runtime prismd MemoryMax=900M && prismctl sandbox create --cpu 100m --name held")
    inside("python3 -c \"import time; b = b'x' * (150 << 20); time.sleep(300)\" > /dev/null 2>&1 &", "held")

    def is_counted():
        nodes = document("prismctl node ls")
        read = (nodes["items"] if isinstance(nodes, dict) else nodes)[0]["readings"]
        # A node that has just started has sent none yet.
        return read and read["memory_total"] == 900 << 20 and read["memory_used"] > 150 << 20

    try:
        until(is_counted, "the memory of the sandbox")
    finally:
        run("prismctl sandbox rm held; systemctl set-property --runtime prismd MemoryMax=infinity && systemctl revert prismd")


@contextlib.contextmanager
def hardened(*lines):
    """The service with these lines more, and a supervisor that began under them."""
    folder = "/run/systemd/system/prismd.service.d"
    again = "systemctl stop prismd; prismd end; systemctl daemon-reload; systemctl reset-failed; systemctl start prismd; journalctl --sync"
    os.mkdir(folder)
    with open(f"{folder}/hard.conf", "w") as file:
        print("[Service]", *lines, sep="\n", file=file)
    try:
        run(again, status=None)
        yield
    finally:
        run(f"rm -r {folder}; {again}")


@check("doctor names the line of hardening that the service does not work with", ROOT, long=True)
def too_hard():
    for line in ("ProcSubset=pid", "RestrictSUIDSGID=yes", "ProtectHostname=yes", "RestrictNamespaces=yes"):
        with hardened(line):
            said = run("prismctl doctor", status=None)
        assert line.split("=")[0] in said, said


@check("sandboxes run under the hardening that the guide allows", ROOT and SANDBOXES, long=True)
def hard_enough():
    switches = "ProtectHome NoNewPrivileges PrivateDevices ProtectClock ProtectKernelTunables ProtectKernelModules ProtectKernelLogs".split()
    with hardened("ProtectSystem=strict", f"ReadWritePaths={DATA}", *(f"{name}=yes" for name in switches)):
        same(run("systemctl show --value -p ProtectSystem prismd"), "strict\n", "what systemd has read")
        run("prismctl sandbox create --cpu 500m --name hard")
        same(python("print(6 * 7)", "hard"), "42\n", "what it prints")
        run("prismctl sandbox rm hard")


@check("doctor tells that the service lacks the disk of its data", ROOT, long=True)
def no_disk():
    mount = "/run/systemd/system/srv-data.mount"
    needs = "/run/systemd/system/prismd.service.d"
    run(f"""printf '[Mount]\\nWhat=none\\nWhere=/srv/data\\nType=nonesuch\\n' > {mount}; mkdir {needs}; systemctl stop prismd
        printf '[Unit]\\nRequiresMountsFor=/srv/data\\n' > {needs}/disk.conf; systemctl daemon-reload; systemctl start prismd""", status=None)
    said = " ".join(run("prismctl doctor", status=None).split())
    run(f"rm -r {mount} {needs} && systemctl daemon-reload && systemctl start prismd")
    assert "systemctl status srv-data.mount" in said, said


@check("the server of an account ends, and its data can be removed", not ROOT)
def stop():
    run("prismctl sandbox create --cpu 500m --name owned")
    inside("mkdir web; touch web/page; chown -R 33:33 web", "owned")
    run(f"systemctl --user disable --now prismd && prismd end --remove-files && rm -r {DATA}/server")


if SANDBOXES:
    main()
