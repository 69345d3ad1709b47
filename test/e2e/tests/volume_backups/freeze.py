"""Usage: freeze.py catch SERVICE_PID DAEMON_PID | wait-for-thaw SERVICE_PID

`catch` starts a backup, stops its data task while the service is frozen, and prints the task's PID.
"""

import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

action, service = sys.argv[1], Path("/proc", sys.argv[2])


def is_frozen():
    for line in (service / "cgroup").read_text().splitlines():
        group = line.split(":", 2)[2]
        for name in f"{group}/cgroup.freeze", f"freezer{group}/freezer.state":
            path = Path(f"/sys/fs/cgroup/{name}")
            if path.exists() and path.read_text().strip() in ("1", "FROZEN"):
                return True
    return "State:\tT" in (service / "status").read_text()


def step_until_frozen(task, deadline):
    """Runs the task for a millisecond at a time."""
    with contextlib.suppress(ProcessLookupError):
        while time.monotonic() < deadline:
            os.kill(task, signal.SIGSTOP)
            if is_frozen():
                # The task may already have asked for the thaw.
                time.sleep(0.1)
                if is_frozen():
                    return True
            os.kill(task, signal.SIGCONT)
            time.sleep(0.001)
    return False


def catch(daemon):
    deadline = time.monotonic() + 90
    backup = None
    while time.monotonic() < deadline:
        if backup is None or backup.poll() is not None:
            command = ["prismctl", "volume", "backup", "data"]
            backup = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        command = ["pgrep", "-P", daemon, "-f", " data-task"]
        for task in subprocess.run(command, capture_output=True, check=False).stdout.split():
            if step_until_frozen(int(task), deadline):
                backup.kill()
                return int(task)
    backup.kill()
    sys.exit("no backup froze the service")


def wait_for_thaw():
    # Shorter than a freeze's own time limit, which would also thaw the service.
    deadline = time.monotonic() + 20
    while is_frozen():
        if time.monotonic() > deadline:
            sys.exit("the service is still frozen")
        time.sleep(0.02)


if action == "catch":
    print(catch(sys.argv[3]))
else:
    wait_for_thaw()
