"""Lets an agent continue with LangGraph's files from another agent: its original, or an adopted fork."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Callable, Iterable

from ..agents.session import Session
from ..errors import UsageError


class FileOwner:
    """The agent that last used a file. The caller holds the database's lock, and commits.

    A fork has its original's key but another name, so it would miss the data under an ID that contains
    the name. Such an ID is refused and never translated, because the match may be a coincidence.
    """

    def __init__(self, connection: sqlite3.Connection, session: Session) -> None:
        self._connection, self._name = connection, session.started["name"]
        connection.execute("CREATE TABLE IF NOT EXISTS owner (name)")
        connection.execute("CREATE TABLE IF NOT EXISTS named_ids (id, owner, PRIMARY KEY (id, owner))")
        row = connection.execute("SELECT name FROM owner").fetchone()
        self._recorded: str | None = row[0] if row else None
        # An older SDK recorded no owner.
        self._previous: str = self._recorded or session.environ.get("PRISM_AGENT_ORIGINAL", self._name)
        self.has_changed: bool = self._previous != self._name
        self._stored_ids: dict[str, str] = {}

    def claim(self, ids_with: Callable[[str], Iterable[str]]) -> None:
        """Record that the file belongs to this agent. `ids_with` finds the IDs that contain a text."""
        execute = self._connection.execute
        if self.has_changed:
            rows = [(id, self._previous) for id in ids_with(self._previous)]
            self._connection.executemany("INSERT OR IGNORE INTO named_ids VALUES (?, ?)", rows)
        if self._recorded != self._name:
            execute("REPLACE INTO owner (rowid, name) VALUES (1, ?)", (self._name,))
        for stored, owner in execute("SELECT id, owner FROM named_ids WHERE owner != ?", (self._name,)):
            self._stored_ids.update(dict.fromkeys(_renamed(stored, owner, self._name), stored))

    def check(self, noun: str, id: str) -> None:
        """Refuse an ID that has this agent's name where stored data has an earlier owner's."""
        if stored := self._stored_ids.get(id):
            raise UsageError(
                f"the {noun} {id!r} contains this agent's name, but a fork has another name than its "
                f"original, and the earlier data is under {stored!r}; use that ID, and build new ones "
                "from a constant or the key"
            )


def _renamed(text: str, old: str, new: str) -> list[str]:
    """Replace all occurrences, and each by itself, because the others may be constant text."""
    starts = [match.start() for match in re.finditer(f"(?={re.escape(old)})", text)]
    return [text.replace(old, new), *(text[:at] + new + text[at + len(old) :] for at in starts)]
