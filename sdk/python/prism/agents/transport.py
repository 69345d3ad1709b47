"""Keep-alive connections to the agent's Unix socket.

The host always answers with a Content-Length. That needs too little of HTTP to justify
`http.client`, which is slow to import and has no async form.
"""

from __future__ import annotations

import os
import select
import socket
from typing import TYPE_CHECKING

from .._dual import BLOCKING, block

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

_IDLE_MAX = 64
_READ_BYTES = 1 << 16
_CLOSED = "the connection was closed"


class SocketTransport:
    """A connection pool that threads and event loops can share."""

    def __init__(self, address: str) -> None:
        self.address = address
        self._idle: list[socket.socket] = []
        os.register_at_fork(after_in_child=self.close)

    def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            self._idle.pop().close()

    async def post(self, path: str, body: bytes) -> tuple[int, bytes | bytearray]:
        """Return the response's status and body. An `OSError` means that a resend may succeed."""
        try:
            connection, connected = self._idle.pop(), True
        except IndexError:
            connection, connected = socket.socket(socket.AF_UNIX), False
        try:
            timeout = None if BLOCKING.get() else 0
            if connection.gettimeout() != timeout:
                connection.settimeout(timeout)
            if not connected:
                connection.connect(self.address)
            response = await _exchange(connection, _request(path, body))
        except BaseException as error:
            connection.close()
            if connected and isinstance(error, OSError):
                # After a daemon restart, all idle connections are stale. None deserves a backoff.
                return await self.post(path, body)
            raise
        if len(self._idle) < _IDLE_MAX:
            self._idle.append(connection)
        else:
            connection.close()
        return response

    def post_blocking(self, path: str, body: bytes) -> tuple[int, bytes | bytearray]:
        """Like `post`, with less work for a response that one read returns."""
        try:
            connection = self._idle.pop()
        except IndexError:
            return block(self.post(path, body))
        try:
            if connection.gettimeout() is not None:
                connection.settimeout(None)
            _send_and_wait(connection, _request(path, body))
            data = connection.recv(_READ_BYTES)
            head, _, content = data.partition(b"\r\n\r\n")
            is_whole = content and head.endswith(b"\r\ncontent-length: %d" % len(content))
            response = (int(head[9:12]), content) if is_whole else block(_receive(connection, None, data))
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        return response


def _request(path: str, body: bytes) -> bytes:
    return f"POST {path} HTTP/1.1\r\nHost: prism\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


def _send_and_wait(connection: socket.socket, request: bytes) -> None:
    connection.sendall(request)
    # Linux wakes a thread in `recv` also when the peer reads the request, which doubles the context switches.
    if hasattr(select, "poll"):  # Eventlet removes it.
        poller = select.poll()
        poller.register(connection, select.POLLIN)
        poller.poll()


async def _exchange(connection: socket.socket, request: bytes) -> tuple[int, bytes | bytearray]:
    loop = None
    if BLOCKING.get():
        _send_and_wait(connection, request)
    else:
        import asyncio

        loop = asyncio.get_running_loop()
        await loop.sock_sendall(connection, request)
    return await _receive(connection, loop, b"")


async def _receive(
    connection: socket.socket, loop: AbstractEventLoop | None, data: bytes
) -> tuple[int, bytes | bytearray]:
    """Read the rest of a response that starts with `data`."""
    while (blank := data.find(b"\r\n\r\n")) < 0:
        chunk = await loop.sock_recv(connection, _READ_BYTES) if loop else connection.recv(_READ_BYTES)
        if not chunk:
            raise ConnectionResetError(_CLOSED)
        data += chunk
    length = int(data[: blank + 2].lower().partition(b"\r\ncontent-length:")[2].partition(b"\r\n")[0])
    if (count := len(data) - blank - 4) >= length:
        return int(data[9:12]), data[blank + 4 :]
    # Each copy of an actor's large state would add page faults to its wake.
    body = bytearray(length)
    body[:count] = data[blank + 4 :]
    while count < length:
        rest = memoryview(body)[count:]
        if not (read := await loop.sock_recv_into(connection, rest) if loop else connection.recv_into(rest)):
            raise ConnectionResetError(_CLOSED)
        count += read
    return int(data[9:12]), body
