"""Checks, as root or another user, that sandboxes are unavailable in a default container and work in a permissive one."""

import json
import os
import re
import struct

from kit import ROOT, check, main, run, same, shorter, until

OPEN = os.environ["KIND"] in ("open", "account")
PLAIN = os.environ["KIND"] == "plain"
ACCOUNT = os.environ["KIND"] == "account"
SMALL = os.environ["KIND"] == "small"


@check("a sweep of real digits runs in a container and says what isolates it", not ACCOUNT and not SMALL)
def digits():
    run("prismctl example digits")
    shorter("digits/sweep.yaml")
    found = json.loads(run("prismctl run --local digits/sweep.yaml -o json 2> said", timeout=300))
    assert found["best"]["result"]["accuracy"] > 0.5, found
    said = open("said").read()
    told = [line for line in said.splitlines() if re.search("unsandboxed|isolat", line)]
    same(len(told), 0 if OPEN else 1, f"lines that say it, of {said!r}")


@check("a plain task can make sockets among its temporary files", PLAIN)
def sockets():
    run(["prismctl", "run", "--local", "--", "python3", "-c", "import multiprocessing; multiprocessing.Manager().dict()"])
    found = run("prismctl run --local -- sh -c 'touch $TMPDIR/kept; find $TMPDIR -type f'")
    assert "/kept" in found, found
    same(run("find /tmp -maxdepth 1 -type l"), "", "links that are left")


@check("a plain task finds the packages that its caller finds", PLAIN)
def packages():
    own = f"HOME={os.getcwd()}/home PYTHONPATH={os.getcwd()}/modules"
    run(f"export {own}; site=$(python3 -m site --user-site); mkdir -p $site modules; touch $site/installed.py modules/named.py")
    command = "python3 -c 'import installed, named'"
    run(f"{own} prismctl run --local -- {command}")
    run(f"{own} prismctl run --local --env PATH -- {command}")
    said = run(f"export {own}; touch ~/.model; prismctl run --local -- 'cat ~/.model'", status=1)
    run(f"export {own}; prismctl run --local {re.findall('--volume [^ ]+', ' '.join(said.split()))[0]} -- 'cat ~/.model'")
    said = run(f"export {own}; mkdir -p ~/.gem/ruby/3.1.0; prismctl run --local -- printenv GEM_PATH")
    assert "/home/.gem/ruby/3.1.0:\n" in said, said
    with open("none.yaml", "w", encoding="utf-8") as file:
        json.dump({"job": "none", "isolation": "none", "command": command}, file)
    run(f"{own} prismctl run --local none.yaml")


@check("a plain task gets the version that its caller has chosen", PLAIN)
def version():
    # As the shims of pyenv do it.
    shim = 'until [ -e .python-version ] || [ "$PWD" = / ]; do cd ..; done; echo "is ${PYENV_VERSION:-$(cat .python-version || echo global)}"'
    with open("shim.sh", "w", encoding="utf-8") as file:
        file.write(shim)
    task = f"prismctl run --local {os.getcwd()}/shim.sh"
    run("mkdir -p project/deep other; echo 3.12 > project/.python-version")
    assert "is 3.12" in run(f"cd project/deep; {task}")
    assert "is 3.13" in run(f"cd project; PYENV_VERSION=3.13 {task}")
    assert "is global" in run(f"cd other; {task}")
    run("""mkdir -p mise/shims chosen; ln -s /bin/true chosen/tool; ln -s ../mise mise/shims/tool
        printf '#!/bin/sh\\n[ "$1" = bin-paths ] && echo $PWD/chosen\\n' > mise/mise; chmod +x mise/mise
        PATH=$PWD/mise/shims:$PATH prismctl run --local -- tool""")


