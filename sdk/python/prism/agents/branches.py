"""Tracks which task or thread started which, to tell calls in sequence from calls that race."""

from __future__ import annotations

import itertools
import sys
import threading
from collections.abc import Callable
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary, ref

# An endless chain of tasks that start each other must not keep all its links in memory.
_DEPTH_MAX = 1000
_ticks = itertools.count(1)
_tasks: WeakKeyDictionary[Any, Branch] = WeakKeyDictionary()
_local = threading.local()


class Branch:
    """A thread, a task, or a function that a thread pool runs. `started` is 0 if it is not known."""

    def __init__(self, parent: Branch | None, started: int = 0) -> None:
        self._parent = parent if parent and parent._depth < _DEPTH_MAX else None
        self._depth: int = self._parent._depth + 1 if self._parent else 0
        self.started = started

    def is_done(self) -> bool:
        """Return whether the branch can make no further call."""
        return False

    def lineage(self) -> list[Branch]:
        """Return the branch and those that led to it, the oldest last."""
        line = [self]
        while parent := line[-1]._parent:
            line.append(parent)
        return line


class _TaskBranch(Branch):
    def __init__(self, task: Any, parent: Branch, started: int = 0) -> None:
        super().__init__(parent, started)
        self._task = ref(task)

    def is_done(self) -> bool:
        return (task := self._task()) is None or bool(task.done())


class PoolBranch(Branch):
    """A function that the program has submitted to a thread pool."""

    def __init__(self, *, has_scope: bool, is_in_root: bool) -> None:
        super().__init__(current_branch(), next(_ticks))
        # Whether the function gets the scope that submitted it, and whether that scope is the root.
        self.has_scope, self.is_in_root = has_scope, is_in_root
        self.finished = 0
        # Set by `ThreadOrder`: called before and after the function's future gets its result.
        self.before_result: Callable[[PoolBranch], None] | None = None
        self.after_result: Callable[[PoolBranch], None] | None = None

    def is_done(self) -> bool:
        return bool(self.finished)

    def run(self, function: Callable[[], Any]) -> Any:
        """Call the function on the pool's thread."""
        _local.work = self
        try:
            return function()
        finally:
            _local.work = None
            if self.before_result:
                self.before_result(self)
            self.finished = next(_ticks)


class Position(NamedTuple):
    """The branch that made a call, and when."""

    branch: Branch
    tick: int

    def precedes(self, later: Branch, *, is_recorded: bool) -> bool:
        """Return whether a call of `later` follows this one by the program's structure.

        The two branches part somewhere. The later side must have started after this call, and this side
        must have ended. The end may wait for unrecorded work, so a recorded call does not need it again.
        """
        own, other = self.branch.lineage(), later.lineage()
        if own[-1] is not other[-1]:
            return False
        while own and other and own[-1] is other[-1]:
            del own[-1], other[-1]
        if other and other[-1].started < self.tick:
            return False
        return is_recorded or all(branch.is_done() for branch in own)


def position() -> Position:
    """Return the position of a call that the calling code makes now."""
    return Position(current_branch(), next(_ticks))


def note_task(task: Any) -> None:
    """Note that the calling code has created a task."""
    _tasks.setdefault(task, _TaskBranch(task, current_branch(), next(_ticks)))


def running_loop() -> Any:
    """Return the calling thread's event loop, without importing asyncio."""
    asyncio = sys.modules.get("asyncio")
    # Another thread may still be importing asyncio.
    return asyncio and hasattr(asyncio, "current_task") and asyncio._get_running_loop()


def pool_branch() -> PoolBranch | None:
    """Return the submitted function that the calling thread runs."""
    return getattr(_local, "work", None)


def current_branch() -> Branch:
    """Return the branch of the calling code."""
    task = running_loop() and sys.modules["asyncio"].current_task()
    if task and (known := _tasks.get(task)):
        return known
    thread: Branch | None = pool_branch() or getattr(_local, "thread", None)
    if not thread:
        thread = _local.thread = Branch(None)
    return _tasks.setdefault(task, _TaskBranch(task, thread)) if task else thread
