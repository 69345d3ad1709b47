"""The streamed response to an execution."""

from __future__ import annotations

import select
import socket
import threading
import time

from .protocol import Event, json_line

KEEPALIVE_SECONDS = 5


class EventStream:
    """Writes events as HTTP chunks. A slow reader blocks the writer, and so the kernel."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._lock = threading.Lock()
        self._last_write = time.monotonic()
        self._closed = False

    def send(self, event: Event) -> None:
        self._write(json_line(event))

    def finish(self) -> None:
        self.send({"type": "end_of_execution"})
        self._write(b"")

    def keep_alive(self) -> bool:
        """Sends a keepalive if one is due. Returns whether the client is still connected."""
        if time.monotonic() - self._last_write > KEEPALIVE_SECONDS:
            self.send({"type": "keepalive"})
        hangup = select.poll()
        hangup.register(self._connection, select.POLLRDHUP)
        return not self._closed and not hangup.poll(0)

    def _write(self, chunk: bytes) -> None:
        with self._lock:
            if self._closed:
                return
            self._closed = not chunk
            try:
                self._connection.sendall(b"%x\r\n%b\r\n" % (len(chunk), chunk))
            except OSError:
                self._closed = True
            self._last_write = time.monotonic()