@check("a plain task finds what a project names by relative paths, or is told how", PLAIN)
def relative():
    run("mkdir src; touch src/own.py; PYTHONPATH=src prismctl run --local -- python3 -c 'import own'")
    run("cd src; PYTHONPATH=:/opt CPATH=/opt prismctl run --local -- python3 -c 'import own, os; os.environ[\"CPATH\"]'")
    run("mkdir bin; ln -s /bin/true bin/tool; HOME=$PWD PATH=\"~/bin:$PATH\" prismctl run --local -- tool")
    said = run("mkdir node_modules; prismctl run --local -- 'echo Cannot find module dep >&2; exit 1'", status=1)
    assert "--volume node_modules" in " ".join(said.split()), said
    run("mkdir -p .venv/bin; touch .venv/pyvenv.cfg; ln -s /usr/bin/python3 .venv/bin/python")
    said = run("prismctl run --local -- .venv/bin/python -V 2>&1 || true")
    assert "--volume .venv" in said and "--file" not in said, said


@check("a volume covers what was sent for its place, and nothing beneath another volume", PLAIN)
def covers():
    run("mkdir -p sent/out/deep; touch sent/out/deep/kept")
    said = run("mkdir sent/empty; prismctl run --local --file sent -- true")
    assert "--volume sent/empty:sent/empty" in said, said
    said = run("prismctl run --local --file sent --volume sent/empty:sent/empty -- touch sent/empty/new; rm sent/empty/new")
    assert "not uploaded" not in said, said
    run("prismctl run --local --file sent --volume sent/out:sent/out -- touch sent/out/new; test -e sent/out/new")
    run("prismctl run --local --volume sent/out:out --volume sent:out/deep -- true; test -e sent/out/deep/kept")


@check("a plain task whose script names /work is told that this is not its directory", PLAIN)
def work_directory():
    said = run("echo 'ls /work || true' > lists.sh; prismctl run --local lists.sh")
    assert "lists.sh mentions /work" in said, said


@check("plain tasks keep out of a project that lies at /work, and are told what they share", PLAIN and ROOT)
def project_at_work():
    run("mkdir -p /work/out")
    said = run("prismctl run --local -- 'echo 1 > /work/new; cd /work; rm -rf out; ls /work/out'")
    run("cd /work; PYTHONPATH=. prismctl run --local -- python3 -c 'import out'")
    assert "at /work/work" in run("prismctl run --local --volume /work -- true")
    same(run("ls /work; rm -r /work"), "out\n", "the project")
    assert "/work/out is on the host" in said and "/work/new is temporary and private" in said, said


@check("a run leaves no zombie to a first process that reaps nobody")
def zombies():
    run("prismctl run --local -- true; prismctl doctor || true")
    same(run("ps -eo stat,args | grep -c ^Z", status=None), "0\n", "zombies")


@check("a script in the home that lacks a module is not said to be missing itself")
def in_home():
    said = run("echo 'import nope' > own.py; HOME=$PWD prismctl run --local own.py", status=1)
    assert "~/own.py" not in said, said


@check("a container's root is told why its task cannot write in the folder of a large id", OPEN and ROOT)
def large_id():
    said = run("install -d -o 1234567 large; prismctl run --local --volume large -- touch large/file", status=1)
    assert "belongs to ID 1234567" in " ".join(said.split()), said


@check("a task does not see Prism's own data beneath /usr", OPEN and ROOT)
def data_in_usr():
    run("mkdir -p /usr/local/var/beside")
    said = run("XDG_STATE_HOME=/usr/local/var prismctl run --local -- 'find /usr/local/var -mindepth 1' 2> /dev/null; rm -r /usr/local/var")
    assert "/beside" in said and "/prism/" not in said, said


@check("a task is shown settings in /etc and secrets in /run, also where it has a link", OPEN)
def settings_and_secrets():
    shown = "--volume told:/etc/tool/conf:ro --volume told:/etc/os-release:ro --volume told:/var/run/secrets/key:ro"
    task = "cat /etc/tool/conf /etc/os-release /run/secrets/key"
    same(run(f"echo 1 > told; prismctl run --local {shown} -- {task} 2> /dev/null"), "1\n1\n1\n", "what is shown")


