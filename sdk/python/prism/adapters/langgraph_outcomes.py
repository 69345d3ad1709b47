"""The outputs and exceptions that a replay needs and the journal does not hold."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from ..agents.history import ancestors, generation_of

# Stands for the exception of a step that gets another try when its task runs again.
RETRY = b""


def _is_dropped(name: str, current: str, kept_since: Mapping[str, int]) -> bool:
    """Return whether the fiber that contains both names has dropped its steps between them."""
    segments = name.split("/")
    for depth, (old, new) in enumerate(zip(segments, current.split("/"))):
        if old != new:
            first_kept = kept_since.get("/".join(segments[:depth]), generation_of(new))
            # The steps before `root_fiber` stay recorded.
            return (0 if depth else 1) <= generation_of(old) < min(first_kept, generation_of(new))
    return False


class Outcomes:
    """The caller holds the database's lock, and commits."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection
        connection.execute("CREATE TABLE IF NOT EXISTS invocations (name PRIMARY KEY, start, type, output)")
        connection.execute("CREATE TABLE IF NOT EXISTS unfinished (thread PRIMARY KEY, name)")
        connection.execute("CREATE TABLE IF NOT EXISTS failures (step PRIMARY KEY, error)")
        # The invocations that this process has yet to return from.
        self.active: set[str] = set()

    def _query(self, statement: str, *values: object) -> Any:
        return self._connection.execute(statement, values).fetchone()

    def begin(self, name: str, thread: str, position: str) -> bool:
        """Return whether the thread has left the position at which the invocation first found it."""
        self._query("REPLACE INTO unfinished VALUES (?, ?)", thread, name)
        self._query("INSERT OR IGNORE INTO invocations (name, start) VALUES (?, ?)", name, position)
        return not self._query("SELECT 1 FROM invocations WHERE name = ? AND start = ?", name, position)

    def follows_unfinished(self, name: str, thread: str) -> bool:
        """Return whether the thread's previous invocation stopped midway."""
        return bool(self._query("SELECT 1 FROM unfinished WHERE thread = ? AND name != ?", thread, name))

    def finish(self, name: str, output: tuple[str, bytes], *, stopped_midway: bool) -> None:
        """Record an invocation's output."""
        self._query("UPDATE invocations SET type = ?, output = ? WHERE name = ?", *output, name)
        if not stopped_midway:
            self._query("DELETE FROM unfinished WHERE name = ?", name)

    def output(self, name: str) -> Any:
        """Return an invocation's serialized output, if it has finished."""
        return self._query("SELECT type, output FROM invocations WHERE name = ? AND type NOT NULL", name)

    def fail(self, step: str, error: bytes) -> None:
        """Record a step's exception."""
        self._query("REPLACE INTO failures VALUES (?, ?)", step, error)

    def failure(self, step: str) -> bytes | None:
        """Return a step's exception."""
        row = self._query("SELECT error FROM failures WHERE step = ?", step)
        return row[0] if row else None

    def allow_retries(self, steps: Collection[str]) -> None:
        """Let failed steps run again."""
        for step in steps:
            self.fail(step, RETRY)

    def roots(self) -> Iterator[int]:
        """Yield the objects that the outputs refer to."""
        for (output,) in self._connection.execute("SELECT output FROM invocations WHERE type NOT NULL"):
            yield int(output)

    def forget(self, prefix: str) -> None:
        """Delete the outcomes in a fiber, so that new invocations with the same names run."""
        self._query("DELETE FROM invocations WHERE instr(name, ?) = 1", prefix)
        self._query("DELETE FROM failures WHERE instr(step, ?) = 1", prefix)
        self._query("UPDATE unfinished SET name = '' WHERE instr(name, ?) = 1", prefix)

    def prune(self, current: str, kept_since: Mapping[str, int]) -> None:
        """Delete what no replay can reach, once the program has come to the step `current`."""
        if "@" in current:
            for table, column in (("invocations", "name"), ("failures", "step")):
                for (name,) in self._connection.execute(f"SELECT {column} FROM {table}").fetchall():
                    is_active = not self.active.isdisjoint([name, *ancestors(name)])
                    if _is_dropped(name, current, kept_since) and not is_active:
                        self._query(f"DELETE FROM {table} WHERE {column} = ?", name)
