"""Lets an agent continue with a checkpointer's file from another agent: its original, or an adopted fork."""

from __future__ import annotations

import re
import sqlite3

from .langgraph_tables import Tables


class FileOwners:
    """The agents that have used a file. The caller holds the database's lock, and commits."""

    def __init__(self, connection: sqlite3.Connection, tables: Tables, name: str, key: str | None) -> None:
        self._execute, self._tables, self._identity = connection.execute, tables, (name, key)
        self._execute("CREATE TABLE IF NOT EXISTS owners (number INTEGER PRIMARY KEY, name UNIQUE, key)")
        self._execute("CREATE TABLE IF NOT EXISTS thread_aliases (alias PRIMARY KEY, thread)")
        owners = self._execute("SELECT name, key FROM owners ORDER BY number DESC").fetchall()
        self._others = [owner for owner in owners if owner[0] != name]
        self.is_new = not owners or owners[0][0] != name
        self.has_changed = self.is_new and bool(owners)

    def claim(self) -> None:
        """Record that the file belongs to this agent."""
        self._execute("REPLACE INTO owners VALUES (NULL, ?, ?)", self._identity)

    def stored_thread(self, thread: str) -> str:
        """Return the thread that an ID stands for.

        An ID that is made from the agent's name or key changes in a fork, which would lose the history.
        """
        if not self._others:
            return thread
        if alias := self._execute("SELECT thread FROM thread_aliases WHERE alias = ?", (thread,)).fetchone():
            return str(alias[0])
        for owner in self._others:
            for own, theirs in zip(self._identity, owner):
                earlier = _replaced(thread, own, theirs) if own and theirs else thread
                if earlier != thread and self._exists(earlier) and not self._exists(thread):
                    self._execute("INSERT INTO thread_aliases VALUES (?, ?)", (thread, earlier))
                    return earlier
        return thread

    def _exists(self, thread: str) -> bool:
        return bool(self._tables.latest(thread, "").id)


def _replaced(text: str, word: str, other: str) -> str:
    return re.sub(rf"(?<![A-Za-z0-9]){re.escape(word)}(?![A-Za-z0-9])", lambda _: other, text)
