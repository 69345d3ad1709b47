"""Opens a checkpointer's file once for each run of an agent, and converts the format of older SDKs."""

from __future__ import annotations

import asyncio
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from itertools import chain
from typing import Any

from langgraph.checkpoint.sqlite import SqliteSaver

from ..agents.directory import connect, directory
from ..agents.scope import Scope, reading_scope
from ..agents.session import Json, Session
from ..agents.turns import TURN_FIBER
from .langgraph_forks import FileOwner
from .langgraph_objects import ObjectStore
from .langgraph_outcomes import Outcomes
from .langgraph_tables import TABLES, Tables
from .langgraph_tasks import GraphRun
from .langgraph_undo import UndoLog
from .langgraph_values import REFERENCE, add_serialized

_opening = threading.Lock()
_AFTER_ALL_TURNS = 1 << 62


def _ignore_write_ahead_log(action: int, name: str | None, value: str | None, *_: object) -> int:
    is_wal = action == sqlite3.SQLITE_PRAGMA and f"{name}={value}".lower() == "journal_mode=wal"
    return sqlite3.SQLITE_IGNORE if is_wal else sqlite3.SQLITE_OK


class Database:
    """The contents of one file, and the state of the graphs that use it."""

    def __init__(self, session: Session, file: str) -> None:
        self.connection = connection = connect(file)
        # A read-only method may be the first to need the file.
        connection.execute("PRAGMA query_only = OFF")
        connection.execute("PRAGMA secure_delete = ON")
        # Opening a file must not change it, or an actor that replays its turn could adopt no fork.
        if not connection.execute("PRAGMA auto_vacuum").fetchone()[0]:
            connection.execute("PRAGMA auto_vacuum = FULL")
        connection.set_authorizer(_ignore_write_ahead_log)
        SqliteSaver(connection).setup()
        # A write-ahead log grows to megabytes, which each save would read.
        connection.execute("PRAGMA journal_mode = TRUNCATE")
        connection.execute("CREATE TABLE IF NOT EXISTS converted (newest_checkpoint)")
        self.objects = ObjectStore(connection, directory() / f"{file}.d")
        self.tables = Tables(connection, self.objects)
        self.undo = UndoLog(connection, self.tables)
        self.outcomes = Outcomes(connection)
        if not connection.execute("SELECT 1 FROM converted").fetchone():
            self._convert()
        # The tasks of checkpoints up to this one may have recorded steps under an older SDK.
        self.converted_until: str = connection.execute("SELECT * FROM converted").fetchone()[0]
        self._owner = FileOwner(connection, session)
        self._take_over()
        self._session, self._lock, self._turn = session, threading.RLock(), 0
        self.beginning = threading.Lock()
        # LangGraph saves some writes outside the context of their run.
        self.task_runs: dict[str, GraphRun] = {}
        # For graphs that run without `invoke`.
        self.direct_run = GraphRun(session, self)
        # The cancelled execution that may still write to each thread.
        self.stopping: dict[str, asyncio.Task[Any]] = {}
        # The recorded steps of each interrupted task, from the checkpoints that were loaded.
        self.interrupted: dict[str, Json] = {}

    @contextmanager
    def transaction(self) -> Iterator[Database]:
        """Lock the database. The next save of the directory includes the changes."""
        with self._lock:
            try:
                yield self
            finally:
                self.connection.commit()

    def _take_over(self) -> None:
        if self._owner.has_changed:
            # The other agent's turns can have the same numbers as this one's next turns.
            self.undo.settle(_AFTER_ALL_TURNS)
            self.outcomes.forget(f"{TURN_FIBER}/")
        self._owner.claim(self.tables.threads_with)
        self.connection.commit()

    def check_thread(self, thread: str) -> None:
        """Refuse a thread ID that would miss its history, because the agent's name has changed."""
        self._owner.check("thread ID", thread)

    def enter_turn(self, turn: int, scope: Scope) -> None:
        """Note the turn that the calling code runs in."""
        with self.transaction():
            if turn > self._turn:
                self._turn = turn
                self.undo.settle(turn)
                self.outcomes.prune(scope.qualify("graph"), scope.session.kept_since)
                if self._session.turn_listeners is not None:
                    self.undo.turn = turn
                    self._session.turn_listeners.append(partial(self._end_turn, turn))

    def _end_turn(self, turn: int, kept: bool) -> None:
        with self.transaction():
            self.undo.end_turn(turn, kept)

    def delete_thread(self, thread: str) -> None:
        """Delete a thread, and the objects that only it used."""
        with self.transaction():
            self.tables.delete_thread(thread)
            self.undo.delete_thread(thread)
            self.connection.execute("DELETE FROM unfinished WHERE thread = ?", (thread,))
            self.objects.sweep(chain(self.tables.roots(), self.undo.roots(), self.outcomes.roots()))

    def _convert(self) -> None:
        """Move values into the object store without loading them. An interrupted conversion continues."""
        connection = self.connection
        newest = connection.execute("SELECT max(checkpoint_id) FROM checkpoints").fetchone()[0]
        for table, column in {**TABLES, "invocations": "output"}.items():
            for row in connection.execute(
                f"SELECT rowid FROM {table} WHERE type != ?", (REFERENCE,)
            ).fetchall():
                stored = connection.execute(f"SELECT type, {column} FROM {table} WHERE rowid = ?", row)
                number = add_serialized(self.objects, *stored.fetchone())
                update = f"UPDATE {table} SET type = ?, {column} = ? WHERE rowid = ?"
                connection.execute(update, (REFERENCE, b"%d" % number, *row))
                connection.commit()
        self.tables.archive()
        connection.execute("INSERT INTO converted VALUES (?)", (newest or "",))
        connection.commit()
        if newest:
            connection.execute("VACUUM")


def prepare_for_fork(file: str) -> None:
    """Do the writes that would otherwise follow a fork, although the turn changes no thread."""
    if (directory() / file).exists():
        with open_database(file).transaction() as database:
            database.undo.keep_if_skipped()


def open_database(file: str) -> Database:
    """Return the calling agent's database. A test runs several agents in one process."""
    scope = reading_scope()
    with _opening:
        opened = scope.session.adapter_state
        if (key := (Database, directory() / file)) not in opened:
            opened[key] = Database(scope.session, file)
    database: Database = opened[key]
    if scope.turn:
        database.enter_turn(scope.turn.number, scope)
    return database
