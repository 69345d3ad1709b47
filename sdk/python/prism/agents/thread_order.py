"""Returns outcomes to the program's own threads, and completes their futures, in the journal's order.

The kernel schedules the code in between, so its order is not exact. Prism parks a replay that takes
another path.
"""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from ..errors import ApiError, Cancelled, Stopped
from .branches import PoolBranch, pool_branch
from .cancellations import NAMES_MAX

if TYPE_CHECKING:
    from .session import Json, Session
    from .waits import Call

# The time that a thread gets to act on its outcome before another thread receives one.
_HEAD_START_SECONDS = 0.002
# How long a pool's function may hold up later futures with work that follows its step.
_RESULT_SECONDS_MAX = 2.0


class ThreadOrder:
    """The calls that threads other than the main one are waiting for."""

    def __init__(self, session: Session) -> None:
        self._session, self._changed = session, threading.Condition()
        self._calls: dict[Call, int | None] = {}
        # The pools' functions that have an outcome and may be about to return, with its sequence and time.
        self._returning: dict[PoolBranch, tuple[int, float]] = {}
        self._last_thread, self._last_time = 0, 0.0

    async def perform(self, call: Call) -> Json:
        """Block until the call has its outcome and all earlier outcomes have been returned."""
        history, branch = self._session.history, pool_branch()
        with self._changed:
            self._calls[call] = min(history.recorded_sequences(call.names), default=None)
            history.reach(call.names)
            self._forget(branch)
        try:
            step = await call.work()
            if sequence := step.get("sequence"):
                self._place(call, sequence)
                if sequence > history.last:
                    await self._place_earlier_calls(sequence)
                with self._changed:
                    self._await_turn(sequence)
                    if branch:
                        branch.before_result, branch.after_result = self._await_earlier_results, self._forget
                        self._returning[branch] = sequence, time.monotonic()
            return step
        finally:
            with self._changed:
                del self._calls[call]
                self._changed.notify_all()

    def _place(self, call: Call, sequence: int) -> None:
        with self._changed:
            self._calls[call] = sequence
            self._changed.notify_all()

    def _unplaced(self) -> list[Call]:
        """Return the calls whose steps may have finished, although no reply has arrived."""
        with self._changed:
            unknown = [call for call, sequence in self._calls.items() if not sequence]
        return [call for call in unknown if not call.local or call.local.outcome]

    async def _place_earlier_calls(self, sequence: int) -> None:
        """Ask Prism for the steps that finished before `sequence`, because replies overtake each other."""
        names = list({name: None for call in self._unplaced() for name in call.names})
        while names:
            step, asked = {}, names[:NAMES_MAX]
            # None of the steps has begun, or their own requests get the same error.
            with suppress(ApiError, Cancelled, Stopped):
                step = await self._session.send("wait", {"steps": asked, "peek": True, "timeout": 0})
            if (step.get("sequence") or sequence) >= sequence:
                del names[:NAMES_MAX]
                continue
            names.remove(step["name"])
            with self._changed:
                for call in self._unplaced():
                    if step["name"] in call.names:
                        self._calls[call] = step["sequence"]

    def _await_turn(self, sequence: int) -> None:
        history, began, thread = self._session.history, time.monotonic(), threading.get_ident()
        while True:
            now = time.monotonic()
            if any(other and other < sequence for other in self._calls.values()):
                self._changed.wait()
                continue
            if history.has_gap(sequence):
                if now > max(began, self._last_time) + history.patience:
                    history.skip_gap(sequence)
            elif thread == self._last_thread or now > self._last_time + _HEAD_START_SECONDS:
                self._last_thread, self._last_time = thread, now
                return
            self._changed.wait(_HEAD_START_SECONDS / 2)

    def _await_earlier_results(self, branch: PoolBranch) -> None:
        """Hold a function's result until those with earlier outcomes have returned or made another call."""
        with self._changed:
            own = self._returning.get(branch, (0,))[0]
            while times := [since for sequence, since in self._returning.values() if sequence < own]:
                if (left := max(times) + _RESULT_SECONDS_MAX - time.monotonic()) <= 0:
                    return
                self._changed.wait(left)

    def _forget(self, branch: PoolBranch | None) -> None:
        with self._changed:
            if branch and self._returning.pop(branch, None):
                self._changed.notify_all()
