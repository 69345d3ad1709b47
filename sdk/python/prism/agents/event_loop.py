"""Everything that depends on asyncio's internals. The hooks do nothing outside an agent's own code."""

from __future__ import annotations

import asyncio
import functools
import itertools
import os
import sys
import threading
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextvars import Context, ContextVar
from types import FrameType
from typing import Any
from weakref import WeakKeyDictionary, WeakSet, ref

from . import pools
from .branches import note_task
from .scope import PROGRAM_PACKAGES, current, known_scope, ordered_session
from .session import Session

# Set in the SDK's tasks and callbacks, which are no part of a turn.
INTERNAL = ContextVar("prism_internal", default=False)

# The package and name of library callbacks that enforce a timeout of the program.
TIMEOUT_CALLBACKS: set[tuple[str, str]] = set()

_SPINS_MIN, _SPINS_MAX, _SPIN_SECONDS_MAX = 50, 1000, 0.1
# These packages set timers on behalf of their caller.
_WRAPPERS = ("asyncio", "anyio", "async_timeout", "contextlib")
_STANDARD_LIBRARY = os.path.dirname(os.__file__) + os.sep
_library_tasks: WeakSet[asyncio.Task[Any]] = WeakSet()
# The tasks of libraries that have not called Prism, each with the task that started it.
_background_tasks: WeakKeyDictionary[asyncio.Task[Any], ref[asyncio.Task[Any]]] = WeakKeyDictionary()


class TurnWatcher:
    """Calls `advance` when none of the program's tasks can run."""

    def __init__(self, loop: asyncio.AbstractEventLoop, advance: Callable[[], None]) -> None:
        self._loop, self._advance, self._context = loop, advance, Context()
        self._context.run(INTERNAL.set, True)
        self._scheduled, self._spins, self._spin_start = False, 0, 0.0
        self._subject: object = None
        self._since = 0.0
        self._alarm: asyncio.TimerHandle | None = None
        # Whether progress waits for the alarm.
        self.is_patient = False

    def wake(self) -> None:
        """Advance after the current turn."""
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._look, context=self._context)

    def poll(self) -> None:
        """Like `wake`, for a callback of the SDK, which need not wait for the loop."""
        if not self._scheduled:
            self._context.run(self._look)

    def _look(self) -> None:
        self._scheduled = False
        if self._is_running():
            self._spins += 1
            self.wake()
        else:
            self._spins, self.is_patient = 0, False
            self._advance()

    def _is_running(self) -> bool:
        ready = getattr(self._loop, "_ready", None)
        if ready is None:  # Other loops, such as uvloop, hide their queue.
            return self._spins < _SPINS_MIN
        if not ready or all(handle._context.get(INTERNAL) for handle in list(ready)):
            return False
        # A task that polls with `sleep(0)` never waits.
        if self._spins < _SPINS_MIN:
            self._spin_start = self._loop.time()
        return self._spins < _SPINS_MAX and self._loop.time() < self._spin_start + _SPIN_SECONDS_MAX

    def has_waited(self, subject: object, seconds: float) -> bool:
        """Return whether `subject` has blocked progress for this long. If not, advance again by then."""
        now = self._loop.time()
        if subject is not self._subject:
            self._subject, self._since = subject, now
        if now >= self._since + seconds:
            return True
        if self._alarm:
            self._alarm.cancel()
        self.is_patient = True
        self._alarm = self._loop.call_at(self._since + seconds, self.wake, context=self._context)
        return False


def existing_timers(loop: asyncio.AbstractEventLoop) -> list[asyncio.TimerHandle]:
    """Return the timers that a script has set before its first call installed the hooks."""
    return list(getattr(loop, "_scheduled", ()))


def is_background(task: asyncio.Task[Any] | None) -> bool:
    """Return whether a task works for a library alone, as the keepalive of a connection does."""
    return task is not None and task in _background_tasks


def leave_background() -> None:
    """Note that the current task, and so each task that led to it, works for the program."""
    task = asyncio.current_task()
    while task and (parent := _background_tasks.pop(task, None)):
        task = parent()


def run_timer(loop: Any, handle: asyncio.TimerHandle) -> None:
    """Run a timer, possibly early. Some callbacks check the clock, so it shows the deadline meanwhile."""
    now, replaced = max(loop.time(), handle.when()), vars(loop).get("time")
    loop.time = lambda: now
    try:
        handle._run()
    finally:
        del loop.time
        if replaced:
            loop.time = replaced


class ProgramTask(asyncio.Task):  # type: ignore[type-arg]
    """A task with the same hash in every run, so that sets of tasks keep their order."""

    def __init__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> None:
        scope = current()
        self._hash = zlib.crc32(scope.path.encode()) + scope.tasks
        scope.tasks += 1
        self.cleanup, self.turn = scope.cleanup, scope.turn
        super().__init__(coroutine, loop=loop, **options)

    def __hash__(self) -> int:
        return self._hash


