#!/usr/bin/env python3
"""A `command` provider whose machines are processes on the server.

To use a cloud, replace `create`, `machines` and `remove` with calls to its API.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

request = json.load(sys.stdin)
# In a cloud, the cluster, the pool and the machine's name are tags.
directory = Path(os.environ["MACHINES_DIR"], request["cluster"], request["pool"])


def start_time(pid: int) -> str | None:
    """Distinguishes a process from a later one with the same ID. None if it has exited."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] == "Z" else fields[19]


def machines() -> dict[str, int]:
    found = {}
    for path in directory.glob("*.json"):
        pid, started = json.loads(path.read_text())
        if started and start_time(pid) == started:
            found[path.stem] = pid
    return found


def create(name: str) -> int:
    directory.mkdir(parents=True, exist_ok=True)
    with open(directory / f"{name}.log", "ab") as log:
        # In a cloud, the script is the machine's user data.
        shell = subprocess.Popen(["/bin/sh"], stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True)
    record = directory / f"{name}.new"
    record.write_text(json.dumps([shell.pid, start_time(shell.pid)]))
    record.rename(directory / f"{name}.json")
    assert shell.stdin
    shell.stdin.write(request["script"].encode())
    shell.stdin.close()
    return shell.pid


def remove(name: str) -> None:
    if pid := machines().get(name):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)


if request["action"] == "create":
    print(json.dumps({"id": str(machines().get(request["machine"]) or create(request["machine"]))}))
elif request["action"] == "list":
    print(json.dumps({"machines": [{"name": name, "id": str(pid), "state": "running"} for name, pid in machines().items()]}))
elif request["action"] == "remove":
    remove(request["machine"])
else:
    sys.exit(f"unknown action {request['action']}")