@check("the advice for a program and a library that are installed in /opt works", OPEN and ROOT)
def in_opt():
    run("""mkdir -p /opt/lint/bin /opt/lint/lib /opt/vendor; cp /bin/true /opt/lint/bin/lint; ln -s /opt/lint/bin/lint /usr/local/bin
        printf '#!/opt/lint/bin/lint\\n' > /usr/local/bin/wrapped; chmod +x /usr/local/bin/wrapped
        mv /usr/lib/*/libproc2.so* /opt/vendor; echo /opt/vendor > /etc/ld.so.conf.d/vendor.conf; /sbin/ldconfig""")
    for task, folder in (("lint", "lint"), ("sh -c 'wrapped; exit'", "lint"), ("free", "vendor")):
        volume = f"--volume /opt/{folder}:/opt/{folder}:ro"
        said = run(f"PATH=$PATH:/usr/local/bin prismctl run --local -- {task}", status=1)
        assert volume in " ".join(said.split()), said
        run(f"prismctl run --local {volume} -- {task}")


@check("what a task writes to a volume by its path on the machine is kept")
def own_path():
    run("mkdir kept; prismctl run --local --volume $PWD/kept -- \"mkdir -p $PWD/kept/a; touch $PWD/kept/a/new\"; test -e kept/a/new")
    if ROOT:
        disk = "/run/media/disk"
        run(f"mkdir -p {disk}; prismctl run --local --volume {disk} -- touch {disk}/new; test -e {disk}/new")
    if OPEN:
        run("prismctl run --local --volume kept:kept:ro -- touch $PWD/kept/other", status=1)


@check("the advice for an editable package works", OPEN)
def editable():
    run("""mkdir -p code env/bin; touch code/edited.py; ln -s /usr/bin/python3 env/bin/python; echo 'home = /usr/bin' > env/pyvenv.cfg
        site=$(env/bin/python -c 'import site; print(site.getsitepackages()[0])'); mkdir -p $site; echo $PWD/code > $site/own.pth""")
    task = "prismctl run --local --volume env {} -- env/bin/python -c 'import edited'"
    volume = re.search(r"--volume \S+", " ".join(run(task.format(""), status=1).split()))
    run(task.format(volume[0]))


@check("root of a rootless engine, whose ids are in two ranges, has other users in sandboxes", OPEN and ROOT)
def rootless():
    usual = "setpriv --bounding-set=-all,+chown,+dac_override,+fowner,+kill,+setgid,+setuid,+setpcap,+setfcap"
    task = "prismctl run --local -- sh -c \\'touch f; chown 1000:1000 f\\'"
    run(f"""mkfifo entered mapped; export XDG_STATE_HOME=$PWD/rootless
        unshare --user sh -c $'echo > entered; read _ < mapped; exec {usual} {task}' &
        read _ < entered
        for map in uid_map gid_map; do env printf '0 0 1\\n1 100000 65535\\n' > /proc/$!/$map; done
        echo > mapped; wait $!""")


@check("sandboxes inherit no default ACL of the folder that the data is in", OPEN)
def default_acl():
    os.mkdir("team")
    # The owner, the group, group 2000, the mask and all others may do everything.
    entries = b"".join(struct.pack("<HHi", tag, 7, id) for tag, id in ((1, -1), (4, -1), (8, 2000), (16, -1), (32, -1)))
    os.setxattr("team", "system.posix_acl_default", struct.pack("<I", 2) + entries)
    said = run("export XDG_STATE_HOME=$PWD/team; prismctl doctor > /dev/null && prismctl run --local -- 'umask 077; touch key; ls -l key'")
    assert "-rw------- " in said and "unsandboxed" not in said, said


