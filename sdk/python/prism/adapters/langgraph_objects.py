"""An append-only store of numbered objects that refer to each other.

Prism reads each changed file whole when it saves a directory. So only the newest objects are in the
database, and the others are in compressed segment files that do not change.
"""

from __future__ import annotations

import bisect
import sqlite3
import zlib
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any

import ormsgpack

_SEGMENT_BYTES = 128 << 10
_CACHED_SEGMENTS = 32
# The kind, the payload and the numbers of the children.
Object = tuple[str, Any, Sequence[int]]


class ObjectStore:
    """The caller holds the database's lock, and commits."""

    def __init__(self, connection: sqlite3.Connection, directory: Path) -> None:
        self._connection, self._directory = connection, directory
        connection.execute("CREATE TABLE IF NOT EXISTS objects (number INTEGER PRIMARY KEY, data)")
        connection.execute("CREATE TABLE IF NOT EXISTS segments (first INTEGER PRIMARY KEY, last)")
        segments = connection.execute("SELECT first, last FROM segments ORDER BY first").fetchall()
        rows = connection.execute("SELECT number, data FROM objects").fetchall()
        self._firsts = [first for first, _ in segments]
        self._recent: dict[int, Object] = {number: ormsgpack.unpackb(data) for number, data in rows}
        self._recent_bytes = sum(len(data) for _, data in rows)
        self._segment = lru_cache(_CACHED_SEGMENTS)(self._read)
        self.last: int = max(self._recent, default=segments[-1][1] if segments else 0)
        # The objects that this process has seen, by a digest of their content.
        self.known: dict[object, int] = {}
        self.loaded: set[int] = set()

    def add(self, kind: str, payload: object, children: Sequence[int] = ()) -> int:
        """Store an object and return its number."""
        data = ormsgpack.packb(added := (kind, payload, children))
        self._connection.execute("INSERT INTO objects VALUES (?, ?)", (self.last + 1, data))
        self.last += 1
        self._recent[self.last] = added
        self._recent_bytes += len(data)
        if self._recent_bytes > _SEGMENT_BYTES:
            self._seal()
        return self.last

    def get(self, number: int) -> Object:
        """Return an object."""
        if number in self._recent:
            return self._recent[number]
        return self._segment(self._firsts[bisect.bisect(self._firsts, number) - 1])[number]

    def __iter__(self) -> Iterator[tuple[int, Object]]:
        for first in self._firsts:
            yield from self._segment(first).items()
        yield from self._recent.items()

    def sweep(self, roots: Iterable[int]) -> None:
        """Delete the objects that `roots` do not lead to. Their last references must be committed."""
        self._seal()
        self._connection.commit()
        live = set(roots)
        for first in self._firsts[::-1]:
            objects = self._segment(first)
            # An object is newer than its children, so one backward pass finds them all.
            for number in sorted(objects, reverse=True):
                if number in live:
                    live.update(objects[number][2])
            kept = {number: item for number, item in objects.items() if number in live}
            if not kept:
                self._connection.execute("DELETE FROM segments WHERE first = ?", (first,))
                self._connection.commit()
                self._firsts.remove(first)
                (self._directory / str(first)).unlink()
            elif len(kept) < len(objects):
                self._write(first, kept)
        self._segment.cache_clear()
        self.known = {key: number for key, number in self.known.items() if number in live}

    def _seal(self) -> None:
        if self._recent:
            self._write(first := min(self._recent), self._recent)
            self._connection.execute("INSERT INTO segments VALUES (?, ?)", (first, self.last))
            self._connection.execute("DELETE FROM objects")
            self._firsts.append(first)
            self._recent, self._recent_bytes = {}, 0

    def _write(self, first: int, objects: dict[int, Object]) -> None:
        # Prism may save the directory at any moment.
        self._directory.mkdir(exist_ok=True)
        partial = self._directory / "partial"
        partial.write_bytes(zlib.compress(ormsgpack.packb(objects, option=ormsgpack.OPT_NON_STR_KEYS)))
        partial.replace(self._directory / str(first))

    def _read(self, first: int) -> dict[int, Object]:
        data = zlib.decompress((self._directory / str(first)).read_bytes())
        objects: dict[int, Object] = ormsgpack.unpackb(data, option=ormsgpack.OPT_NON_STR_KEYS)
        return objects
