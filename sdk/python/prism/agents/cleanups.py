"""Lets all tasks of a cancelled agent finish their cleanup. Prism enforces the grace period."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import Context
from typing import Any

from ..errors import print_traceback
from .scope import is_cleanup
from .session import Session


@contextmanager
def shielded(session: Session) -> Iterator[None]:
    """In a cancelled agent, postpone cancellations of this task that come from outside a cleanup.

    A task group cancels its other tasks as soon as the first has cleaned up.
    """
    asyncio: Any = sys.modules.get("asyncio")
    task = hasattr(asyncio, "current_task") and asyncio._get_running_loop() and asyncio.current_task()
    if not task or task in session.cleaning:
        yield
        return
    native, postponed = task.cancel, []

    def cancel(msg: object = None) -> bool:
        if not session.cancelled or session.ended or is_cleanup():
            return bool(native(msg))
        postponed.append(msg)
        return True

    def deliver() -> None:
        if task is not session.concluding:
            task.cancel(postponed[0])

    task.cancel = cancel
    session.cleaning.add(task)
    try:
        yield
    finally:
        del task.cancel
        session.cleaning.remove(task)
        if postponed and not session.ended:
            # By then, the task may be in its next cleanup.
            task.get_loop().call_soon(deliver, context=Context())


async def finish_tasks(session: Session) -> None:
    """Cancel the tasks that outlive the main function, as under `gather`, and wait for their cleanup."""
    import asyncio

    from .event_loop import ProgramTask

    session.concluding = asyncio.current_task()
    while tasks := [
        task
        for task in asyncio.all_tasks() - {asyncio.current_task()}
        if task in session.cleaning or (isinstance(task, ProgramTask) and not task.cleanup)
    ]:
        for task in tasks:
            task.cancel()
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(outcome, Exception):
                print_traceback(outcome)