@check("a program in a group or session of its own has its time to save, and is not left running", PLAIN)
def under_timeout():
    run("""mkdir saves; echo 'trap "sleep 1; touch saves/all; exit" TERM; sleep 100 & wait' > saves/it.sh""")
    for own in ("timeout 1h", "setsid -w"):
        run(f"prismctl run --local --time-limit 3s --volume saves -- '{own} sh saves/it.sh; echo done'; rm saves/all")
    said = run("prismctl run --local --name leaves -- 'timeout 90 sleep 80 > /dev/null 2>&1 & sleep 1'; prismctl job results leaves")
    assert "left 2 programs running" in " ".join(said.split()), said


@check("a plain task is told where sockets fit, and its home does not hang on /tmp", PLAIN)
def socket_at_home():
    bind = "import os, socket; socket.socket(socket.AF_UNIX).bind(os.path.expanduser('~/S.gpg-agent.browser'))"
    assert "HOME=$TMPDIR" in run(["prismctl", "run", "--retries", "0", "--", "python3", "-c", bind], status=1)
    run(["prismctl", "run", "--", "sh", "-c", f'HOME=$TMPDIR python3 -c "{bind}"'])
    run("mkdir home; prismctl run --volume home -- sh -c 'rm $(dirname $TMPDIR); mkdir -p ~/home; touch ~/home/kept'; test -e home/kept")


@check("a plain task that becomes another user is told why its folders are closed", PLAIN and ROOT)
def steps_down():
    assert "TMPDIR=/tmp" in run("prismctl run --retries 0 -- setpriv --reuid 65534 mktemp", status=1)
    run("prismctl run --env TMPDIR=/tmp -- setpriv --reuid 65534 mktemp")


@check("root's plain task has root's powers over other users where sandboxes run too", OPEN and ROOT)
def powers():
    run("install -d -o 1000 annas; prismctl run --isolation none -- sh -ec \"touch $PWD/annas/x; chown 1000 $PWD/annas/x; setpriv --reuid 1000 true; ! mount -t tmpfs x /mnt\"")


@check("an account's plain task has set-uid programs where sandboxes run too", OPEN and ROOT)
def set_uid():
    run("install -m 4755 /usr/bin/id /usr/local/bin/as-root")
    run("cd /; setpriv --reuid 1000 env HOME=/ prismctl run --isolation none -- sh -c 'test $(/usr/local/bin/as-root -u) = 0'")


@check("what an account's task began as root holds up neither its end nor its time limit, and is named", (OPEN or PLAIN) and ROOT)
def survivors():
    run("install -m 4755 /usr/bin/setpriv /usr/local/bin/like-sudo")
    for script, status, words in (
        ("exec sleep 611", 1, "timeout"),
        ("mkdir made; touch made/file; sleep 611 > /dev/null 2>&1 &", 0, "sudo rm -r"),
    ):
        command = ["/usr/local/bin/like-sudo", "--reuid", "0", "sh", "-c", script]
        job = {"job": "as-root", "isolation": "none", "grace": "0s", "timeout": "1s" if status else "1m", "command": command}
        said = run("cd /; timeout 40 setpriv --reuid 1000 env HOME=/ prismctl run -", status=status, stdin=json.dumps(job))
        said = " ".join(said.split())
        pid = run("pgrep -fx 'sleep 611'").strip()
        until(lambda: not run(f"ps -o args= -p $(ps -o ppid= -p {pid}) | grep -e --heir", status=None), "the end of the heir")
        run(f"kill {pid}")
        assert words in said and f"sudo kill {pid}" in said, said
        run(re.search("sudo (rm -r '.*?')", said)[1] if status == 0 else "true")


@check("su works in a task where the machine's PAM is laid out as Red Hat's", OPEN and ROOT)
def authselect():
    run("mkdir /etc/authselect; mv /etc/pam.d/common-account /etc/authselect; ln -s /etc/authselect/common-account /etc/pam.d")
    run("prismctl run --retries 0 -- su user -c id")


