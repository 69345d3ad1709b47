"""Makes an asyncio program take the same decisions in every run.

Requests and the code of steps run in tasks of their own. The program advances in turns: it gets one
outcome, and runs until all its tasks wait again. Outcomes follow their order in the journal, so the
first run and each replay consist of the same turns.
"""

from __future__ import annotations

import asyncio
import sys
import threading
from collections import deque
from collections.abc import Callable
from contextvars import Context

from .._dual import BLOCKING, Async
from ..errors import Cancelled, StepFailed, leaves
from . import event_loop
from .awake import keep_awake
from .cancellations import cancelled_step, is_cancelled
from .outcomes import OutcomeQueue, Waiter
from .session import Json, Session
from .timers import Timers
from .waits import Call

# How long a call without an outcome, or a cancelled step's code, can hold up the other tasks.
_BARRIER_SECONDS = 5.0
# Prism may hold a new step until the other tasks have replayed theirs.
_NEW_STEP_SECONDS = 0.5
# How long a replay gets to cancel a step again.
_CANCEL_SECONDS = 10.0
# How much longer a replay waits for an earlier step while an unrecorded timer may lead to it.
_PATIENCE_FACTOR_MAX = 60
# How long a program gets to fail before its cancellations become final.
_FLUSH_SECONDS, _FLUSH_AFTER_ERROR_SECONDS = 0.05, 2.0


def dispatcher_of(session: Session) -> Dispatcher:
    """Return the dispatcher of the running event loop."""
    loop = asyncio.get_running_loop()
    if loop not in session.dispatchers:
        event_loop.install()
        for known in list(session.dispatchers):
            if known.is_closed():
                session.dispatchers.pop(known, None)
        session.dispatchers[loop] = Dispatcher(session, loop)
    return session.dispatchers[loop]


def _is_handling_failure() -> bool:
    error = sys.exc_info()[1]
    return error is not None and any(isinstance(leaf, StepFailed) for leaf in leaves(error))


def _recorded_seconds(waiter: Waiter) -> float:
    step = waiter.reply
    return (step["finished"] - step["started"]) / 1000 if isinstance(step, dict) and "finished" in step else 0


class _TaskCancelled(Cancelled, asyncio.CancelledError):
    """A task was cancelled before it learned that its agent was. The handlers for both must run."""


