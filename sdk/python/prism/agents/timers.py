"""Gives the program's asyncio timers a place in the order of outcomes.

A timer becomes a `sleep` step when it expires, or earlier if the process may be stopped for being idle.
A timeout around a local step therefore costs nothing unless it fires. A timer that is not recorded
could not wake the agent, so it keeps the process running.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections import deque
from typing import TYPE_CHECKING, Any

from .._json import digest
from .event_loop import existing_timers, is_background, run_timer
from .scope import Scope, labelled
from .waits import Call

if TYPE_CHECKING:
    from .dispatcher import Dispatcher
    from .outcomes import Waiter
    from .session import Json

# A chain of this many short timers without a step is a heartbeat or a poll, and is no longer recorded.
_CHAIN_MAX, _SHORT_SECONDS = 20, 4.5
# Leaves most of the journal to the program's steps.
_RECORDS_MAX = 2000
# How long after its deadline a busy loop may still run a timer.
_LATE_SECONDS = 1.0
_FOREVER_SECONDS = 10 * 365 * 86400


class Timer(asyncio.TimerHandle):
    """A timer that the dispatcher runs instead of the loop."""

    __hash__, __eq__ = object.__hash__, object.__eq__

    owner: Timers
    scope: Scope
    identity: str
    is_sleep: bool
    is_short: bool
    name = ""
    chain = 0
    alarm: asyncio.TimerHandle | None = None
    waiter: Waiter | None = None

    def cancel(self) -> None:
        self.owner.remove(self)
        asyncio.Handle.cancel(self)  # The loop does not know this timer.


class Timers:
    """The program's timers on one event loop."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher, self._session, self._loop = dispatcher, dispatcher.session, dispatcher.loop
        self._active: set[Timer] = set()
        self._new: list[Timer] = []
        self._unpaired: dict[str, list[Timer]] = {}
        self._recordable: dict[Timer, None] = {}
        self._expired: deque[Timer] = deque()
        self._recording: Timer | None = None
        self._recorded: set[str] = set()
        # The handle, deadline and task of each timer that will never be recorded.
        self._tracked: dict[int, tuple[asyncio.Handle, float, asyncio.Task[Any] | None]] = {}
        self._chain, self._warned = 0, False
        for handle in existing_timers(self._loop):
            self.track(handle, handle.when())

    def track(self, handle: asyncio.Handle, when: float, task: asyncio.Task[Any] | None = None) -> None:
        """Note a timer that will never be recorded."""
        if (left := when - self._loop.time()) < _FOREVER_SECONDS:
            self._tracked[id(handle)] = handle, time.monotonic() + left + _LATE_SECONDS, task

    def has_tracked(self) -> bool:
        """Return whether the program may depend on a timer that will never be recorded."""
        now, found = time.monotonic(), False
        for key, (handle, deadline, task) in self._tracked.copy().items():
            if handle.cancelled() or deadline < now:
                self._tracked.pop(key, None)
            else:
                found = found or not is_background(task)
        return found

    def has_active(self) -> bool:
        """Return whether the program has set a timer that has yet to fire."""
        return bool(self._active)

    def has_unrecorded(self) -> bool:
        """Return whether a timer may fire that the journal does not hold."""
        return self.has_tracked() or bool(self._recordable)

    def need_process(self, awaited: list[str]) -> bool:
        """Return whether an idle stop would lose a timer, or the work that a recorded timeout guards."""
        return self.has_unrecorded() or self._recorded.issuperset(awaited)

    def add(self, scope: Scope, function: str, when: float, callback: Any, args: Any, context: Any) -> Timer:
        """Create a timer for a call of `loop.call_at` in one of the program's functions."""
        timer = Timer(when, callback, args, self._loop, context)
        timer.owner, timer.scope, timer.identity = self, scope, function
        timer.is_sleep = getattr(callback, "__module__", None) == "asyncio.futures"
        timer.is_short = when - self._loop.time() < _SHORT_SECONDS
        self._active.add(timer)
        self._new.append(timer)
        if not timer.is_sleep:
            self._unpaired.setdefault(scope.path, []).append(timer)
        self._dispatcher.wake()
        return timer

    def note_call(self, call: Call | None) -> None:
        """Name timeouts after the step that they guard, so that an upgrade can add and move them."""
        self._chain = 0
        if self._unpaired and call and call.names:
            for timer in self._unpaired.pop(call.names[0].rpartition("/")[0], ()):
                timer.identity = call.names[0]

    def remove(self, timer: Timer) -> None:
        """Forget a timer, and cancel its step if it has not fired."""
        self._active.discard(timer)
        self._recorded.discard(timer.name)
        self._recordable.pop(timer, None)
        if timer.alarm:
            timer.alarm.cancel()
        waiter, timer.waiter = timer.waiter, None
        if waiter and not self._loop.is_closed():
            self._dispatcher.withdraw(waiter)

    def end_turn(self) -> None:
        """Start the timers that the program set in this turn."""
        timers, self._new = self._new, []
        self._unpaired.clear()
        for timer in timers:
            if timer in self._active:
                timer.chain = self._chain
                self._start(timer)
        self._chain = 0

    def _start(self, timer: Timer) -> None:
        history, when = self._session.history, timer.when()
        if when - self._loop.time() > _FOREVER_SECONDS:
            return
        if timer.chain < _CHAIN_MAX or not timer.is_short:
            timer.name = timer.scope.claim(
                labelled("timer", digest([timer.identity, timer.is_sleep])), ordered=True
            )
            # This run may need a timer for longer than the run that cancelled it.
            while timer.name in history.cancelled or timer.name in self._session.timers:
                timer.name += "+"
            if timer.name in history:
                self._record(timer)
                return
            if timer.is_sleep and len(self._active) == 1 and self._dispatcher.is_sequential():
                # Nothing races with this sleep. Before the first step, it may be part of the setup.
                if history.replaying and history.is_ahead():
                    when = self._loop.time()
            elif self._has_room(timer):
                self._recordable[timer] = None
        self._set_alarm(timer, when)

    def _set_alarm(self, timer: Timer, when: float) -> None:
        timer.alarm = self._loop.call_at(when, self._ring, timer)
        if timer not in self._recordable:
            self.track(timer.alarm, when)

    def _has_room(self, timer: Timer) -> bool:
        if len(self._session.timers) < _RECORDS_MAX or not (timer.is_sleep or timer.chain >= _CHAIN_MAX):
            return True
        if not self._warned:
            self._warned = True
            problem = f"the journal holds {_RECORDS_MAX} asyncio timers, so further sleeps are not recorded"
            print(f"prism: {problem}; stash their fiber", file=sys.stderr)
        return False

    def _ring(self, timer: Timer) -> None:
        self._expired.append(timer)
        self._dispatcher.wake()

    def expire(self, *, record: bool) -> bool:
        """Return whether a timer expired. Recording one at a time keeps the order of their deadlines."""
        while self._expired and not (record and self._recording and self._recording.waiter):
            timer = self._expired.popleft()
            if timer in self._active and not timer.waiter:
                if record and timer in self._recordable:
                    self._recording = timer
                    self._record(timer)
                else:
                    self._fire(timer)
                return True
        return False

    def expire_tracked(self) -> bool:
        """Like `expire`, but only for a timer that an earlier run would not have recorded either."""
        for timer in self._expired:
            if timer in self._active and not timer.waiter and timer not in self._recordable:
                self._expired.remove(timer)
                self._fire(timer)
                return True
        return False

    def persist(self) -> None:
        """Record the pending timers, so that they can wake the agent."""
        for timer in list(self._recordable):
            self._record(timer)

    def _record(self, timer: Timer) -> None:
        session, name = self._session, timer.name

        async def sleep() -> Json:
            if name in session.history:
                return await session.poll("wait", {"steps": [name]})
            left = {"for": max(0, timer.when() - self._loop.time())}
            return await session.poll(
                "step", {"name": name, "sleep": left, "skippable": True, "cleanup": True}
            )

        def resume() -> None:
            waiter, timer.waiter = timer.waiter, None
            if waiter and isinstance(waiter.reply, dict) and waiter.reply["state"] == "COMPLETED":
                if session.output:
                    session.output.note_outcome(waiter.reply.get("sequence"))
                self._fire(timer)
            elif waiter:
                self._set_alarm(timer, timer.when())

        self._recordable.pop(timer, None)
        self._recorded.add(name)
        session.timers.add(name)
        if session.output:
            session.output.note_step(name)
        call = Call("step", [name], sleep)
        call.cleanup = True  # Timers keep running in a cancelled fiber or agent.
        call.passive = True
        timer.waiter = self._dispatcher.add(call, resume)

    def _fire(self, timer: Timer) -> None:
        self.remove(timer)
        self._chain = timer.chain + 1
        run_timer(self._loop, timer)
        self._dispatcher.wake()
