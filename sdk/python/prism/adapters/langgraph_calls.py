"""Keeps the outcomes of tool calls that an undo has made pending again.

They are in the checkpointer's file instead of the actor's state, because a replay skips finished tasks.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Collection
from typing import NamedTuple

from ..agents.attribute_records import SKIPPED
from ..agents.carried_calls import CALLS_MAX, after_fatal, call_key
from ..agents.pending_calls import PendingCalls
from ..agents.session import Json

# A later request or execution that was not undone makes an outcome obsolete.
_SUPERSEDED = (
    "EXISTS (SELECT 1 FROM tool_calls AS later WHERE later.number > tool_calls.number AND NOT later.undone "
    "AND later.thread = tool_calls.thread AND later.call = tool_calls.call AND {})"
)


class CallOrigin(NamedTuple):
    """The invocation in which a model requests a call, or a tool runs."""

    turn: int
    thread: str
    invocation: str


class CallLog:
    """A row is the outcome of a call's step, or else a model's request. The caller holds the lock."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._execute = connection.execute
        self._execute(
            "CREATE TABLE IF NOT EXISTS tool_calls (number INTEGER PRIMARY KEY, "
            "turn, thread, invocation, call, arguments, step, name, outcome, error, undone DEFAULT 0)"
        )
        self._execute(
            "CREATE TABLE IF NOT EXISTS call_events "
            "(number INTEGER PRIMARY KEY, turn, thread, invocation, call, is_pending)"
        )

    def request(self, origin: CallOrigin, call: str) -> None:
        """Note a call that a model has requested."""
        self._execute(
            "INSERT INTO tool_calls (turn, thread, invocation, call) VALUES (?, ?, ?, ?)", (*origin, call)
        )
        self._execute("INSERT INTO call_events VALUES (NULL, ?, ?, ?, ?, 1)", (*origin, call))

    def finish(self, origin: CallOrigin, call: str) -> None:
        """Note that a call is no longer pending."""
        self._execute("INSERT INTO call_events VALUES (NULL, ?, ?, ?, ?, 0)", (*origin, call))

    def report(self, invocation: str, pending: PendingCalls) -> None:
        """Pass on the requests and the ends of an invocation's calls, even those that a replay skips."""
        query = "SELECT thread, call, is_pending FROM call_events WHERE invocation = ? ORDER BY number"
        for thread, call, is_pending in self._execute(query, (invocation,)).fetchall():
            pending.note(call_key(thread, call), is_pending=bool(is_pending))

    def kept(self, origin: CallOrigin, call: str, arguments: str) -> Json | None:
        """Return the undone outcomes of a call's steps, or `None` if this invocation has requested it."""
        query = "SELECT 1 FROM tool_calls WHERE invocation = ? AND call = ? AND step IS NULL"
        if self._execute(query, (origin.invocation, call)).fetchone():
            return None
        rows = self._execute(
            "SELECT step, outcome FROM tool_calls WHERE undone AND thread = ? AND call = ? AND arguments = ? "
            f"AND NOT {_SUPERSEDED.format('later.invocation != ?')} ORDER BY number",
            (origin.thread, call, arguments, origin.invocation),
        )
        return {step: json.loads(outcome) for step, outcome in rows}

    def unclaimed(self, thread: str) -> dict[str, Json]:
        """Return the undone outcomes of each call that has been neither run nor requested since."""
        calls: dict[str, Json] = {}
        for call, step, outcome in self._execute(
            "SELECT call, step, outcome FROM tool_calls WHERE undone AND thread = ? AND step NOT NULL "
            f"AND NOT {_SUPERSEDED.format('TRUE')} ORDER BY number",
            (thread,),
        ):
            calls.setdefault(call, {})[step] = json.loads(outcome)
        return calls

    def seen(self, invocation: str) -> set[str]:
        """Return the calls that an invocation has requested or finished."""
        rows = self._execute("SELECT call FROM call_events WHERE invocation = ?", (invocation,))
        return {call for (call,) in rows}

    def keep(self, origin: CallOrigin, key: tuple[str, str, str], outcome: Json, error: bytes | None) -> None:
        """Note the outcome of a call's step. A recalled failure takes the exception of the original."""
        original = (
            "SELECT error FROM tool_calls WHERE undone AND thread = ? AND call = ? AND arguments = ? "
            "AND step = ? ORDER BY number DESC"
        )
        self._execute(
            f"INSERT INTO tool_calls VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, coalesce(?, ({original})), 0)",
            (*origin, *key, outcome["name"], json.dumps(outcome), error, origin.thread, *key),
        )

    def failure(self, name: str) -> bytes | None:
        """Return the exception of a step whose failure was recalled."""
        row = self._execute("SELECT error FROM tool_calls WHERE name = ?", (name,)).fetchone()
        return row[0] if row else None

    def allow_retries(self, steps: Collection[str]) -> None:
        """Let failed steps run again, unless Prism has failed them."""
        for name in steps:
            row = self._execute("SELECT outcome FROM tool_calls WHERE name = ?", (name,)).fetchone()
            if row and (kept := after_fatal(json.loads(row[0]))):
                update = "UPDATE tool_calls SET outcome = ?, error = NULL WHERE name = ?"
                self._execute(update, (json.dumps(kept), name))
                continue
            same = "SELECT thread, call, step FROM tool_calls WHERE name = ?"
            self._execute(f"DELETE FROM tool_calls WHERE (thread, call, step) IN ({same})", (name,))

    def undo(self, condition: str, *values: object) -> None:
        """Keep the selected outcomes for the calls' next execution, unless their requests are undone too."""
        self._execute(
            f"DELETE FROM tool_calls WHERE {condition} AND EXISTS (SELECT 1 FROM tool_calls AS request "
            f"WHERE {condition} AND step IS NULL AND request.number <= tool_calls.number "
            "AND request.thread = tool_calls.thread AND request.call = tool_calls.call)",
            values * 2,
        )
        self._execute(f"UPDATE tool_calls SET undone = 1 WHERE {condition}", values)
        self._execute(f"DELETE FROM call_events WHERE {condition}", values)

    def mark_skipped(self, condition: str, *values: object) -> None:
        """Note that the selected outcomes belong to a turn that an operator has skipped."""
        query = f"SELECT number, outcome FROM tool_calls WHERE {condition} AND outcome NOT NULL"
        for number, outcome in self._execute(query, values).fetchall():
            marked = json.dumps({**json.loads(outcome), SKIPPED: True})
            self._execute("UPDATE tool_calls SET outcome = ? WHERE number = ?", (marked, number))

    def settle(self, turn: int) -> None:
        """Drop the rows of earlier turns that no call can need, and those of the oldest calls."""
        self._execute("DELETE FROM call_events WHERE turn < ?", (turn,))
        self._execute(
            f"DELETE FROM tool_calls WHERE undone AND {_SUPERSEDED.format('later.turn < ?')}", (turn,)
        )
        self._execute("DELETE FROM tool_calls WHERE turn < ? AND NOT undone", (turn,))
        latest = "SELECT max(number) FROM tool_calls GROUP BY thread, call, arguments, step, undone"
        self._execute(f"DELETE FROM tool_calls WHERE undone AND number NOT IN ({latest})")
        newest = "SELECT call FROM tool_calls WHERE turn < ? GROUP BY call ORDER BY max(number) DESC LIMIT ?"
        self._execute(
            f"DELETE FROM tool_calls WHERE turn < ? AND call NOT IN ({newest})", (turn, turn, CALLS_MAX)
        )

    def delete_thread(self, thread: str) -> None:
        """Forget a thread's calls."""
        self._execute("DELETE FROM tool_calls WHERE thread = ?", (thread,))
