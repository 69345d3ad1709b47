"""Writes steps' values to files that the node is already watching, in the ways that are easiest to miss.

A value is `NODE=NUMBER`, and each number is used once. It selects the file and the way to write it.
"""

import ctypes
import os
import re
from typing import Any

DIRECTORY = os.environ["PRISM_AGENT_DIR"]
# Enough for the node to watch the directory instead of scanning it.
SLOTS, SLOT_BYTES = 50, 64
MAPPED: dict[str, Any] = {}


def map_file(path: str) -> Any:
    """Closes the descriptor, which Python's `mmap` would keep."""
    libc, descriptor = ctypes.CDLL(None), os.open(path, os.O_RDWR)
    libc.mmap.restype = ctypes.POINTER(ctypes.c_char * SLOT_BYTES)
    page = libc.mmap(None, SLOT_BYTES, 3, 1, descriptor, 0)  # Readable, writable and shared.
    os.close(descriptor)
    return page.contents


def write_to_old_mapping(path: str, value: str) -> None:
    (MAPPED.get(path) or map_file(path)).value = value.encode()


def write_to_new_mapping(path: str, value: str) -> None:
    map_file(path).value = value.encode()


def write_by_rename(path: str, value: str) -> None:
    os.makedirs(f"{path}.new", exist_ok=True)
    with open(f"{path}.new/value", "w") as file:
        file.write(value)
    os.rename(f"{path}.new/value", path)
    os.rmdir(f"{path}.new")


def write_in_child(path: str, value: str) -> None:
    os.spawnl(os.P_WAIT, "/bin/sh", "sh", "-c", 'printf %s "$0" > "$1"', value, path)


def write_through_link(path: str, value: str) -> None:
    os.link(path, f"{path}.link")
    with open(f"{path}.link", "w") as file:
        file.write(value)
    os.unlink(f"{path}.link")


WRITERS = [write_to_old_mapping, write_to_new_mapping, write_by_rename, write_in_child, write_through_link]


def create_slot(number: int) -> str:
    path = f"{DIRECTORY}/slots/{number}"
    if not os.path.exists(path) or not os.path.getsize(path):
        with open(path, "wb") as file:
            file.truncate(SLOT_BYTES)
    return path


def prepare_slots() -> None:
    """A new modification time makes the run's first save read each file, which starts its watch."""
    os.makedirs(f"{DIRECTORY}/slots", exist_ok=True)
    for number in range(SLOTS):
        path = create_slot(number)
        os.utime(path)
        if WRITERS[number % len(WRITERS)] is write_to_old_mapping:
            MAPPED[path] = map_file(path)


def write_value(value: str) -> None:
    number = int(value.rpartition("=")[2])
    WRITERS[number % len(WRITERS)](create_slot(number), value)


def read_values() -> dict[str, str]:
    """Returns each node's latest value. Commands write theirs outside the slots."""
    found = []
    for directory, _, names in os.walk(DIRECTORY):
        for name in names:
            with open(f"{directory}/{name}") as file:
                if match := re.fullmatch(r"(.+)=(\d+)", file.read().rstrip("\0")):
                    found.append((int(match[2]), match[1], match[0]))
    return {node: value for _, node, value in sorted(found)}
