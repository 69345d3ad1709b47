"""Routes a call of the program to the component that orders its outcome."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Literal

from .._dual import BLOCKING, Async
from ..errors import UsageError
from .carried_calls import CALL_MEMO

if TYPE_CHECKING:
    from .attempt import LocalStep
    from .attribute_edits import AttributeEdits
    from .scope import Scope
    from .session import Json, Session


class Call:
    """Work that the program waits for.

    Kinds:
        step: Performs a step. Cancelling the call cancels the step.
        wait: Waits for steps that continue if the call is cancelled.
        start: Starts a step, and returns without an outcome.
        other: Concerns no single step, and always runs to its end.
    """

    def __init__(
        self,
        kind: Literal["step", "wait", "start", "other"],
        names: Sequence[str],
        work: Callable[[], Async[Json]],
        *,
        suspends: bool = False,
        local: LocalStep | None = None,
    ) -> None:
        self.kind, self.names, self.work, self.suspends, self.local = kind, names, work, suspends, local
        self.has_outcome, self.owns_step = kind in ("step", "wait"), kind in ("step", "start")
        self.cleanup = False
        # Whether the step neither acts nor holds up others once its task is cancelled.
        self.passive = False


class Waiting:
    """Marks the time during which the program waits for a call. Read-only methods can run meanwhile."""

    def __init__(self, session: Session, call: Call) -> None:
        self._session, self._call = session, call

    def __enter__(self) -> None:
        self._session.waiting[self._call] = threading.get_ident() if BLOCKING.get() else None
        if self._session.queries:
            self._session.queries.note_wait()

    def __exit__(self, *_: object) -> None:
        if self._session.queries:
            self._session.queries.end_wait(self._call)
        else:
            del self._session.waiting[self._call]


async def perform(scope: Scope, call: Call) -> Json:
    """Return the call's reply at the same point of the program in every run."""
    if not (edits := scope.session.attribute_edits):
        return await _recall_or_perform(scope, call)
    edits.note_call(scope)
    if call.owns_step:
        call.work = _once_admitted(edits, scope, call)
        if journal := scope.session.journal:
            journal.note_step(call.names[0])
    if call.owns_step and not scope.writer:
        for drop_steps in edits.take_overdue(scope.session):
            await drop_steps()
    return await _recall_or_perform(scope, call)


def _once_admitted(edits: AttributeEdits, scope: Scope, call: Call) -> Callable[[], Async[Json]]:
    """Check a step just before its request, because other tasks replay their outcomes until then."""
    work, name, memo = call.work, call.names[0], None if scope.attempt else CALL_MEMO.get()

    async def admitted() -> Json:
        try:
            await edits.admit_step(scope, name)
        except UsageError:
            if memo and name in scope.session.history.open:
                memo.interrupt_step(name)
            raise
        return await work()

    return admitted


async def _recall_or_perform(scope: Scope, call: Call) -> Json:
    memos = [memo for memo in (scope.memo, None if scope.attempt else CALL_MEMO.get()) if memo]
    if not (memos and call.kind == "step"):
        return await _perform(scope, call)
    recalled = next(filter(None, (memo.recall(call.names[0]) for memo in memos)), None)
    step = recalled or await _perform(scope, call)
    for memo in memos:
        memo.remember(call.names[0], step)
    return step


async def _perform(scope: Scope, call: Call) -> Json:
    if not (output := scope.session.output):
        return await _perform_in_order(scope, call)
    if call.owns_step:
        output.note_step(call.names[0])
    else:
        output.note_wait(call.names)
    reply = await _perform_in_order(scope, call)
    output.note_outcome(reply.get("sequence"))
    return reply


async def _perform_in_order(scope: Scope, call: Call) -> Json:
    session, call.cleanup = scope.session, scope.cleanup
    with Waiting(session, call):
        if scope.is_ordered():
            if not BLOCKING.get():
                from .dispatcher import dispatcher_of

                return await dispatcher_of(session).perform(call)
            if (
                call.has_outcome
                and not scope.joined
                and threading.current_thread() is not session.main_thread
            ):
                return await session.thread_order.perform(call)
        session.history.reach(call.names)
        return await call.work()


def interrupt(session: Session, name: str, *, fiber: bool = False) -> None:
    """Raise `StepCancelled` in this thread's tasks that wait for a step, or for a step of a fiber."""
    asyncio = sys.modules.get("asyncio")
    if asyncio and session.dispatchers and (found := session.dispatchers.get(asyncio._get_running_loop())):
        found.interrupt(name, fiber)
