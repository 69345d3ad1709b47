"""Copies the output of a job's tasks to this process's standard output and error."""

from __future__ import annotations

import codecs
import sys
import threading
from contextlib import suppress
from http.client import HTTPException, HTTPResponse

from .._dual import block, pause
from ..errors import ApiError
from .client import BODY_MAX, Client

_STREAMS = ("stdout", "stderr")
_CONNECTIONS = threading.Semaphore(32 * len(_STREAMS))
_WRITING = threading.Lock()


def _write(stream: str, text: str) -> None:
    # A closed stream must not fail the call.
    with _WRITING, suppress(OSError, ValueError):
        if text and (file := getattr(sys, stream)):
            file.write(text)
            file.flush()


class _Log:
    """One stream of one attempt. It is written in whole lines, so that tasks do not mix within a line."""

    def __init__(self, client: Client, job: str, task: int, attempt: int, stream: str) -> None:
        self._client, self._route, self._stream = client, f"jobs/{job}/logs", stream
        self._query = {"task": task, "attempt": attempt, "stream": stream}
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._offset, self._line = 0, ""
        self._follower: threading.Thread | None = None

    def follow(self) -> None:
        def run() -> None:
            try:
                with suppress(ApiError):  # `finish` tries again.
                    block(self._copy(follow=True))
            finally:
                _CONNECTIONS.release()

        if not self._follower and _CONNECTIONS.acquire(blocking=False):
            self._follower = threading.Thread(target=run, daemon=True)
            self._follower.start()

    def finish(self) -> None:
        if self._follower:
            self._follower.join()
        try:
            block(self._copy(follow=False))
        except ApiError as error:
            _write("stderr", f"prism: cannot read {self._stream} of task {self._query['task']}: {error}\n")
        _write(self._stream, self._line + self._decoder.decode(b"", True))

    async def _copy(self, follow: bool) -> None:
        query = {**self._query, "follow": follow}
        while not await self._client.stream(
            "GET", self._route, None, self._read, offset=self._offset, **query
        ):
            await pause(0.5)

    def _read(self, response: HTTPResponse) -> bool:
        """Return whether the log is complete. The client's own retry would repeat the old offset."""
        self._offset = int(response.getheader("X-Offset") or self._offset)
        try:
            while data := response.read1(BODY_MAX):
                self._offset += len(data)
                text = self._line + self._decoder.decode(data)
                end = len(text) if len(text) > BODY_MAX else max(text.rfind("\n"), text.rfind("\r")) + 1
                _write(self._stream, text[:end])
                self._line = text[end:]
        except (OSError, HTTPException):
            return False
        return True


class AttemptOutput:
    """The output of one attempt of a task."""

    def __init__(self, client: Client, job: str, task: int, attempt: int) -> None:
        self._logs = [_Log(client, job, task, attempt, stream) for stream in _STREAMS]

    def follow(self) -> None:
        """Copy output as it appears, unless too many tasks are followed already."""
        for log in self._logs:
            log.follow()

    def finish(self) -> None:
        """Copy the remaining output of the finished attempt."""
        for log in self._logs:
            log.finish()
