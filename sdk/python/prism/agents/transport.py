"""Keep-alive connections to the agent's Unix socket.

The host always answers with a Content-Length. That needs too little of HTTP to justify
`http.client`, which is slow to import and has no async form.
"""

from __future__ import annotations

import os
import socket

from .._dual import BLOCKING

_IDLE_MAX = 64
_READ_BYTES = 1 << 16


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

    async def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        """Return the response's status and body. An `OSError` means that a resend may succeed."""
        head = f"POST {path} HTTP/1.1\r\nHost: prism\r\nContent-Length: {len(body)}\r\n\r\n"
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
            response = await _exchange(connection, head.encode() + body)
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


async def _exchange(connection: socket.socket, request: bytes) -> tuple[int, bytes]:
    loop = None
    if BLOCKING.get():
        connection.sendall(request)
    else:
        import asyncio

        loop = asyncio.get_running_loop()
        await loop.sock_sendall(connection, request)
    data, start, end = bytearray(), 0, 0
    while not start or len(data) < end:
        chunk = await loop.sock_recv(connection, _READ_BYTES) if loop else connection.recv(_READ_BYTES)
        if not chunk:
            raise ConnectionResetError("the connection was closed")
        data += chunk
        if not start and (blank := data.find(b"\r\n\r\n")) >= 0:
            start = blank + 4
            length = data[:start].lower().partition(b"\r\ncontent-length:")[2]
            end = start + int(length.partition(b"\r\n")[0])
    return int(data[9:12]), bytes(data[start:])