@check("a folder of root's in an account's home is named", PLAIN and ROOT)
def closed_home():
    run("install -d -o 1000 /home/dev; mkdir -p /home/dev/.local/share")
    assert "chown 1000 /home/dev/.local)" in run("cd /; HOME=/home/dev setpriv --reuid 1000 prismctl run -- true")


@check("a file with holes that is too long is disk_exceeded", OPEN)
def holes():
    assert "disk_exceeded" in run("XDG_STATE_HOME=/dev/shm/holes prismctl run --retries 0 --disk 10Mi -- truncate -s 8G image", status=1)


@check("a state folder that is mounted noexec is named, whoever starts the program", PLAIN and ROOT)
def noexec():
    run("echo true > s.sh; chmod +x s.sh")
    said = run("XDG_STATE_HOME=/dev/shm/noexec prismctl run --retries 0 --file s.sh -- python3 -c 'import subprocess; subprocess.run([\"./s.sh\"])'", status=1)
    assert "mounted noexec" in said, said


@check("limits of the shell are named, and no advice is given that they defeat", PLAIN and ROOT)
def ulimits():
    said = run("ulimit -v 3000000 -t 900; prismctl run --retries 0 --memory 4Gi -- python3 -c 'bytearray(7 << 29)'", status=1)
    assert "(ulimit -v), 900 s" in said and "less memory than the job requests" in said and "raise the limit" not in said, said


@check("a start through a loader is named as the cause", PLAIN and ROOT)
def loader():
    assert "through a dynamic loader" in run("/lib64/ld-linux-x86-64.so.2 $(command -v prismctl) run -- true", status=1)


@check("an account that has changed its group is told that this takes its further ids", OPEN and ROOT)
def other_group():
    run("/usr/sbin/useradd -m berta && /usr/sbin/groupadd team")
    said = run("setpriv --reuid berta --regid team --clear-groups env HOME=/home/berta prismctl doctor | tr -s ' \\n' ' '")
    assert "after newgrp" in said and "setcap" not in said, said


@check("the files of a ConfigMap are sent once", PLAIN)
def config_map():
    run("mkdir -p map/..2026_01 && touch map/..2026_01/a && ln -s ..2026_01 map/..data && ln -s ..data/a map/a")
    same(run("prismctl run --local --file map -- find map -type f 2> /dev/null"), "map/a\n", "files")


@check("a run that was killed is listed with what it had done", PLAIN)
def killed_run():
    own = "export XDG_STATE_HOME=$PWD/cut;"
    run(f"{own} prismctl run --local --array 2 --cpu 100m -- 'sleep {{index}}00' > /dev/null 2>&1 & echo $! > pid")
    until(lambda: '"completed":1' in run("find cut -name view.json -exec cat {} +", status=None), "its first task")
    run("kill -9 $(cat pid)")
    # It holds the run's lock until its last thread is gone.
    until(lambda: not run("ps -L -o stat= -p $(cat pid) | grep -v ^Z", status=None), "its end")
    said = run(f"{own} prismctl job ls")
    assert "1/2" in said, said


@check("a plain task finds /work where runs are kept under a name with a blank", PLAIN)
def blank():
    run("mkdir made; XDG_STATE_HOME=\"$PWD/My Project\" prismctl run --local --volume made -- 'echo 1 > /work/made/r'; test -s made/r")


@check("a plain task is not told of what only a sandbox lacks", PLAIN)
def network():
    said = run(["prismctl", "run", "--local", "--", "sh", "-c", "echo Connection refused >&2; exit 1"], status=1)
    assert "--network" not in said, said


@check("a task that is refused a thread is told of its limits", PLAIN)
def threads():
    many = "import threading, time; [threading.Thread(target=time.sleep, args=[1]).start() for _ in range(64)]"
    said = run(f"ulimit -s 65536; prismctl run --local -- python3 -c '{many}'", status=1)
    assert "each thread also uses 64 MiB" in " ".join(said.split()), said


