"""Finds the awaited step that finished first, although replies arrive in any order."""

from __future__ import annotations

import asyncio
import heapq
import itertools
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context

from ..errors import ApiError, Cancelled, Stopped
from .cancellations import NAMES_MAX
from .session import Json, Session
from .waits import Call

_numbers = itertools.count()


class Waiter:
    """A call in progress. `resume` continues the code that waits for it."""

    def __init__(self, call: Call, resume: Callable[[], object]) -> None:
        self.call, self.resume, self.number = call, resume, next(_numbers)
        self.context = copy_context()
        self.task: asyncio.Task[None] | None = None
        self.reply: Json | BaseException | None = None
        self.position: float | None = None
        self.busy = self.withdrawn = False


class OutcomeQueue:
    """Orders waiters by the `sequence` of their steps."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._heap: list[tuple[float, int, Waiter]] = []
        self._unplaced: dict[Waiter, None] = {}
        # The highest sequence seen, and one that no unplaced waiter's step had finished by.
        self.highest = self._floor = self._next_floor = session.history.last

    def add(self, waiter: Waiter) -> None:
        """Track a waiter whose request is about to be sent."""
        history = self._session.history
        if waiter.call.kind == "wait" or waiter.call.names[0] in history.open:
            self._floor = self._next_floor = history.last
        elif not self._unplaced:
            self._floor = self.highest
        self._unplaced[waiter] = None

    def place(self, waiter: Waiter, position: float) -> None:
        """Set a waiter's position, which can be known before its reply arrives."""
        self._unplaced.pop(waiter, None)
        self.highest = max(self.highest, int(position))
        if waiter.position != position:
            waiter.position = position
            heapq.heappush(self._heap, (position, waiter.number, waiter))

    def remove(self, waiter: Waiter) -> None:
        """Forget a waiter."""
        if waiter.call.kind == "step" and waiter.position == self._floor + 1:
            self._floor += 1
        self._unplaced.pop(waiter, None)
        waiter.position = None

    def first(self) -> Waiter | None:
        """Return the waiter with the lowest known position."""
        while self._heap and self._heap[0][0] != self._heap[0][2].position:
            heapq.heappop(self._heap)
        return self._heap[0][2] if self._heap else None

    def is_certain(self, first: Waiter) -> bool:
        """Return whether no reply that is still on its way can come before `first`."""
        exclusive = first.call.kind == "step" and isinstance(first.position, int)
        return not self._unplaced or int(first.position or 0) <= self._floor + exclusive

    async def check(self) -> None:
        """Ask Prism whether a step has finished whose reply has not arrived."""
        self._next_floor = self.highest
        names = list({name: None for waiter in self._unplaced for name in waiter.call.names})
        for start in range(0, len(names), NAMES_MAX):
            body = {"steps": names[start : start + NAMES_MAX], "peek": True, "timeout": 0}
            # None of the steps has begun, or their own requests get the same error.
            with suppress(ApiError, Cancelled, Stopped):
                step = await self._session.send("wait", body)
                if sequence := step.get("sequence"):
                    self._next_floor = min(self._next_floor, sequence)
                    for waiter in [w for w in self._unplaced if step["name"] in w.call.names]:
                        self.place(waiter, sequence)
        self._floor = self._next_floor
