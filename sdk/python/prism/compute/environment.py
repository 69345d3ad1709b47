"""Uploads the running interpreter and its installed packages, to be mounted at their original paths."""

from __future__ import annotations

import functools
import os
import re
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from .._dual import block
from .client import Client
from .uploads import file_entry, upload_manifest

_SYSTEM = ("/usr", "/bin", "/etc")  # Tasks get these from their node.
_CONDA_STORES = ("envs", "pkgs")
_STANDARD_TESTS = re.compile(r"lib/python[^/]*/test(/|$)")
_REUSE_SECONDS = 3600  # The server keeps unused content for a day.


def is_inside(path: str, directories: Iterable[str]) -> bool:
    """Return whether a normalised absolute path is one of the directories or below one."""
    return any((path + os.sep).startswith(directory + os.sep) for directory in directories)


def installed_paths() -> list[str]:
    """Return the entries of `sys.path` that hold the standard library or installed packages."""
    standard = [os.path.dirname(os.__file__), os.path.join(sys.base_prefix, "DLLs")]
    own = (os.getcwd(), os.path.dirname(os.path.abspath(sys.argv[0])))
    return [
        path
        for path in map(os.path.abspath, filter(os.path.isdir, sys.path))
        if is_inside(path, standard)
        or os.path.basename(path) in ("site-packages", "dist-packages", "lib-dynload")
        or (path not in own and any(Path(path).glob("*.dist-info")))
    ]


def _directories() -> list[str]:
    wanted = {sys.prefix, sys.base_prefix, *installed_paths()}
    program = Path(sys.executable)
    while program.is_symlink():
        program = Path(os.path.normpath(program.parent / os.readlink(program)))
        prefix = program.parent.parent
        wanted.add(str(prefix if any(prefix.glob("lib*/python*/os.py")) else program.parent))
    outermost: list[str] = []
    for path in sorted(map(os.path.abspath, wanted)):
        if path != "/" and not is_inside(path, [*_SYSTEM, *outermost]):
            outermost.append(path)
    return outermost


@functools.lru_cache(maxsize=500_000)
def _cached_entry(name: str, path: str, modified_ns: int, changed_ns: int) -> dict[str, Any]:
    # Python ignores a bytecode cache unless the source keeps its modification time.
    return {**file_entry(name, Path(path)), "modified": max(0, modified_ns // 1_000_000)}


def _is_unneeded_cache(name: str, path: str) -> bool:
    """Return whether a file is optimised or test bytecode, which Python can compile again if needed."""
    package, separator, cache = name.rpartition("/__pycache__/")
    if not separator or not cache.endswith(".pyc"):
        return False
    is_test = "tests" in package.split("/") or _STANDARD_TESTS.match(package) is not None
    if not is_test and (sys.flags.optimize or ".opt-" not in cache):
        return False
    return (Path(path).parent.parent / (cache.partition(".")[0] + ".py")).is_file()


def _entries(directory: str, prefix: str, mounted: list[str]) -> Iterator[dict[str, Any]]:
    children = {child.name: child for child in os.scandir(directory)}
    for child in children.values():
        name = prefix + child.name
        is_store = "conda-meta" in children and child.name in _CONDA_STORES
        if child.name == ".git" or not os.access(child, os.R_OK):
            continue
        if is_store and not is_inside(sys.prefix, [child.path]):
            continue
        # A link into a package cache would dangle on the node, so its file is uploaded instead.
        if child.is_symlink() and (child.is_dir() or is_inside(os.path.realpath(child), mounted)):
            yield {"path": name, "link": os.readlink(child)}
        elif child.is_dir():
            yield from _entries(child.path, name + "/", mounted)
        elif child.is_file() and not _is_unneeded_cache(name, child.path):
            yield _cached_entry(name, child.path, child.stat().st_mtime_ns, child.stat().st_ctime_ns)


class Environment:
    """The caller's environment on one cluster."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._lock = threading.Lock()
        self._version: object = None
        self._trees: list[dict[str, str]] = []

    def trees(self) -> list[dict[str, str]]:
        """Return a job's `trees`. The environment is scanned again after a package is installed."""
        version = (time.time() // _REUSE_SECONDS, [(p, os.stat(p).st_mtime_ns) for p in installed_paths()])
        with self._lock:
            if version != self._version:
                directories = _directories()
                mounted = [*_SYSTEM, *map(os.path.realpath, directories)]
                self._trees = [self._upload(directory, mounted) for directory in directories]
                self._version = version
            return self._trees

    def _upload(self, directory: str, mounted: list[str]) -> dict[str, str]:
        entries = list(_entries(directory, "", mounted))
        return {
            "sha256": block(upload_manifest(self._client, entries, Path(directory).joinpath)),
            "at": directory,
        }
