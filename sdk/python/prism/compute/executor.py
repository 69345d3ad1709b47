"""Runs Python functions as tasks of a job."""

from __future__ import annotations

import functools
import importlib
import pickle
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent import futures
from contextlib import suppress
from http.client import HTTPResponse
from pathlib import Path
from typing import Any, TypeVar

from .._dual import block, in_thread
from ..errors import ApiError, UsageError, WorkFailed
from . import runner
from .client import Client, from_view, json_lines
from .jobs import Job, Task
from .uploads import Files, collect, upload_tree

T = TypeVar("T")

_MOUNT = "/opt/prism-call"
_TASKS_MAX = 100_000


class RemoteTraceback(Exception):
    """The cause of an exception from a task, with the task's traceback as its message."""


class Executor(futures.Executor):
    """A `concurrent.futures.Executor` on the cluster. Other keyword arguments are fields of the job spec."""

    def __init__(
        self,
        max_workers: int | None = None,
        *,
        files: Files = (),
        python: str = "python3",
        client: Client | None = None,
        **spec: Any,
    ) -> None:
        self._client = client or Client()
        self._python = python
        self._spec = {"concurrency": max_workers, "files": collect(files), **spec}
        self._active: dict[Job, threading.Thread] = {}
        self._closed = False

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> futures.Future[T]:
        """Run one call as a job. Cancelling the future cancels the job."""
        future: futures.Future[T] = futures.Future()
        job, (task,) = self._start(functools.partial(fn, **kwargs), [[args]])

        def finish(_: object) -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(next(_values(job, task.result())))
                except BaseException as error:
                    future.set_exception(error)

        future.add_done_callback(lambda _: _cancel(job) if future.cancelled() else None)
        task.add_done_callback(finish)
        return future

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
    ) -> Iterator[T]:
        """Submit one job with `chunksize` calls per task, and yield the results in order."""
        deadline = None if timeout is None else time.monotonic() + timeout
        chunks = _chunks(iterables, chunksize)
        return _results(*self._start(fn, chunks), deadline) if chunks else iter(())

    async def amap(self, fn: Callable[..., T], *iterables: Iterable[Any], chunksize: int = 1) -> list[T]:
        """Like `list(map(...))`, without blocking the event loop. Cancelling it cancels the job."""
        if not (chunks := _chunks(iterables, chunksize)):
            return []
        job, tasks = await in_thread(lambda: self._start(fn, chunks))
        try:
            return await in_thread(lambda: list(_results(job, tasks, None)))
        except BaseException:
            await in_thread(lambda: _cancel(job))
            raise

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Refuse new calls. `cancel_futures` also stops the calls that are running."""
        self._closed = True
        active = self._active.copy()
        for job in active if cancel_futures else ():
            _cancel(job)
        for follower in active.values() if wait else ():
            follower.join()

    def __exit__(self, kind: object, *error: object) -> None:
        self.shutdown(cancel_futures=kind is not None)

    def _start(self, function: object, chunks: list[list[Any]]) -> tuple[Job, list[futures.Future[Task]]]:
        if self._closed:
            raise RuntimeError("the executor has been shut down")
        cloudpickle = importlib.import_module("cloudpickle")
        # Both sides need the same cloudpickle, and the image may have none.
        files = collect([Path(cloudpickle.__path__[0]), Path(runner.__file__)])
        files["function"] = cloudpickle.dumps(function)
        files.update({f"chunks/{index}": cloudpickle.dumps(chunk) for index, chunk in enumerate(chunks)})
        job = Job.submit(
            [self._python, f"{_MOUNT}/runner.py", runner.python_version()],
            client=self._client,
            array=len(chunks),
            outputs=[runner.RESULT_FILE],
            trees=[{"sha256": block(upload_tree(self._client, files)), "at": _MOUNT}],
            **self._spec,
        )
        tasks: list[futures.Future[Task]] = [futures.Future() for _ in chunks]
        follower = self._active[job] = threading.Thread(target=self._follow, args=(job, tasks), daemon=True)
        follower.start()
        return job, tasks

    def _follow(self, job: Job, tasks: list[futures.Future[Task]]) -> None:
        def read(response: HTTPResponse) -> None:
            for view in json_lines(response):
                if not tasks[view["index"]].done():
                    tasks[view["index"]].set_result(from_view(Task, view))

        failure: Exception = WorkFailed("no_result", f"job {job.id} finished without this task's result")
        try:
            block(self._client.stream("GET", f"jobs/{job.id}/results", None, read, follow=True))
        except Exception as error:
            failure = error
        for task in tasks:
            if not task.done():
                task.set_exception(failure)
        del self._active[job]


def _chunks(iterables: Iterable[Iterable[Any]], size: int) -> list[list[Any]]:
    if size < 1:
        raise ValueError("chunksize must be at least 1")
    chunks: list[list[Any]] = []
    for index, arguments in enumerate(zip(*iterables)):
        if index == _TASKS_MAX * size:
            raise UsageError(f"a map can have {_TASKS_MAX:,} tasks; raise chunksize")
        if index % size == 0:
            chunks.append([])
        chunks[-1].append(arguments)
    return chunks


def _results(
    job: Job, tasks: list[futures.Future[Task]], deadline: float | None
) -> Generator[Any, None, None]:
    try:
        for task in tasks:
            yield from _values(job, task.result(None if deadline is None else deadline - time.monotonic()))
    finally:
        if not all(task.done() for task in tasks):
            _cancel(job)


def _values(job: Job, task: Task) -> Iterator[Any]:
    if task.status != "COMPLETED":
        raise task.failure()
    values, error, trace = pickle.loads(job.read(runner.RESULT_FILE, task.index))
    for value in values:
        yield pickle.loads(value)
    if error is not None:
        raise error from RemoteTraceback(f"in task {task.index} of job {job.id}\n{trace}")


def _cancel(job: Job) -> None:
    with suppress(ApiError):  # The job may have finished.
        job.cancel()
