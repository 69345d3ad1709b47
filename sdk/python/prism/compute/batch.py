"""Follows the job of one `map` or `submit`, and resolves a future for each task."""

from __future__ import annotations

import itertools
import pickle
import socket
import threading
from collections.abc import Callable
from concurrent.futures import Future
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from http.client import HTTPResponse
from queue import SimpleQueue
from typing import Any

from .._dual import block
from ..errors import ApiError, WorkFailed
from . import runner
from .client import Client, from_view, json_lines
from .jobs import Job, Task
from .output import AttemptOutput

_DOWNLOADS_MAX = 8
_RANGES_PER_REQUEST = 200
_STATES = "RUNNING,COMPLETED,FAILED,CANCELLED"


class RemoteTraceback(Exception):
    """The cause of an exception from a task, with the task's traceback as its message."""


class TaskCrashed(WorkFailed, BrokenProcessPool):
    """A task ended without a result. Unlike a process pool, the executor remains usable."""


class Batch:
    """The tasks of one job. A future's result is `(values, exception)`, or the call's own if `single`."""

    def __init__(self, client: Client, count: int, *, single: bool, show_output: bool) -> None:
        self.count = count
        self.futures: dict[int, Future[Any]] = {index: Future() for index in range(count)}
        self._client, self._single, self._show_output = client, single, show_output
        self._lock = threading.Lock()
        self._unstarted = set(self.futures)
        self._job: Job | None = None
        self._stopped = False
        self._outputs: dict[int, dict[int, AttemptOutput]] = {}
        if single:
            self.futures[0].add_done_callback(lambda future: self.stop() if future.cancelled() else None)

    def start(self, submit: Callable[[], Job]) -> None:
        """Submit the job, unless its calls were cancelled."""
        if not self._stopped:
            self._job = submit()
            if self._stopped:
                self._cancel(None)

    def stop(self) -> None:
        """Cancel the calls that have not started, and stop the others."""
        self._stopped = True
        # Futures come first, or `follow` could report their cancelled tasks as crashes.
        self._cancel_futures()
        self._cancel(None)

    def cancel_unstarted(self) -> None:
        """Cancel the calls that have not started."""
        if not self._job:
            return self.stop()
        groups = itertools.groupby(enumerate(self._cancel_futures()), lambda pair: pair[1] - pair[0])
        ranges = [f"{run[0][1]}-{run[-1][1]}" for run in (list(group) for _, group in groups)]
        for start in range(0, len(ranges), _RANGES_PER_REQUEST):
            self._cancel(",".join(ranges[start : start + _RANGES_PER_REQUEST]))

    def fail(self, error: BaseException) -> None:
        """Fail the unresolved futures."""
        for index in list(self.futures):
            self._mark_started(index)
            if not (future := self.futures.pop(index)).done():
                future.set_exception(error)

    def abandon(self, error: BaseException) -> None:
        """Fail the unresolved futures and cancel the job, whose results nobody will read."""
        self.fail(error)
        with suppress(Exception):  # The server may be unreachable, which the futures already report.
            self._cancel(None)

    def follow(self, on_task_end: Callable[[], None]) -> None:
        """Return when the job has finished and every future is resolved."""
        if not (job := self._job):
            return
        finished: SimpleQueue[Task | None] = SimpleQueue()
        unreported = set(range(self.count))

        def read(response: HTTPResponse) -> bool:
            # A filtered stream has no keepalives, so silence must not count as a failed request.
            with suppress(socket.timeout):
                for view in json_lines(response):
                    if view["index"] in unreported:
                        self._observe(job, view)
                        if view["status"] != "RUNNING":
                            unreported.remove(view["index"])
                            finished.put(from_view(Task, view))
                            on_task_end()
                return True
            return False

        def download() -> None:
            while task := finished.get():
                self._resolve(job, task)

        threads = [
            threading.Thread(target=download, daemon=True) for _ in range(min(self.count, _DOWNLOADS_MAX))
        ]
        for thread in threads:
            thread.start()
        try:
            while unreported:
                query = {"follow": True, "state": _STATES, "from": min(unreported)}
                if block(self._client.stream("GET", f"jobs/{job.id}/results", None, read, **query)):
                    break
        finally:
            for _ in threads:
                finished.put(None)
            for thread in threads:
                thread.join()
        self.fail(TaskCrashed("no_result", f"job {job.id} finished without this task's result"))

    def _observe(self, job: Job, view: dict[str, Any]) -> None:
        index, attempt = view["index"], view["attempt"]
        self._mark_started(index)
        if self._show_output and attempt and view["status"] != "CANCELLED":
            attempts = self._outputs.setdefault(index, {})
            output = attempts.setdefault(attempt, AttemptOutput(self._client, job.id, index, attempt))
            if view["status"] == "RUNNING":
                output.follow()

    def _resolve(self, job: Job, task: Task) -> None:
        if (future := self.futures.pop(task.index)).cancelled():
            return
        values, error = [], None
        try:
            for output in self._outputs.pop(task.index, {}).values():
                output.finish()
            pickled, error, trace = pickle.loads(_read_result(job, task))
            if error is not None:
                error.__cause__ = RemoteTraceback(f"in task {task.index} of job {job.id}\n{trace}")
            for value in pickled:
                values.append(pickle.loads(value))
        except BaseException as failure:
            error = failure
        if not self._single:
            future.set_result((values, error))
        elif error is None:
            future.set_result(values[0])
        else:
            future.set_exception(error)

    def _mark_started(self, index: int) -> None:
        """Also wakes `wait` and `as_completed` for a cancelled future. A future allows this only once."""
        with self._lock:
            if index in self._unstarted:
                self._unstarted.remove(index)
                self.futures[index].set_running_or_notify_cancel()

    def _cancel_futures(self) -> list[int]:
        cancelled = [index for index, future in self.futures.copy().items() if future.cancel()]
        for index in cancelled:
            self._mark_started(index)
        return cancelled

    def _cancel(self, indexes: str | None) -> None:
        if self._job:
            with suppress(ApiError):  # The job may have finished.
                block(self._client.call("POST", f"jobs/{self._job.id}/cancel", indexes=indexes))


def _read_result(job: Job, task: Task) -> bytes:
    if task.status != "COMPLETED":
        raise TaskCrashed(*task.failure().args)
    try:
        return job.read(runner.RESULT_FILE, task.index)
    except ApiError as error:
        if error.status == 404:
            raise TaskCrashed("no_result", f"task {task.index} exited without a result") from error
        raise