async def stop_tasks_of(turn: object) -> None:
    """Cancel the tasks that the program has started in an actor's turn, and wait for their end."""
    while tasks := [it for it in asyncio.all_tasks() if isinstance(it, ProgramTask) and it.turn is turn]:
        for task in sorted(tasks, key=hash):
            task.cancel()
        await asyncio.wait(tasks)


class OrderedSet(set[Any]):
    """A set that iterates in insertion order. Coroutines hash by address, which differs in a replay."""

    def __init__(self, items: Iterable[Any] = ()) -> None:
        self._order = dict.fromkeys(items)
        super().__init__(self._order)

    def __iter__(self) -> Iterator[Any]:
        return itertools.chain([item for item in self._order if item in self], self.difference(self._order))

    def add(self, item: Any) -> None:
        super().add(item)
        self._order[item] = None

    def discard(self, item: Any) -> None:
        super().discard(item)
        self._order.pop(item, None)

    def pop(self) -> Any:
        for item in self._order:
            if item in self:
                self.discard(item)
                return item
        return super().pop()


def _program_function(frame: FrameType | None) -> str | None:
    """Name the program's function that called asyncio. Return `None` if a library did."""
    task = asyncio.current_task()
    outermost = getattr(task.get_coro(), "cr_frame", None) if task else None
    while frame and frame.f_code is not asyncio.Handle._run.__code__:
        package, file = frame.f_globals.get("__name__", "").partition(".")[0], frame.f_code.co_filename
        if package not in _WRAPPERS:
            installed = "-packages" + os.sep in file or file.startswith(_STANDARD_LIBRARY)
            is_library = package == "prism" or (installed and package not in PROGRAM_PACKAGES)
            return None if is_library else frame.f_code.co_name
        frame = None if frame is outermost else frame.f_back
    return "" if task and task not in _library_tasks else None


def _timeout_of(callback: Any) -> str | None:
    package = str(getattr(callback, "__module__", "")).partition(".")[0]
    return package if (package, getattr(callback, "__name__", "")) in TIMEOUT_CALLBACKS else None


def _program_session() -> Session | None:
    return None if INTERNAL.get() or not asyncio._get_running_loop() else ordered_session()


def install() -> None:
    """Hook the classes of loops, because the program or a framework may create the loop."""
    _hook(asyncio.BaseEventLoop, "call_at")
    pools.install()
    if uvloop := getattr(sys.modules.get("uvloop"), "Loop", None):
        _hook(uvloop, "call_later")
    # `as_completed`, `wait` and `TaskGroup` start, return and cancel tasks in the order of a set.
    for name in ("asyncio.tasks", "asyncio.taskgroups"):
        if module := sys.modules.get(name):
            vars(module)["set"] = lambda items=(): OrderedSet(items) if _program_session() else set(items)


@functools.cache
def _hook(base: Any, timer_method: str) -> None:
    """Replace `create_task`, and the method through which the loop sets all its timers."""
    from .dispatcher import dispatcher_of

    native_set_timer, native_create_task = getattr(base, timer_method), base.create_task

    def set_timer(loop: Any, when: float, callback: Any, *args: Any, context: Any = None) -> Any:
        if not (session := _program_session()):
            return native_set_timer(loop, when, callback, *args, context=context)
        deadline, depth = (when, 1) if timer_method == "call_at" else (loop.time() + when, 2)
        if (function := _timeout_of(callback) or _program_function(sys._getframe(depth))) is not None:
            return dispatcher_of(session).timers.add(current(), function, deadline, callback, args, context)
        # A loop in another thread may belong to a library.
        is_own = loop in session.dispatchers or threading.current_thread() is session.main_thread
        timers = dispatcher_of(session).timers if is_own else None
        handle = native_set_timer(loop, when, callback, *args, context=context)
        if timers and (task := asyncio.current_task()):
            timers.track(handle, deadline, task)
        return handle

    def call_later(loop: Any, delay: float, callback: Any, *args: Any, context: Any = None) -> Any:
        return set_timer(loop, delay, callback, *args, context=context)

    def create_task(loop: Any, *args: Any, **options: Any) -> Any:
        if not _program_session():
            task = native_create_task(loop, *args, **options)
            if known_scope():
                note_task(task)
            return task
        factory, is_library = loop.get_task_factory(), _program_function(sys._getframe(1)) is None
        loop.set_task_factory(factory if factory or is_library else ProgramTask)
        try:
            task = native_create_task(loop, *args, **options)
        finally:
            loop.set_task_factory(factory)
        note_task(task)
        # The stack of `create_task(asyncio.sleep(1))` will not show whose timer it is.
        if is_library:
            _library_tasks.add(task)
            _background_tasks[task] = ref(asyncio.current_task() or task)
        return task

    base.create_task = create_task
    setattr(base, timer_method, set_timer if timer_method == "call_at" else call_later)
