"""Changes `agent` and `upper/work` at random, and compares them with the version restored in `copy`."""

import os
import random
import shutil
import stat
import subprocess
from collections.abc import Callable
from contextlib import suppress
from typing import Any

Mapping = Any
Entry = tuple[int, int, bytes | str | None, str]
TREES = {"agent": "copy", "upper/work": "copy/.prism-work"}
NAMES = ["a", "a.b", "a0", "b", "ignored", "z"]


def describe(root: str, known: dict[tuple[int, int], bytes]) -> dict[str, Entry]:
    """Maps each path to its mode, time, content and first name. `known` has the contents by inode."""
    found: dict[str, Entry] = {}
    first_names: dict[int, str] = {}
    for path in sorted(list_paths(root)):
        name, info = os.path.relpath(path, root), os.lstat(path)
        if name.startswith(".prism-") or "ignored" in name.split("/")[: None if stat.S_ISDIR(info.st_mode) else -1]:
            continue
        if stat.S_ISREG(info.st_mode):
            content = known.get((info.st_dev, info.st_ino))
            if content is None:
                with open(path, "rb") as file:
                    content = file.read()
            found[name] = (info.st_mode, info.st_mtime_ns, content, first_names.setdefault(info.st_ino, name))
        elif not stat.S_ISFIFO(info.st_mode):
            target = os.readlink(path) if stat.S_ISLNK(info.st_mode) else None
            found[name] = (info.st_mode, info.st_mtime_ns, target, name)
    return found


def list_paths(root: str) -> list[str]:
    return [f"{outer}/{name}" for outer, directories, files in os.walk(root) for name in directories + files]


class Writer:
    """Remembers what it wrote, because reading a file would end its watch and hide a missed event."""

    def __init__(self, seed: int, map_file: Callable[[str], Mapping]) -> None:
        self.random, self.map_file = random.Random(seed), map_file
        self.contents: dict[tuple[int, int], bytes] = {}
        self.mappings: list[tuple[tuple[int, int], Mapping]] = []
        self.descriptors: list[int] = []
        self.history: list[str] = []

    def create_originals(self, root: str) -> None:
        for path in ["a", "b/a", "top/a", "top/d1/1", "top/d1/z", "top/d3/3"]:
            os.makedirs(os.path.dirname(f"{root}/{path}"), exist_ok=True)
            self.write(f"{root}/{path}")

    def step(self) -> None:
        if not self.history:
            for number in range(400):
                directory = f"{list(TREES)[number % 2]}/top/d{number % 9}"
                os.makedirs(directory, exist_ok=True)
                self.write(f"{directory}/{number}")
            self.history.append("filled")
            return
        for _ in range(self.random.choice([0, 1, 1, 2, 6])):
            tree = self.random.choice(list(TREES))
            paths = sorted(list_paths(tree))
            directories = [tree, *(path for path in paths if stat.S_ISDIR(os.lstat(path).st_mode))]
            recent = [path for path in paths if os.path.basename(path) in NAMES]
            old = self.random.choice(self.random.choice([paths, recent, directories[1:]]) or directories)
            new = f"{self.random.choice(directories)}/{self.random.choice(NAMES)}"
            if old != tree:
                with suppress(OSError):
                    self.change(old, new)

    def change(self, old: str, new: str) -> None:
        info = os.lstat(old)
        inode, kinds = (info.st_dev, info.st_ino), ["create", "mkdir", "symlink", "fifo", "rename", "time", "held"]
        if stat.S_ISREG(info.st_mode):
            kinds += ["write", "child", "link", "brief link", "map", "open", "read", "truncate", "chmod", "delete"]
        elif stat.S_ISDIR(info.st_mode) and len(list_paths(old)) < 30:
            kinds += ["delete", "chmod"]
        kind = self.random.choice([*kinds, "held", "rename"])
        self.history.append(f"{kind} {old} {new}")
        if kind in ("create", "brief link") and os.path.lexists(new):
            return
        actions: dict[str, Callable[[], object]] = {
            "create": lambda: self.write(new),
            "mkdir": lambda: self.make_tree(new),
            "symlink": lambda: os.symlink("nowhere", new),
            "fifo": lambda: os.mkfifo(new),
            "rename": lambda: os.rename(old, new),
            "time": lambda: os.utime(old, ns=(0, len(self.history)), follow_symlinks=False),
            "held": self.write_held,
            "write": lambda: self.write(old),
            "child": lambda: self.write_in_child(old, inode),
            "link": lambda: os.link(old, new),
            "brief link": lambda: self.write_through_link(old, new),
            "map": lambda: self.mappings.append((inode, self.map_file(old))),
            "open": lambda: self.descriptors.append(os.open(old, os.O_WRONLY)),
            "read": lambda: os.close(os.open(old, os.O_RDONLY)),
            "truncate": lambda: self.extend(old, inode),
            "chmod": lambda: os.chmod(old, info.st_mode & 0o777 ^ 0o004),
            "delete": lambda: shutil.rmtree(old) if stat.S_ISDIR(info.st_mode) else os.unlink(old),
        }
        actions[kind]()

    def text(self) -> bytes:
        return b"%08d" % self.random.randrange(10**8)

    def record(self, inode: tuple[int, int], start: bytes) -> None:
        self.contents[inode] = start + self.contents[inode][len(start) :]

    def write(self, path: str) -> None:
        with open(path, "wb") as file:
            info, text = os.fstat(file.fileno()), self.text()
            file.write(text)
        self.contents[info.st_dev, info.st_ino] = text

    def make_tree(self, path: str) -> None:
        os.makedirs(f"{path}/inner")
        self.write(f"{path}/inner/a")

    def write_through_link(self, path: str, link: str) -> None:
        os.link(path, link)
        self.write(link)
        os.unlink(link)

    def extend(self, path: str, inode: tuple[int, int]) -> None:
        os.truncate(path, len(self.contents[inode]) + 1)
        self.contents[inode] += b"\0"

    def write_in_child(self, path: str, inode: tuple[int, int]) -> None:
        text = self.text()
        subprocess.run(["/bin/sh", "-c", 'printf %s "$0" 1<>"$1"', text, path], check=True)
        self.record(inode, text)

    def write_held(self) -> None:
        """Writes to a file that an earlier step opened, and that may have lost its name."""
        text = self.text()
        if self.mappings and self.random.random() < 0.7:
            inode, mapping = self.random.choice(self.mappings)
            mapping[0] = text[-1:]
            self.record(inode, text[-1:])
        elif self.descriptors:
            descriptor = self.descriptors.pop(0)
            info = os.fstat(descriptor)
            os.pwrite(descriptor, text, 0)
            os.close(descriptor)
            self.record((info.st_dev, info.st_ino), text)

    def compare(self) -> None:
        for tree, copy in TREES.items():
            actual, saved = describe(tree, self.contents), describe(copy, {})
            differences = {
                name: (actual.get(name), saved.get(name))
                for name in actual | saved
                if actual.get(name) != saved.get(name)
            }
            assert not differences, f"{tree}: {differences} after {self.history[-12:]}"