@check("a task that misses a folder at the top is told how to get it", OPEN)
def top_folder():
    said = " ".join(run(["prismctl", "run", "--local", "--", "cd /checks"], status=1).split())
    assert "--volume /checks:/checks" in said and "--isolation none" in said, said
    run(["prismctl", "run", "--local", "--isolation", "none", "--", "cd /checks"])


@check("prismd end finds what a server with a directory of its own has left", OPEN and not ACCOUNT)
def left():
    env = "unset XDG_STATE_HOME; export XDG_CONFIG_HOME=$PWD/own;"
    run(f"{env} nohup prismd --bootstrap --api=127.0.0.1:0 --allow-plain --data-dir=$PWD/data > server 2>&1 & echo $! > pid")
    until(lambda: "is ready" in run("cat server"), "a server")
    run(f"{env} prismctl job submit --isolation none -- sleep 601")
    until(lambda: run("pgrep -fx 'sleep 601'", status=None), "its task")
    run("kill $(cat pid)")
    until(lambda: "sandboxes stopped: 1" in run(f"{env} prismd end", status=None), "the end of its task")


@check("doctor in an open container says that sandboxes run", OPEN)
def doctor():
    run("prismctl doctor")


@check("doctor looks at the disk where this account's server has its data", ACCOUNT)
def data_on_disk():
    def on_disk(variables):
        checks = json.loads(run(f"{variables} prismctl doctor -o json"))["checks"]
        return next(found for found in checks if found["name"] == "sandbox-on-disk")

    assert "/.local/state/prism" in on_disk("")["lost"], on_disk("")
    assert on_disk("PRISM_DATA_DIR=/var/lib/prism/data")["works"]


@check("doctor in a plain container names what would allow sandboxes", PLAIN)
def no_sandboxes():
    said = run("prismctl doctor", status=1)
    assert "seccomp=unconfined" in said, said


@check("a server that cannot isolate refuses such work and names the flag", PLAIN)
def refusal():
    run("prismctl example hello-job; nohup prismd dev > server 2>&1 & echo $! > pid")
    until(lambda: "ended with 0" in run("prismctl info > /dev/null; echo ended with $?"), "a server")
    assert "--allow-plain" in run("prismctl job submit hello-job/job.yaml", status=2)
    run("prismctl job submit --queue hello-job/job.yaml")
    until(lambda: "--allow-plain" in run("prismctl explain hello"), "an explanation that names the flag")
    assert "reports a problem with sandbox: create a user namespace" in run("prismctl explain hello 2>&1")
    assert "reports a problem with sandbox: create a user namespace" in run("prismctl job submit hello-job/job.yaml --queue --name other 2>&1")
    assert "running locally instead" in run("prismctl run -- true 2>&1")
    assert "COMPLETED" in run("prismctl job results command")
    assert "local runs (command" in run("prismctl job ls")
    run("prismctl run --name hello -- true")
    assert "newer local run of hello" in run("prismctl job get hello")
    assert "repeat the same `prismctl run`" in run("prismctl job retry command", status=None)
    run("kill $(cat pid)")


@check("a program that is killed for the container's memory is told of", SMALL)
def killed():
    hold = "python3 -c 'import time; b = bytes([1]) * (150 << 20); time.sleep(3)'"
    start = f"for n in 1 2 3; do {hold} & all=\"$all $!\"; done"
    said = run(["prismctl", "run", "--", "sh", "-c", f"{start}; for one in $all; do wait $one || exit; done"], status=1)
    assert "out_of_memory" in said and "400 MiB of memory available to this container" in said, said
    # The shell ends well, and it may have been anybody's program.
    said = run(["prismctl", "run", "--", "sh", "-c", f"{start}; wait"])
    assert "may be missing" in said, said


main()
