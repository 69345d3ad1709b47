"""Assigns threads and event loops to simulated processes, and finds out whether they all wait.

This is the only part of the runner that depends on the internals of `threading`, `asyncio` and AnyIO.
Its hooks do nothing in threads that belong to no agent.
"""

from __future__ import annotations

import asyncio
import functools
import gc
import math
import queue
import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from types import FrameType
from typing import Any
from weakref import WeakKeyDictionary

from .._dual import IO_THREAD_NAME
from ..agents.scope import Scope
from .cluster import Cluster

# How long a silent socket counts as work in progress, if the program is in no step.
_SOCKET_SECONDS = 1.0


@functools.cache
def _install_hooks() -> None:
    native_start, native_time = threading.Thread.start, asyncio.BaseEventLoop.time
    native_submit, native_put = ThreadPoolExecutor.submit, queue.Queue.put_nowait

    def start(thread: threading.Thread) -> None:
        if group := getattr(threading.current_thread(), "prism_group", None):
            group.adopt(thread)
        native_start(thread)

    def submit(pool: ThreadPoolExecutor, /, *args: Any, **kwargs: Any) -> Any:
        future = native_submit(pool, *args, **kwargs)
        if group := getattr(threading.current_thread(), "prism_group", None):
            group.note_work(pool, future)
        return future

    def put_nowait(jobs: queue.Queue[Any], item: Any) -> None:
        if group := getattr(threading.current_thread(), "prism_group", None):
            group.note_job(jobs)
        native_put(jobs, item)

    def loop_time(loop: asyncio.BaseEventLoop) -> float:
        group: ThreadGroup | None = getattr(threading.current_thread(), "prism_group", None)
        return group.loop_time(loop) if group else native_time(loop)

    threading.Thread.start = start  # type: ignore[method-assign,assignment]
    ThreadPoolExecutor.submit = submit  # type: ignore[method-assign,assignment]
    queue.Queue.put_nowait = put_nowait  # type: ignore[method-assign,assignment]
    asyncio.BaseEventLoop.time = loop_time  # type: ignore[method-assign,assignment]


