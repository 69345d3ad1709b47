"""The rows of LangGraph's two tables. Old rows move from the database into pages in the object store."""

from __future__ import annotations

import sqlite3
import zlib
from collections.abc import Collection, Iterable, Iterator
from contextlib import closing, contextmanager
from typing import Any, NamedTuple

import ormsgpack

from .langgraph_objects import ObjectStore

# Each table, and its column that refers to an object.
TABLES = {"checkpoints": "checkpoint", "writes": "value"}
_KEY = "thread_id = ? AND checkpoint_ns = ? AND checkpoint_id = ?"
_PAGE_CHECKPOINTS, _RECENT_CHECKPOINTS = 48, 8
# The rows of one checkpoint, by table.
Rows = dict[str, list[dict[str, Any]]]


class Key(NamedTuple):
    """Identifies a checkpoint. IDs sort by time."""

    thread: str
    namespace: str
    id: str


def references(rows: Rows) -> list[int]:
    """Return the objects that a checkpoint's rows refer to."""
    return [int(row[column]) for table, column in TABLES.items() for row in rows[table]]


def _tag(*names: str) -> bytes:
    return zlib.crc32(repr(names).encode()).to_bytes(4, "big")


def _insert(connection: sqlite3.Connection, rows: Rows) -> None:
    for table in TABLES:
        for row in rows[table]:
            columns, marks = ", ".join(row), ", ".join("?" * len(row))
            connection.execute(f"INSERT INTO {table} ({columns}) VALUES ({marks})", [*row.values()])


class Tables:
    """A checkpoint in the database hides its copies in pages, and a newer page hides an older one."""

    def __init__(self, connection: sqlite3.Connection, objects: ObjectStore) -> None:
        self._connection, self._objects = connection, objects
        # `tags` has a checksum of each thread and namespace, so that a search skips most pages.
        connection.execute("CREATE TABLE IF NOT EXISTS pages (object INTEGER PRIMARY KEY, low, high, tags)")

    def read(self, key: Key) -> Rows:
        """Return a checkpoint's rows that are in the database."""
        rows: Rows = {}
        for table in TABLES:
            cursor = self._connection.execute(f"SELECT * FROM {table} WHERE {_KEY}", key)
            rows[table] = [dict(zip([column[0] for column in cursor.description], row)) for row in cursor]
        return rows

    def replace(self, key: Key, rows: Rows | None) -> None:
        """Replace or delete a checkpoint's rows in the database."""
        for table in TABLES:
            self._connection.execute(f"DELETE FROM {table} WHERE {_KEY}", key)
        if rows:
            _insert(self._connection, rows)

    def find(self, key: Key) -> Rows:
        """Return a checkpoint's rows, wherever they are."""
        if not (rows := self.read(key))["checkpoints"]:
            query = "SELECT object FROM pages WHERE instr(tags, ?) AND ? BETWEEN low AND high ORDER BY 1 DESC"
            for (number,) in self._connection.execute(query, (_tag(*key[:2]), key.id)).fetchall():
                if found := self._page(number).get(key):
                    return found
        return rows

    def thaw(self, key: Key) -> Rows:
        """Bring a checkpoint into the database before a write to it, and return its rows."""
        if (rows := self.find(key)) != self.read(key):
            self.replace(key, rows)
        return rows

    def threads_with(self, text: str) -> list[str]:
        """Return the thread IDs that contain a text."""
        query = "SELECT DISTINCT thread_id FROM checkpoints WHERE instr(thread_id, ?)"
        return [thread for (thread,) in self._connection.execute(query, (text,))]

    def latest(self, thread: str, namespace: str) -> Key:
        """Return the key of the newest checkpoint. Its ID is empty if there is none."""
        query = "SELECT max(checkpoint_id) FROM checkpoints WHERE thread_id = ? AND checkpoint_ns = ?"
        newest = self._connection.execute(query, (thread, namespace)).fetchone()[0] or ""
        query = "SELECT object, high FROM pages WHERE high > ? AND instr(tags, ?) ORDER BY high DESC"
        for number, high in self._connection.execute(query, (newest, _tag(thread, namespace))).fetchall():
            if high > newest:
                newest = max([newest, *(k.id for k in self._page(number) if k[:2] == (thread, namespace))])
        return Key(thread, namespace, newest)

    def of_thread(self, thread: str | None) -> dict[Key, Rows]:
        """Return the checkpoints of one thread, or of all."""
        found: dict[Key, Rows] = {}
        for number in self._pages(thread):
            found.update(self._page(number))
        found.update({key: self.read(key) for key in self._keys()})
        return {key: rows for key, rows in found.items() if thread in (None, key.thread)}

    @contextmanager
    def view(self, checkpoints: Iterable[Rows]) -> Iterator[sqlite3.Connection]:
        """Open a database in memory that has these checkpoints, for LangGraph's own queries."""
        with closing(sqlite3.connect(":memory:")) as memory:
            query = "SELECT sql FROM sqlite_master WHERE name IN ('checkpoints', 'writes')"
            for (statement,) in self._connection.execute(query):
                memory.execute(statement)
            for rows in checkpoints:
                _insert(memory, rows)
            yield memory

    def archive(self, pinned: Collection[Key] = ()) -> None:
        """Move full pages of the oldest checkpoints out of the database."""
        keys = [key for key in self._keys()[:-_RECENT_CHECKPOINTS] if key not in pinned]
        for end in range(_PAGE_CHECKPOINTS, len(keys) + 1, _PAGE_CHECKPOINTS):
            self._add_page({key: self.read(key) for key in keys[end - _PAGE_CHECKPOINTS : end]})
            for key in keys[end - _PAGE_CHECKPOINTS : end]:
                self.replace(key, None)

    def delete_thread(self, thread: str) -> None:
        """Delete a thread's rows."""
        for table in TABLES:
            self._connection.execute(f"DELETE FROM {table} WHERE thread_id = ?", (thread,))
        for number in self._pages(thread):
            # The new page hides all others, so it gets the current rows.
            others = {key: self.find(key) for key in self._page(number) if key.thread != thread}
            self._connection.execute("DELETE FROM pages WHERE object = ?", (number,))
            if others:
                self._add_page(others)

    def roots(self) -> Iterator[int]:
        """Yield the objects that the tables refer to."""
        yield from self._pages(None)
        for table, column in TABLES.items():
            yield from (int(value) for (value,) in self._connection.execute(f"SELECT {column} FROM {table}"))

    def _keys(self) -> list[Key]:
        query = "SELECT thread_id, checkpoint_ns, checkpoint_id FROM checkpoints ORDER BY checkpoint_id"
        return [Key(*row) for row in self._connection.execute(query)]

    def _pages(self, thread: str | None) -> list[int]:
        query = "SELECT object FROM pages WHERE ? OR instr(tags, ?) ORDER BY object"
        return [row[0] for row in self._connection.execute(query, (thread is None, _tag(thread or "")))]

    def _page(self, number: int) -> dict[Key, Rows]:
        return {Key(*key): rows for key, rows in ormsgpack.unpackb(self._objects.get(number)[1])}

    def _add_page(self, page: dict[Key, Rows]) -> None:
        children = [number for rows in page.values() for number in references(rows)]
        number = self._objects.add("page", ormsgpack.packb([[[*k], r] for k, r in page.items()]), children)
        ids, tags = [key.id for key in page], {_tag(*key[:length]) for key in page for length in (1, 2)}
        row = number, min(ids), max(ids), b"".join(sorted(tags))
        self._connection.execute("INSERT INTO pages VALUES (?, ?, ?, ?)", row)
