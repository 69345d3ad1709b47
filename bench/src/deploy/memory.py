"""Samples the resident memory of the server, the client and their descendants during a build and an export.

Usage: SERVER_PID=PID memory.py LAYER_MIB

The image has three layers of random bytes: one uploaded, one written by RUN, and one copied from another stage.
"""

import json
import os
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path


def resident_kib(pid: int) -> int:
    total = 0
    # A process can exit at any time.
    with suppress(FileNotFoundError, ProcessLookupError):
        total += int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE") // 1024
    return total


def with_descendants(roots: list[int]) -> set[int]:
    """Also finds the server's detached helpers, whose arguments name its directory."""
    found = list(roots)
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(FileNotFoundError, ProcessLookupError):
            parent = Path(f"/proc/{name}/stat").read_bytes().rpartition(b")")[2].split()[1]
            children.setdefault(int(parent), []).append(int(name))
            if os.getcwdb() in Path(f"/proc/{name}/cmdline").read_bytes():
                found.append(int(name))
    for pid in found:
        found.extend(children.get(pid, []))
    return set(found)


def peak_kib(*command: str) -> int:
    peak = 0
    with subprocess.Popen(command, stdout=sys.stderr) as client:
        while client.poll() is None:
            processes = with_descendants([int(os.environ["SERVER_PID"]), client.pid])
            peak = max(peak, sum(map(resident_kib, processes)))
            time.sleep(0.02)
    if client.returncode:
        raise subprocess.CalledProcessError(client.returncode, command)
    return peak


def main() -> None:
    mib = int(sys.argv[1])
    Path("large").mkdir()
    with open("large/uploaded", "wb") as file:
        for _ in range(mib):
            file.write(os.urandom(1 << 20))
    Path("large/Dockerfile").write_text(
        f"FROM host AS first\nCOPY uploaded /\nRUN head -c {mib}M /dev/urandom > /written\n"
        "FROM first\nCOPY --from=first /written /copied\n"
    )
    # The server releases its startup memory after one second, and that must not count as the peak.
    time.sleep(2)
    build = peak_kib("prismctl", "build", "large", "-t", "large")
    export = peak_kib("prismctl", "image", "export", "large", "large.tar")
    if Path("large.tar").stat().st_size < 3 * mib << 20:
        raise RuntimeError("the exported image lacks a layer")
    print(json.dumps({"layer_mib": mib, "build_kib": build, "export_kib": export, "peak_kib": max(build, export)}))


if __name__ == "__main__":
    main()
