"""Runs Python functions as tasks of a job."""

from __future__ import annotations

import functools
import importlib
import sys
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent import futures
from pathlib import Path
from typing import Any, TypeVar

from .._dual import block, in_thread
from ..errors import UsageError
from . import local_modules, runner
from .batch import Batch, RemoteTraceback as RemoteTraceback
from .batch_queue import BatchQueue
from .client import Client
from .environment import Environment, installed_paths
from .jobs import Job
from .uploads import Content, Files, collect, upload_tree

T = TypeVar("T")

_MOUNT = "/opt/prism-call"
_TASKS_MAX = 100_000


class Executor(futures.Executor):
    """A `ProcessPoolExecutor` on the cluster. Other keyword arguments are fields of the job spec.

    Every task is a new process, so `mp_context` and `max_tasks_per_child` have no effect.
    """

    def __init__(
        self,
        max_workers: int | None = None,
        mp_context: object = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        *,
        max_tasks_per_child: int | None = None,
        files: Files = (),
        python: str | None = None,
        show_output: bool = True,
        client: Client | None = None,
        **spec: Any,
    ) -> None:
        if max_workers is not None and max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        self._initializer = initializer and functools.partial(initializer, *initargs)
        self._client = client or Client()
        uses_host = spec.get("image") in (None, "host") and "PATH" not in (spec.get("env") or {})
        uploads = python is None and uses_host and spec.get("isolation") != "none" and sys.platform == "linux"
        self._environment = Environment(self._client) if uploads else None
        self._python = sys.executable if uploads else python or "python3"
        self._show_output = show_output
        self._spec = {"concurrency": max_workers, "files": collect(files), **spec}
        self._queue = BatchQueue(max_workers)
        self._closed = False

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> futures.Future[T]:
        """Run one call as a job. The future can be cancelled until the call runs."""
        _, (future,) = self._start(functools.partial(fn, *args, **kwargs), [[()]], single=True)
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
        batch, tasks = await in_thread(lambda: self._start(fn, chunks))
        try:
            return await in_thread(lambda: list(_results(batch, tasks, None)))
        except BaseException:
            await in_thread(batch.stop)
            raise

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Refuse new calls. `cancel_futures` cancels the calls that have not started."""
        self._closed = True
        for batch in self._queue.batches() if cancel_futures else ():
            batch.cancel_unstarted()
        if wait:
            self._queue.join()

    def terminate_workers(self) -> None:
        """Refuse new calls, cancel those that have not started, and stop those that are running."""
        self._closed = True
        self._queue.stop()

    def __exit__(self, kind: object, *error: object) -> None:
        if kind is KeyboardInterrupt:
            self.terminate_workers()
        self.shutdown()

    def _start(
        self, function: object, chunks: list[list[Any]], single: bool = False
    ) -> tuple[Batch, deque[futures.Future[Any]]]:
        if self._closed:
            raise RuntimeError("cannot schedule new futures after shutdown")
        imports: set[str] = set()
        dumps = local_modules.recording_dumps(imports)
        records: list[bytes] = []
        unpicklable: list[futures.Future[Any]] = []
        try:
            # Functions share their globals only within one pickle.
            program = dumps((self._initializer, function))
            for chunk in chunks:
                records.append(dumps(chunk))
        except Exception as error:
            unpicklable.append(futures.Future())
            unpicklable[0].set_exception(error)
        count = len(records)
        batch = Batch(self._client, count, single=single and count > 0, show_output=self._show_output)
        tasks = deque([*batch.futures.values(), *unpicklable])
        if records:
            files: dict[str, Content] = {"function": program, "chunks": runner.pack(records)}
            self._queue.add(batch, lambda: self._submit_job(files, count, imports))
        return batch, tasks

    def _submit_job(self, files: dict[str, Content], count: int, imports: set[str]) -> Job:
        # Both sides need the same cloudpickle, and the image may have none.
        tools = collect([Path(importlib.import_module("cloudpickle").__path__[0]), Path(runner.__file__)])
        command = [self._python, f"{_MOUNT}/runner.py", runner.python_version()]
        trees = [{"sha256": block(upload_tree(self._client, files | tools)), "at": _MOUNT}]
        if modules := local_modules.find(imports):
            trees.append({"sha256": block(upload_tree(self._client, modules)), "at": runner.MODULES_MOUNT})
        if self._environment:
            trees += self._environment.trees()
            command += installed_paths()
        return Job.submit(
            command, client=self._client, array=count, outputs=[runner.RESULT_FILE], trees=trees, **self._spec
        )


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


def _results(batch: Batch, tasks: deque[futures.Future[Any]], deadline: float | None) -> Iterator[Any]:
    try:
        while tasks:
            values, error = tasks[0].result(None if deadline is None else deadline - time.monotonic())
            tasks.popleft()
            yield from values
            if error is not None:
                raise error
    finally:
        if not all(task.done() for task in tasks):
            batch.stop()
