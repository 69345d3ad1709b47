"""Prints median times as JSON. Usage: measure.py IMAGE STARTS ROUNDS COPIES MIB"""

import json
import os
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from importlib.metadata import version
from statistics import median

from e2b import Sandbox

COMMAND = "echo hello"
# The SDK's limit for one fork call. Empty sandboxes get the same concurrency.
BATCH = 20
FILES_PER_MIB = 4

times: defaultdict[str, list[float]] = defaultdict(list)


@contextmanager
def timed(name: str) -> Iterator[None]:
    start = time.perf_counter()
    yield
    times[name].append((time.perf_counter() - start) * 1000)


def remove(sandboxes: list[Sandbox]) -> None:
    """Also waits for the removals, so that they do not slow the next sample."""
    for sandbox in sandboxes:
        sandbox.kill()
    time.sleep(0.1 + 0.03 * len(sandboxes))
    os.sync()


def measure_start(image: str) -> None:
    with timed("start_ms"):
        sandbox = Sandbox.create()
        assert sandbox.commands.run(COMMAND).stdout == "hello\n"
    remove([sandbox])
    for name, network in [("docker_ms", "bridge"), ("docker_no_network_ms", "none")]:
        run = [
            "docker",
            "run",
            "--name=timed",
            "--pull=never",
            f"--network={network}",
            image,
        ]
        with timed(name):
            assert (
                subprocess.check_output([*run, "/bin/bash", "-l", "-c", COMMAND])
                == b"hello\n"
            )
        subprocess.check_output(["docker", "rm", "timed"])


def create_small() -> Sandbox:
    """A hundred sandboxes of the default size would reserve 50 GiB."""
    return Sandbox.create(memory_mb=128)


def measure_empty(count: int) -> None:
    for name, threads in [("empty_ms", BATCH), ("empty_sequential_ms", 1)]:
        with timed(name), ThreadPoolExecutor(threads) as pool:
            sandboxes = list(pool.map(lambda _: create_small(), range(count)))
        remove(sandboxes)


def measure_forks(count: int, mib: int) -> None:
    """Uses a new source, so that the time includes capturing its files."""
    source = create_small()
    files, size = mib * FILES_PER_MIB, 2**20 // FILES_PER_MIB
    source.commands.run(
        f"for n in {{1..{files}}}; do head -c {size} /dev/urandom > $n; done"
    )
    os.sync()
    forks: list[Sandbox] = []
    with timed("forks_ms"):
        while len(forks) < count:
            for fork in source.fork(count=min(BATCH, count - len(forks))):
                if isinstance(fork, Exception):
                    raise fork
                forks.append(fork)
    assert (
        forks[-1].commands.run("cksum *").stdout
        == source.commands.run("cksum *").stdout
    )
    remove([source, *forks])


def main() -> None:
    image = sys.argv[1]
    starts, rounds, copies, mib = map(int, sys.argv[2:])
    # The first start of each side fills caches.
    measure_start(image)
    times.clear()
    for _ in range(starts):
        measure_start(image)
    for _ in range(rounds):
        measure_empty(copies)
        measure_forks(copies, mib)
    medians = {name: round(median(samples), 1) for name, samples in times.items()}
    sizes = {"starts": starts, "rounds": rounds, "copies": copies, "source_mib": mib}
    print(json.dumps({**medians, **sizes, "sdk_version": version("e2b")}))


if __name__ == "__main__":
    main()
