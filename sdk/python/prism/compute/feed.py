"""Reads an agent's feed, and resumes it after a lost connection."""

from __future__ import annotations

import json
from collections import deque

from .._dual import block, in_thread, pause
from .._gateway import OpenResponse
from ..errors import ApiError
from .client import Client, from_view
from .feed_events import EVENT_CLASSES, FeedEvent as FeedEvent

# For connections that open, but end before an event. The client retries those that do not open.
_RECONNECT_DELAYS = (0.1, 0.5, 1, 2, 4, 8, 15, 15, 15)


class Feed:
    """An agent's events, for `for` or `async for`. Use `with` or `close` to release the connection.

    `last_event_id` is the position after the latest event that was returned.
    """

    def __init__(self, client: Client, route: str, last_event_id: str | None) -> None:
        self.last_event_id = last_event_id
        self._client, self._route = client, route
        self._response: OpenResponse | None = None
        self._lines: deque[bytes] = deque()
        self._rest, self._closed = b"", False
        self._fields: dict[str, str] = {}

    def close(self) -> None:
        """End the iteration, also in another thread or task."""
        self._closed = True
        self._disconnect()

    def __enter__(self) -> Feed:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Feed:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Feed:
        return self

    def __next__(self) -> FeedEvent:
        if event := block(self._next()):
            return event
        raise StopIteration

    def __aiter__(self) -> Feed:
        return self

    async def __anext__(self) -> FeedEvent:
        if event := await self._next():
            return event
        raise StopAsyncIteration

    async def _connect(self) -> None:
        headers = {"Accept": "text/event-stream"}
        if self.last_event_id:
            headers["Last-Event-ID"] = self.last_event_id
        self._response = await self._client.open(self._route, headers)
        self._rest, self._fields = b"", {}
        if self._closed or self._response.status == 204:
            self.close()

    def _disconnect(self) -> None:
        response, self._response = self._response, None
        if response:
            response.close()

    async def _next(self) -> FeedEvent | None:
        delays = iter(_RECONNECT_DELAYS)
        while not self._closed:
            if self._lines:
                if event := self._parse(self._lines.popleft().decode().rstrip("\r")):
                    return event
            elif response := self._response:
                await self._read(response)
            elif (delay := next(delays, None)) is None:
                raise ApiError("unreachable", f"{self._route} keeps closing before it sends an event")
            else:
                await pause(delay)
                await self._connect()
        return None

    async def _read(self, response: OpenResponse) -> None:
        data = b""
        try:
            data = await in_thread(response.read)
        finally:
            # The thread of a cancelled read would take the next piece with it.
            if not data:
                self._disconnect()
        *lines, self._rest = (self._rest + data).split(b"\n")
        self._lines.extend(lines)

    def _parse(self, line: str) -> FeedEvent | None:
        """Return the event that a line completes. Positions and events of newer servers are skipped."""
        if line:
            name, _, value = line.partition(":")
            self._fields[name] = value.removeprefix(" ")
            return None
        fields, self._fields = self._fields, {}
        self.last_event_id = fields.get("id", self.last_event_id)
        name = fields.get("event", "")
        if name == "end":
            self.close()
        if name not in EVENT_CLASSES:
            return None
        return from_view(EVENT_CLASSES[name], {**json.loads(fields["data"]), "type": name})
