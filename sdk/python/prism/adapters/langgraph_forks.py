"""Lets an agent continue with LangGraph's files from another agent: its original, or an adopted fork."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Callable

from ..agents.session import Session


class FileOwners:
    """The agents that have used a file. The caller holds the database's lock, and commits.

    `exists` returns whether the file has data under an ID, such as that of a thread.
    """

    def __init__(
        self, connection: sqlite3.Connection, session: Session, exists: Callable[[str], bool]
    ) -> None:
        name, key = session.started["name"], session.environ.get("PRISM_AGENT_KEY")
        self._execute, self._exists, self._identity = connection.execute, exists, (name, key)
        self._execute("CREATE TABLE IF NOT EXISTS owners (number INTEGER PRIMARY KEY, name UNIQUE, key)")
        self._execute("CREATE TABLE IF NOT EXISTS aliases (given PRIMARY KEY, stored)")
        owners = self._execute("SELECT name, key FROM owners ORDER BY number DESC").fetchall()
        self._others = [owner for owner in owners if owner[0] != name]
        self.is_new = not owners or owners[0][0] != name
        self.has_changed = self.is_new and bool(owners)

    def claim(self) -> None:
        """Record that the file belongs to this agent."""
        self._execute("REPLACE INTO owners VALUES (NULL, ?, ?)", self._identity)

    def stored_id(self, given: str) -> str:
        """Return the ID under which the file has the data for `given`.

        An ID that is made from the agent's name or key changes in a fork, which would lose that data.
        """
        if not self._others:
            return given
        if alias := self._execute("SELECT stored FROM aliases WHERE given = ?", (given,)).fetchone():
            return str(alias[0])
        for owner in self._others:
            for own, theirs in zip(self._identity, owner):
                earlier = _replaced(given, own, theirs) if own and theirs else given
                if earlier != given and self._exists(earlier) and not self._exists(given):
                    self._execute("INSERT INTO aliases VALUES (?, ?)", (given, earlier))
                    return earlier
        return given


def _replaced(text: str, word: str, other: str) -> str:
    return re.sub(rf"(?<![A-Za-z0-9]){re.escape(word)}(?![A-Za-z0-9])", lambda _: other, text)
