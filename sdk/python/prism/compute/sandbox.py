"""Creates sandboxes, runs commands in them and copies files."""

from __future__ import annotations

import io
import posixpath
import secrets
import tarfile
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from .._dual import Method, Operation
from ..errors import ApiError, WorkFailed
from .client import BODY_MAX, Client, from_view
from .process import CompletedProcess, OutputReader, Process, checked

_FILE_BODY_MAX = 16 << 20


@dataclass(frozen=True)
class FileInfo:
    """A directory entry. `kind` is `file`, `dir`, `symlink` or `other`."""

    name: str
    kind: str
    size: int
    mode: int


async def _create(*, client: Client | None = None, start_timeout: float | None = 300, **spec: Any) -> Sandbox:
    """Create a sandbox and wait until it runs. Other keyword arguments are fields of the sandbox spec."""
    client = client or Client()
    return (await _started(client, [await client.call("POST", "sandboxes", spec, fit=True)], start_timeout))[
        0
    ]


async def _started(client: Client, views: list[Any], timeout: float | None) -> list[Sandbox]:
    """Wait for new sandboxes. If one fails, the caller gets no handle, so delete them all."""
    sandboxes = [Sandbox(view["id"], client) for view in views]
    try:
        for view in views:
            if view["status"] != "RUNNING":
                route = f"sandboxes/{view['id']}"
                view = await client.wait(route, lambda v: v["status"] not in ("PENDING", "STARTING"), timeout)
            if view["status"] != "RUNNING":
                raise WorkFailed(
                    view.get("reason") or "stopped", view.get("message") or "the sandbox stopped"
                )
    except BaseException:
        for sandbox in sandboxes:
            with suppress(ApiError):
                await sandbox.delete.aio()
        raise
    return sandboxes


def _exec_body(command: str | Sequence[str], **options: Any) -> dict[str, Any]:
    argv = ["sh", "-c", command] if isinstance(command, str) else list(command)
    return {"id": secrets.token_hex(12), "argv": argv, **{k: v for k, v in options.items() if v is not None}}


class Sandbox:
    """A sandbox. `Sandbox.create(...)` starts one, and `Sandbox(ID)` refers to an existing one.

    Leaving a `with` or `async with` block deletes it.
    """

    create = Operation(_create)

    def __init__(self, id: str, client: Client | None = None) -> None:
        self.id = id
        self._client = client or Client()
        self._route = f"sandboxes/{quote(id, safe='')}"

    def __repr__(self) -> str:
        return f"Sandbox({self.id!r})"

    def __enter__(self) -> Sandbox:
        return self

    def __exit__(self, *error: object) -> None:
        self.delete()

    async def __aenter__(self) -> Sandbox:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.delete.aio()

    @Method
    async def run(
        self,
        command: str | Sequence[str],
        *,
        input: str | bytes | None = None,
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        user: str | None = None,
        timeout: float | str | None = None,
        check: bool = True,
    ) -> CompletedProcess:
        """Run a shell line or an argument list. With `check`, a failure raises `WorkFailed`."""
        body = _exec_body(
            command, stdin=bool(input), env=dict(env or {}), cwd=cwd, user=user, timeout=timeout
        )
        process = Process(self._client, self._route, body["id"])
        input_errors: list[ApiError] = []

        def feed() -> None:
            try:
                process.write(input or b"", close=True)
            except ApiError as error:
                if error.status not in (400, 409):  # The command closed its input, or exited.
                    input_errors.append(error)
                    with suppress(ApiError):
                        process.kill()

        reader = OutputReader(threading.Thread(target=feed, daemon=True).start if input else None)
        try:
            completed = await self._client.stream("POST", f"{self._route}/exec", body, reader, stream=True)
        except ApiError:
            raise
        except BaseException:
            with suppress(ApiError):
                await process.kill.aio()
            raise
        if input_errors:
            raise input_errors[0]
        return checked(completed, check)

    @Method
    async def start(
        self,
        command: str | Sequence[str],
        *,
        stdin: bool = False,
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        user: str | None = None,
        timeout: float | str | None = None,
    ) -> Process:
        """Start a command in the background."""
        body = _exec_body(command, stdin=stdin, env=dict(env or {}), cwd=cwd, user=user, timeout=timeout)
        await self._client.call("POST", f"{self._route}/exec", body)
        return Process(self._client, self._route, body["id"])

    @Method
    async def read(self, path: str) -> bytes:
        """Return a file's contents."""
        return await self._client.download(f"{self._route}/files", path=path)

    @Method
    async def write(self, path: str, data: str | bytes, *, mode: int = 0o644) -> None:
        """Create or replace a file."""
        data = data.encode() if isinstance(data, str) else bytes(data)
        if len(data) <= _FILE_BODY_MAX:
            await self._client.call("PUT", f"{self._route}/files", data, path=path, mode=f"{mode:o}")
            return
        entry, archive = tarfile.TarInfo(posixpath.basename(path)), io.BytesIO()
        entry.size, entry.mode, entry.mtime = len(data), mode, int(time.time())
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.addfile(entry, io.BytesIO(data))
        await self._unpack((posixpath.dirname(path) or ".") + "/", archive.getbuffer())

    async def _unpack(self, directory: str, archive: memoryview) -> None:
        opened = await self._client.call("POST", f"{self._route}/channels", {"unpack": directory})
        channel = f"{self._route}/channels/{opened['id']}"
        try:
            while archive:
                last = len(archive) <= BODY_MAX
                written = await self._client.call("POST", channel, bytes(archive[:BODY_MAX]), eof=last)
                archive = archive[written["bytes"] :]
            await self._client.download(channel)
        finally:
            await self._client.call("DELETE", channel)

    @Method
    async def listdir(self, path: str = ".") -> list[FileInfo]:
        """List a directory, sorted by name."""
        listing = await self._client.call("GET", f"{self._route}/entries", path=path)
        return [from_view(FileInfo, entry) for entry in listing["entries"]]

    @Method
    async def remove(self, path: str) -> None:
        """Delete a file or a directory tree."""
        await self._client.call("DELETE", f"{self._route}/files", path=path)

    @Method
    async def info(self) -> dict[str, Any]:
        """Return the API's `SandboxView`."""
        return dict(await self._client.call("GET", self._route))

    @Method
    async def set_timeout(self, timeout: float | str) -> None:
        """Reset the lifetime, counted from now."""
        await self._client.call("POST", f"{self._route}/timeout", {"timeout": timeout})

    @Method
    async def pause(self) -> None:
        """Freeze the processes and the lifetime."""
        await self._client.call("POST", f"{self._route}/pause")

    @Method
    async def resume(self) -> None:
        """Continue a paused sandbox."""
        await self._client.call("POST", f"{self._route}/resume")

    @Method
    async def fork(self, count: int = 1, *, start_timeout: float | None = 300) -> list[Sandbox]:
        """Create independent copies."""
        forks = await self._client.call("POST", f"{self._route}/fork", count=count)
        return await _started(self._client, forks["items"], start_timeout)

    @Method
    async def snapshot(self, name: str | None = None) -> str:
        """Save the files, and return an ID for `Sandbox.create(snapshot=ID)`."""
        return str((await self._client.call("POST", f"{self._route}/snapshots", name=name))["id"])

    @Method
    async def delete(self) -> None:
        """Kill the sandbox and delete its files, unless it is already gone."""
        try:
            await self._client.call("DELETE", self._route)
        except ApiError as error:
            if error.status != 404:
                raise
