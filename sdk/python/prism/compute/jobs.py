"""Submits jobs and sweeps, and reads their results."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Literal
from urllib.parse import quote

from .._dual import Method, Operation
from ..errors import WorkFailed
from .client import Client, from_view
from .uploads import Files, collect, upload_tree


@dataclass(frozen=True)
class Task:
    """A task of a job. `result` is the last JSON line that it printed."""

    index: int
    status: str
    result: Any
    point: dict[str, Any] | None
    node: str | None
    exit_code: int | None
    reason: str | None
    message: str | None

    def failure(self) -> WorkFailed:
        """Return the exception for a task that did not complete."""
        status = self.status.lower()
        return WorkFailed(self.reason or status, f"task {self.index}: {self.message or status}")


@dataclass(frozen=True)
class Beam:
    """One trial of a sweep."""

    index: int
    point: dict[str, Any]
    result: Any


async def _submit(client: Client, route: str, files: Files, spec: dict[str, Any]) -> str:
    body = {field: value for field, value in spec.items() if value is not None}
    if found := collect(files):
        body["trees"] = [{"sha256": await upload_tree(client, found)}, *body.get("trees", ())]
    return str((await client.call("POST", route, body, fit=True))["id"])


async def _submit_job(
    command: str | Sequence[str] | None = None,
    *,
    name: str = "python",
    files: Files = (),
    client: Client | None = None,
    **spec: Any,
) -> Job:
    """Submit a job. Other keyword arguments are fields of the job spec; `map` may be a list."""
    client = client or Client()
    if isinstance(spec.get("map"), (list, tuple, range)):
        spec["map"] = {"lines": [str(item) for item in spec["map"]]}
    return Job(await _submit(client, "jobs", files, {"job": name, "command": command, **spec}), client)


async def _submit_sweep(
    command: str | Sequence[str] | None = None,
    *,
    name: str = "python",
    files: Files = (),
    client: Client | None = None,
    **spec: Any,
) -> Sweep:
    """Submit a sweep. Other keyword arguments are fields of the sweep spec."""
    client = client or Client()
    return Sweep(await _submit(client, "sweeps", files, {"sweep": name, "command": command, **spec}), client)


class _Submission:
    def __init__(self, id: str, client: Client | None = None) -> None:
        self.id = id
        self._client = client or Client()
        self._route = f"jobs/{quote(id, safe='')}"

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id!r})"

    @Method
    async def status(self) -> str:
        """Return the current state, such as `RUNNING`."""
        return str((await self._client.call("GET", self._route))["status"])

    @Method
    async def wait(self, timeout: float | None = None) -> str:
        """Wait for the final state and return it. After a `TimeoutError` the work continues."""
        view = await self._client.wait(
            self._route, lambda v: v["status"] not in ("QUEUED", "RUNNING"), timeout
        )
        return str(view["status"])

    @Method
    async def tasks(self) -> list[Task]:
        """Return the tasks in index order, without waiting."""
        views = await self._client.call("GET", f"{self._route}/results", format="json")
        return [from_view(Task, view) for view in views]

    @Method
    async def logs(self, task: int = 0, stream: Literal["stdout", "stderr"] = "stdout") -> str:
        """Return a task's stored output."""
        data = await self._client.download(f"{self._route}/logs", task=task, stream=stream)
        return data.decode(errors="replace")

    @Method
    async def read(self, path: str, task: int = 0) -> bytes:
        """Return one of a task's `outputs`."""
        return await self._client.download(f"{self._route}/file", task=task, path=path)

    @Method
    async def cancel(self) -> None:
        """Cancel the unfinished tasks."""
        await self._client.call("POST", f"{self._route}/cancel")

    @Method
    async def delete(self) -> None:
        """Delete finished work with its results, logs and outputs."""
        await self._client.call("DELETE", self._route)


class Job(_Submission):
    """A job. `Job.submit(...)` starts one, and `Job(ID)` refers to an existing one."""

    submit = Operation(_submit_job)

    @Method
    async def results(self, timeout: float | None = None) -> list[Any]:
        """Wait and return every task's result. Raises `WorkFailed` unless all tasks completed."""
        await self.wait.aio(timeout)
        tasks = await self.tasks.aio()
        if unsuccessful := [task for task in tasks if task.status != "COMPLETED"]:
            raise min(unsuccessful, key=lambda task: task.status != "FAILED").failure()
        return [task.result for task in tasks]


class Sweep(_Submission):
    """A sweep. `Sweep.submit(...)` starts one, and `Sweep(ID)` refers to an existing one."""

    submit = Operation(_submit_sweep)

    @Method
    async def best(self, timeout: float | None = None) -> Beam:
        """Wait and return the best beam. Raises `WorkFailed` if there is none."""
        await self.wait.aio(timeout)
        view = await self._client.call("GET", f"sweeps/{quote(self.id, safe='')}", summary=True)
        if not view.get("best"):
            message = view.get("message") or "no beam was ranked; set `objective`"
            raise WorkFailed(view.get("reason") or "no_result", message)
        return from_view(Beam, view["best"])
