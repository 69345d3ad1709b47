"""Tracks the tool calls that a model has requested and that have not run, such as those awaiting approval.

The server ends a skipped turn without the program, so nothing records which of them that turn has run.
"""

from __future__ import annotations

from .session import Json
from .state_changes import assignment

# Stashes hold this key, but only while a call is pending.
PENDING_KEY = "_pending_calls"
_PENDING_MAX = 1000


class PendingCalls:
    """One turn's view. `saved` has the `turn` that wrote it, and whether each of the `calls` may have run."""

    def __init__(self, saved: Json | None, last_turn: int) -> None:
        self._saved, self._turn = saved, last_turn + 1
        self._before: dict[str, bool] = dict(saved["calls"]) if saved else {}
        if saved and saved["turn"] != last_turn:
            self._before = dict.fromkeys(self._before, True)
        self._calls = dict(self._before)

    def note(self, call: str, *, is_pending: bool) -> None:
        """Note a model's request, or else the end of a call."""
        self._calls.pop(call, None)
        if is_pending:
            self._calls[call] = False

    def may_have_run(self, call: str) -> bool:
        """Return whether an operator skipped a turn while the call was pending."""
        return self._calls.get(call, False)

    def after_turn(self, *, rolled_back: bool) -> Json | None:
        """Return the entry to save."""
        calls = list((self._before if rolled_back else self._calls).items())[-_PENDING_MAX:]
        return {"turn": self._turn, "calls": [list(it) for it in calls]} if calls else None

    def changes(self, entry: Json | None) -> list[Json]:
        """Return the changes to the state that save an entry."""
        if not entry:
            return [{"path": [PENDING_KEY], "delete": True}] if self._saved else []
        if self._saved and self._saved["calls"] == entry["calls"]:
            return [assignment([PENDING_KEY, "turn"], entry["turn"])]
        return [assignment([PENDING_KEY], entry)]
