"""Starts an executor's jobs in order, as `max_workers` allows."""

from __future__ import annotations

import os
import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable

from .batch import Batch
from .jobs import Job

_DEFAULT_JOBS_MAX = 256  # Each active job needs a connection and threads.
_QUEUES: weakref.WeakSet[BatchQueue] = weakref.WeakSet()


class BatchQueue:
    """Holds a job back while the started ones have `max_workers` unfinished tasks."""

    def __init__(self, max_workers: int | None) -> None:
        self._max_workers = max_workers
        self._changed = threading.Condition()
        self._waiting: deque[tuple[Batch, Callable[[], Job]]] = deque()
        self._unfinished: dict[Batch, int] = {}
        _QUEUES.add(self)

    def add(self, batch: Batch, submit: Callable[[], Job]) -> None:
        """Start or queue a job. If the server refuses a queued job, its futures get the error."""
        with self._changed:
            if self._waiting or not self._has_capacity():
                self._waiting.append((batch, submit))
                return
            self._unfinished[batch] = batch.count
        try:
            batch.start(submit)
        except BaseException:
            self._remove(batch)
            raise
        threading.Thread(target=self._run, args=(batch, None), daemon=True).start()

    def batches(self) -> list[Batch]:
        """Return the waiting jobs first, so that cancelling in this order starts none."""
        with self._changed:
            return [*(batch for batch, _ in self._waiting), *self._unfinished]

    def stop(self) -> None:
        """Cancel every job."""
        for batch in self.batches():
            batch.stop()

    def join(self) -> None:
        """Wait for every job. Ctrl-C cancels them, as it would reach a local pool's processes."""
        try:
            with self._changed:
                self._changed.wait_for(lambda: not self._unfinished)
        except KeyboardInterrupt:
            self.stop()
            raise

    def _has_capacity(self) -> bool:
        if self._max_workers is None:
            return len(self._unfinished) < _DEFAULT_JOBS_MAX
        return sum(self._unfinished.values()) < self._max_workers

    def _run(self, batch: Batch, submit: Callable[[], Job] | None) -> None:
        def on_task_end() -> None:
            with self._changed:
                self._unfinished[batch] -= 1
                self._advance()

        try:
            if submit:
                batch.start(submit)
            batch.follow(on_task_end)
        except Exception as error:
            batch.abandon(error)
        finally:
            self._remove(batch)

    def _remove(self, batch: Batch) -> None:
        with self._changed:
            del self._unfinished[batch]
            self._advance()
            self._changed.notify_all()

    def _advance(self) -> None:
        while self._waiting and self._has_capacity():
            batch, submit = self._waiting.popleft()
            self._unfinished[batch] = batch.count
            threading.Thread(target=self._run, args=(batch, submit), daemon=True).start()


def _finish_at_exit() -> None:
    for queue in list(_QUEUES):
        if isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
            queue.stop()
        queue.join()


# The standard executors use this hook too: `atexit` runs when threads can no longer start.
threading._register_atexit(_finish_at_exit)  # type: ignore[attr-defined]
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_QUEUES.clear)
