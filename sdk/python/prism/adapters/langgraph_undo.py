"""Returns threads to their state before an `on_message` turn that failed, as the actor's attributes do."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator

import ormsgpack

from .langgraph_calls import CallLog
from .langgraph_tables import Key, Tables, references


class UndoLog:
    """The rows that the latest turn replaced. An entry without rows marks the start of an invocation."""

    def __init__(self, connection: sqlite3.Connection, tables: Tables) -> None:
        self._connection, self._tables = connection, tables
        connection.execute(
            "CREATE TABLE IF NOT EXISTS undo "
            "(number INTEGER PRIMARY KEY, turn, thread, namespace, id, rows, pending DEFAULT 0)"
        )
        self.calls = CallLog(connection)
        # The turn whose writes are being logged.
        self.turn: int | None = None
        self.failed_turns: set[int] = set()

    def settle(self, turn: int) -> None:
        """Drop the entries of earlier turns. One that did not end by itself was skipped by an operator."""
        skipped = "turn IN (SELECT turn FROM undo WHERE turn < ? AND pending)"
        self.calls.undo(skipped, turn)
        self.calls.mark_skipped(skipped, turn)
        self.calls.settle(turn)
        self._undo(skipped, turn)
        self._connection.execute("DELETE FROM undo WHERE turn < ?", (turn,))

    def end_turn(self, turn: int, kept: bool) -> None:
        """Keep or undo a turn's writes. A turn that was kept can still fail to save its state."""
        self.turn = None
        if kept:
            self._connection.execute("UPDATE undo SET pending = 0 WHERE pending")
        else:
            self.failed_turns.add(turn)
            self.calls.undo("turn = ?", turn)
            self._undo("turn = ?", turn)

    def keep_if_skipped(self) -> None:
        """Stop waiting for the open turn's end, which a fork's copy of the file would never see."""
        self._connection.execute("UPDATE undo SET pending = 0 WHERE pending AND turn = ?", (self.turn,))

    def before_write(self, key: Key) -> None:
        """Prepare a checkpoint for a write."""
        rows = self._tables.thaw(key)
        if self.turn:
            self._add(key, ormsgpack.packb(rows))

    def begin_invocation(self, thread: str, name: str, *, is_replayed: bool) -> None:
        """Mark the point that `undo_invocation` returns to.

        Only an invocation that every replay of the turn repeats is sure to see the turn's end.
        """
        if self.turn and not self._start_of(name):
            self._add(Key(thread, "", name), None, is_replayed)

    def undo_invocation(self, thread: str, name: str) -> None:
        """Undo the writes to a thread since an invocation began, if it began in this turn."""
        if start := self._start_of(name):
            self.calls.undo("invocation = ?", name)
            self._undo("thread = ? AND number > ?", thread, start[0])

    def delete_thread(self, thread: str) -> None:
        """Make a thread's deletion final."""
        self.calls.delete_thread(thread)
        self._connection.execute("DELETE FROM undo WHERE thread = ?", (thread,))

    def pinned(self) -> set[Key]:
        """Return the checkpoints that must stay in the database."""
        return {Key(*row) for row in self._connection.execute("SELECT thread, namespace, id FROM undo")}

    def roots(self) -> Iterator[int]:
        """Yield the objects that the log refers to."""
        for (rows,) in self._connection.execute("SELECT rows FROM undo WHERE rows NOT NULL"):
            yield from references(ormsgpack.unpackb(rows))

    def _add(self, key: Key, rows: bytes | None, pending: bool = False) -> None:
        entry = self.turn, *key, rows, pending
        self._connection.execute("INSERT INTO undo VALUES (NULL, ?, ?, ?, ?, ?, ?)", entry)

    def _start_of(self, name: str) -> list[int]:
        query = "SELECT number FROM undo WHERE id = ? AND rows IS NULL"
        return [number for (number,) in self._connection.execute(query, (name,))]

    def _undo(self, condition: str, *values: object) -> None:
        query = f"SELECT thread, namespace, id, rows FROM undo WHERE {condition} ORDER BY number DESC"
        for *key, rows in self._connection.execute(query, values).fetchall():
            if rows:
                self._tables.replace(Key(*key), ormsgpack.unpackb(rows))
        self._connection.execute(f"DELETE FROM undo WHERE {condition}", values)
