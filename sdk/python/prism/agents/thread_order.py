"""Returns outcomes to the program's own threads in their order of completion.

The kernel schedules threads, so this cannot be exact. Prism parks a replay that takes another path.
"""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .history import History
    from .session import Json
    from .waits import Call

# The time that a thread gets to act on its outcome before another thread receives one.
_HEAD_START_SECONDS = 0.002
_REPLY_SECONDS_MAX = 0.05


class ThreadOrder:
    """The calls that threads other than the main one are waiting for."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._calls: dict[Call, int | None] = {}
        self._last_thread, self._last_time = 0, 0.0

    async def perform(self, call: Call, history: History) -> Json:
        """Block until the call has its outcome and all earlier outcomes have been returned."""
        with self._changed:
            self._calls[call] = history.sequences.get(call.names[0]) if call.owns_step else None
            history.reach(call.names)
        try:
            step = await call.work()
            if sequence := step.get("sequence"):
                with self._changed:
                    self._calls[call] = sequence
                    self._await_turn(sequence, history)
            return step
        finally:
            with self._changed:
                del self._calls[call]
                self._changed.notify_all()

    def _await_turn(self, sequence: int, history: History) -> None:
        began, thread = time.monotonic(), threading.get_ident()
        while True:
            now = time.monotonic()
            if any(other and other < sequence for other in self._calls.values()):
                self._changed.wait()
                continue
            if history.has_gap(sequence):
                if now > max(began, self._last_time) + history.patience:
                    history.skip_gap(sequence)
            elif (now > began + _REPLY_SECONDS_MAX or not self._is_finishing()) and (
                thread == self._last_thread or now > self._last_time + _HEAD_START_SECONDS
            ):
                self._last_thread, self._last_time = thread, now
                return
            self._changed.wait(_HEAD_START_SECONDS / 2)

    def _is_finishing(self) -> bool:
        return any(call.local and call.local.outcome for call, known in self._calls.items() if not known)