class ThreadGroup:
    """The threads of one process. A thread cannot be killed, so it is frozen until the test ends."""

    def __init__(self, cluster: Cluster, root: Scope) -> None:
        _install_hooks()
        self._cluster, self._root, self._born = cluster, root, cluster.now
        self.threads: list[threading.Thread] = []
        self._loops: dict[threading.Thread, Any] = {}
        self._pools: WeakKeyDictionary[ThreadPoolExecutor, list[Future[Any]]] = WeakKeyDictionary()
        # The seconds that have passed for the event loops alone.
        self._skew = 0.0
        self._iterations, self._last_iteration = 0, time.monotonic()
        self.killed, self._released, self._released_at = False, threading.Event(), 0.0

    def adopt(self, thread: threading.Thread) -> None:
        vars(thread).update(prism_group=self, prism_root=self._root)
        self.threads.append(thread)

    def note_work(self, pool: ThreadPoolExecutor, future: Future[Any]) -> None:
        """Track work for a pool. A global pool has threads from earlier processes and tests."""
        self._pools.setdefault(pool, []).append(future)
        for thread in set(pool._threads).difference(self.threads):
            self.adopt(thread)

    def note_job(self, jobs: queue.Queue[Any]) -> None:
        """Adopt the AnyIO worker that reads this queue, because AnyIO's pool is global too."""
        for thread in filter(_is_anyio_worker, threading.enumerate()):
            if vars(thread).get("queue") is jobs and thread not in self.threads:
                self.adopt(thread)

    def _has_work_for(self, worker: threading.Thread) -> bool:
        for reference in self._pools.keyrefs():
            if (pool := reference()) and worker in pool._threads:
                futures = self._pools[pool]
                while futures and (futures[0].running() or futures[0].done()):
                    del futures[0]
                return pool._shutdown or bool(futures)
        return False

    def freeze_if_killed(self) -> None:
        """Stop the calling thread, so that no `finally` block runs after a crash."""
        if self.killed:
            self._released.wait()

    def kill(self) -> None:
        self.killed = True
        self.wake_loops()

    def release(self) -> None:
        """Let the threads unwind."""
        self._released_at = time.monotonic()
        self._released.set()
        for loop in self._open_loops():
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(lambda: [task.cancel() for task in asyncio.all_tasks()])

    def _clock(self) -> float:
        unwinding = time.monotonic() - self._released_at if self._released_at else 0
        return (self._cluster.now - self._born) / 1000 + self._skew + unwinding

    def loop_time(self, loop: asyncio.AbstractEventLoop) -> float:
        """Return the time of an event loop, which asks for it in each iteration."""
        self.freeze_if_killed()
        self._loops[threading.current_thread()] = loop
        self._iterations, self._last_iteration = self._iterations + 1, time.monotonic()
        return self._clock()

    def _open_loops(self) -> list[Any]:
        return [loop for loop in list(self._loops.values()) if not loop.is_closed()]

    def _next_timer(self) -> float:
        timers = (
            timer for loop in self._open_loops() if loop.is_running() for timer in list(loop._scheduled)
        )
        return min((timer.when() for timer in timers if not timer.cancelled()), default=math.inf)

    def next_deadline(self) -> int | None:
        """Return the cluster's time at which the next timer of an event loop is due."""
        left = self._next_timer() - self._clock()
        return None if math.isinf(left) else self._cluster.now + max(1, round(left * 1000))

    def pass_time(self, seconds: float | None = None) -> None:
        """Move only the loops' clock: by `seconds`, or else to their next timer."""
        left = self._next_timer() - self._clock()
        self._skew += max(0, left) if seconds is None else seconds
        if left < (math.inf if seconds is None else seconds) + 0.001:
            self.wake_loops()

    def wake_loops(self) -> None:
        """Let the loops see a new time. The cluster's clock has whole milliseconds."""
        if 0 < (left := self._next_timer() - self._clock()) < 0.001:
            self._skew += left + 1e-7
        for loop in self._open_loops():
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(int)

    def awaits_sockets(self, in_step: bool) -> bool:
        """Return whether a loop waits for real I/O. Each always watches one socket of its own."""
        if self.killed or not (in_step or time.monotonic() < self._last_iteration + _SOCKET_SECONDS):
            return False
        return any(len(getattr(loop._selector, "_fd_to_key", ())) > 1 for loop in self._open_loops())

    def waiting_places(self, *, skip_daemons: bool) -> list[object] | None:
        """Return where each thread waits, or `None` if one of them can run."""
        places: list[object] = [self._iterations]
        frames = sys._current_frames()
        for thread in list(self.threads):
            if thread.ident is None:
                return None
            if not thread.is_alive():
                # A thread that is still starting has an ID too.
                if thread not in threading.enumerate():
                    self.threads.remove(thread)
                return None
            frame = frames.get(thread.ident)
            if skip_daemons and thread.daemon and thread.name != IO_THREAD_NAME and not _is_in_sdk(frame):
                continue
            if not frame or not self._is_waiting(thread, frame, frames):
                return None
            places.append(frame)
        return places

    def _is_waiting(self, thread: threading.Thread, frame: FrameType, frames: dict[int, FrameType]) -> bool:
        place = frame.f_globals.get("__name__"), frame.f_code.co_name
        if place == ("selectors", "select") and frame.f_back and frame.f_back.f_code.co_name == "_run_once":
            loop = self._loops.get(thread)
            is_idle = bool(loop and loop.is_running() and not loop._ready)
            return is_idle and (self.killed or self._next_timer() > self._clock())
        if place == ("concurrent.futures.thread", "_worker"):
            return not self._has_work_for(thread)
        if place[0] != "threading":
            return False
        variables = read_variables(frame)
        subject, forever = variables.get("self"), variables.get("timeout") in (None, -1)
        if place[1] == "wait" and isinstance(subject, threading.Condition):
            # The timeout of an idle AnyIO worker only retires it.
            jobs = vars(thread).get("queue") if _is_anyio_worker(thread) else None
            is_idle = subject is getattr(jobs, "not_empty", None)
            return (forever or is_idle) and variables.get("waiter") in vars(subject)["_waiters"]
        joins = place[1] in ("join", "_wait_for_tstate_lock") and isinstance(subject, threading.Thread)
        return joins and forever and getattr(subject, "ident", None) in frames


def read_variables(frame: FrameType) -> dict[str, Any]:
    """Return the local variables of another thread's frame.

    Before Python 3.12, reading them can start a garbage collection. Its finalizers let the other thread
    run and free the frame, which crashes the interpreter.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        return frame.f_locals
    finally:
        if was_enabled:
            gc.enable()


def _is_anyio_worker(thread: threading.Thread) -> bool:
    return type(thread).__module__.startswith("anyio.")


def _is_in_sdk(frame: FrameType | None) -> bool:
    while frame and not frame.f_globals.get("__name__", "").startswith("prism."):
        frame = frame.f_back
    return frame is not None