class Dispatcher:
    """The calls that the tasks of one event loop wait for."""

    def __init__(self, session: Session, loop: asyncio.AbstractEventLoop) -> None:
        self.session, self.loop, self.thread = session, loop, threading.get_ident()
        self.timers = Timers(self)
        self.turns = event_loop.TurnWatcher(loop, self._advance)
        self.wake = self.turns.wake
        self._outcomes = OutcomeQueue(session)
        self._waiters: dict[Waiter, None] = {}
        self._unsent: dict[Waiter, None] = {}
        self._suspending: set[Waiter] = set()
        # Steps in the handler of a failed step. The program may still fail, so cancellations can wait.
        self._handling: set[Waiter] = set()
        self._replaying: set[Waiter] = set()
        # Waiters without a place in the journal. They resume in order, before any further outcome.
        self._barriers: deque[Waiter] = deque()
        self._overdue: set[Waiter] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        self._check: asyncio.Task[None] | None = None
        self._flush: asyncio.Task[None] | None = None
        self._warned: Waiter | None = None
        self._after_error = False
        # Whether an outcome is held back. Nothing would wake the agent for it after an idle stop.
        self._holding = False
        keep_awake(session, lambda names: self.timers.need_process(names) or self._holding, loop.is_closed)

    async def perform(self, call: Call) -> Json:
        """Return the call's reply in a turn of its own."""
        future = self.loop.create_future()
        waiter = self.add(call, lambda: None if future.done() else future.set_result(None))
        self.timers.note_call(call)
        event_loop.leave_background()
        if call.local and not call.local.writes and _is_handling_failure():
            self._handling.add(waiter)
        try:
            await future
        except asyncio.CancelledError:
            self.timers.note_call(None)
            future = self.loop.create_future()
            self.withdraw(waiter)
            try:
                if not self.session.ended and waiter in self._waiters:
                    await future
            finally:
                if self.session.cancelled and not call.cleanup:
                    raise _TaskCancelled("the agent was cancelled") from None
            raise
        if isinstance(waiter.reply, BaseException):
            raise waiter.reply
        return waiter.reply or {}

    def add(self, call: Call, resume: Callable[[], object]) -> Waiter:
        """Register a call. Unless it is replayed, it is sent after the current turn."""
        waiter, history = Waiter(call, resume), self.session.history
        self._waiters[waiter] = None
        history.reach(call.names)
        history.queued.update([name for name in call.names if name in history])
        recorded = history.recorded_sequences(call.names)
        if not call.has_outcome:
            self._barriers.append(waiter)
        elif recorded:
            self._outcomes.place(waiter, min(recorded))
            self._replaying.add(waiter)
            self._send(waiter)
        else:
            self._unsent[waiter] = None
        self.wake()
        return waiter

    def withdraw(self, waiter: Waiter) -> None:
        """Stop a call. The waiter resumes once the code of its step has stopped."""
        call = waiter.call
        if waiter.withdrawn or call.kind == "other":
            return
        waiter.withdrawn, waiter.reply = True, None
        if call.has_outcome or waiter not in self._waiters:
            self._barriers.append(waiter)
        self._forget(waiter)
        self._waiters[waiter] = None
        if call.local:
            call.local.abandoned = True
        if waiter.task:
            waiter.task.cancel()
        if call.owns_step:
            self.session.cancellations.add(call.names[0], call.local, passive=call.passive)
        self.wake()

    def interrupt(self, name: str, fiber: bool) -> None:
        """Give a cancelled outcome to the calls that wait for a step, or for a step of a fiber."""
        for waiter in list(self._waiters):
            call = waiter.call
            inside = call.owns_step and not call.cleanup and call.names[0].startswith(f"{name}/")
            if inside if fiber else name in call.names:
                self.withdraw(waiter)
                waiter.reply = cancelled_step(call.names[0] if fiber else name)
        self.wake()

    def is_sequential(self) -> bool:
        """Return whether the program consists of one task."""
        return len(self._waiters) < 2 and len(asyncio.all_tasks(self.loop) - self._tasks) < 2

    def _advance(self) -> None:
        """Start the program's next turn, if its cause is known."""
        if self.session.ended:
            while self._barriers:
                self._resume(self._barriers.popleft())
            return
        self._holding = False
        self.timers.end_turn()
        if self._replaying or self._serve_barriers():
            return
        first = self._outcomes.first()
        if not self._is_recorded(first):
            self._send_new()
            if self.timers.expire(record=True):
                return
        if first is None:
            delay = _FLUSH_AFTER_ERROR_SECONDS if self._after_error else _FLUSH_SECONDS
            queued = self.session.cancellations.queued(passive=not self._handling)
            if queued and not self._flush and self.turns.has_waited(queued[0][0], delay):
                self._start_flush()
            if self.session.queries:
                self.session.queries.end_turn(self.timers.has_active())
        elif not self._outcomes.is_certain(first):
            if not self._check or self._check.done():
                self._check = self._spawn(self._outcomes.check(), Context())
        elif first.busy or self._awaits_cancel(first) or self._awaits_earlier_step(first):
            self._holding = True
        else:
            self._resume(first)

    def _is_recorded(self, waiter: Waiter | None) -> bool:
        return waiter is not None and (waiter.position or 0) <= self.session.history.last

    def _serve_barriers(self) -> bool:
        """Return whether a barrier has taken this turn or must be waited for."""
        while self._barriers:
            # A cancelled step's code stops before anything else is recorded.
            waiter = self._barriers[0]
            if not (waiter.task or waiter.withdrawn):
                waiter = next((w for w in self._barriers if w.withdrawn and w.busy), waiter)
            if not (waiter.task or waiter.withdrawn):
                self._send(waiter)
            if not waiter.busy:
                self._resume(self._barriers.popleft())
                return True
            is_new = not waiter.withdrawn and any(n not in self.session.history for n in waiter.call.names)
            may_be_held = is_new and self._is_recorded(self._outcomes.first())
            if not self.turns.has_waited(waiter, _NEW_STEP_SECONDS if may_be_held else _BARRIER_SECONDS):
                return True
            self._barriers.remove(waiter)
            self._overdue.add(waiter)
        return False

    def _awaits_cancel(self, first: Waiter) -> bool:
        """Keep a step that an earlier run cancelled pending, until this run cancels it too."""
        step = first.reply
        if not isinstance(step, dict) or not is_cancelled(step) or step["name"] in self.session.cancellations:
            return False
        if self.timers.expire(record=False) or not self.turns.has_waited(first, _CANCEL_SECONDS):
            return True
        if self._warned is not first:
            self._warned = first
            print(
                f"prism: an earlier run cancelled step {step['name']}, but this run has not", file=sys.stderr
            )
        # The timeout of a library takes as long as it did the first time.
        lasted = _recorded_seconds(first) if self.timers.has_unrecorded() else 0
        return not self.turns.has_waited(first, _CANCEL_SECONDS + lasted)

    def _awaits_earlier_step(self, first: Waiter) -> bool:
        """Let a task catch up that waits for something other than a step, such as a thread."""
        history, position = self.session.history, first.position or 0
        if history.has_gap(position):
            if self.timers.expire_tracked():
                return True
            extra = min(_recorded_seconds(first), _PATIENCE_FACTOR_MAX) if self.timers.has_tracked() else 0
            if not self.is_sequential() and not self.turns.has_waited(first, history.patience * (1 + extra)):
                return True
            history.skip_gap(position)
        return False

    def _send_new(self) -> None:
        self._suspending.update(waiter for waiter in self._unsent if waiter.call.suspends)
        if self._suspending:
            self.timers.persist()
        waiters, self._unsent = self._unsent, {}
        for waiter in waiters:
            self._outcomes.add(waiter)
            self._send(waiter)

    def _send(self, waiter: Waiter) -> None:
        waiter.busy = True
        waiter.task = self._spawn(self._work(waiter), waiter.context, waiter)

    async def _work(self, waiter: Waiter) -> None:
        reply: Json | BaseException
        try:
            if waiter in self._handling and waiter not in self._replaying:
                await self.session.cancellations.flush(passive=False)
            elif self.session.cancellations.unsent and waiter not in self._replaying:
                await asyncio.shield(self._start_flush())
            reply = await waiter.call.work()
            self.session.history.queued.difference_update(waiter.call.names)
        except GeneratorExit:
            raise
        except BaseException as error:
            reply = error
        if not waiter.withdrawn:
            waiter.reply = reply

    def _start_flush(self) -> asyncio.Task[None]:
        async def flush() -> None:
            await self.session.cancellations.flush()
            self._flush = None

        if not self._flush or self._flush.done():
            self._flush = self._spawn(flush(), Context())
        return self._flush

    def _spawn(self, work: Async[None], context: Context, waiter: Waiter | None = None) -> asyncio.Task[None]:
        def done(task: asyncio.Task[None]) -> None:
            self._tasks.remove(task)
            if not task.cancelled():
                task.exception()  # The program's next call reports it.
            if waiter:
                self._finished(waiter)
            self.turns.poll()

        context.run(event_loop.INTERNAL.set, True)
        context.run(BLOCKING.set, False)
        task = context.run(self.loop.create_task, work)
        task.add_done_callback(done, context=context)
        self._tasks.add(task)
        return task

    def _finished(self, waiter: Waiter) -> None:
        waiter.busy = False
        self._replaying.discard(waiter)
        if waiter.reply is None:
            waiter.reply = asyncio.CancelledError()
        if waiter in self._overdue:
            self._overdue.remove(waiter)
            self._barriers.append(waiter)
        elif waiter.call.has_outcome and not waiter.withdrawn and waiter in self._waiters:
            sequence = waiter.reply.get("sequence") if isinstance(waiter.reply, dict) else None
            self._outcomes.place(waiter, sequence or self._outcomes.highest + 0.5)

    def _forget(self, waiter: Waiter) -> None:
        self._outcomes.remove(waiter)
        self._waiters.pop(waiter, None)
        self._unsent.pop(waiter, None)
        self._suspending.discard(waiter)
        self._handling.discard(waiter)

    def _resume(self, waiter: Waiter) -> None:
        handling = waiter in self._handling
        self._forget(waiter)
        if not waiter.withdrawn:
            self._after_error = handling or not isinstance(waiter.reply, dict) or "error" in waiter.reply
        waiter.resume()
        self.wake()
