"""The program's handle on an agent that speaks A2A."""

from __future__ import annotations

import json
import math
import os
import re
from collections.abc import Mapping, Sequence
from typing import Any

from .._dual import Async, Method
from .._json import dumps
from ..agents.policy import Duration, seconds, span
from ..agents.scope import current, labelled
from ..agents.session import Json
from ..errors import UsageError
from .attempts import CallAttempts
from .calls import DurableCall
from .network import BODY_BYTES_MAX, PeerNetwork
from .open_tasks import note_peer
from .peer import PeerAddress
from .replies import A2AReply


class A2AAgent:
    """An agent in any cluster or product. Each method blocks, and has an `.aio` form.

    Args:
        url: The URL below which the agent has its card, at `.well-known/agent-card.json`.
        token: A bearer token. It is not recorded, so it may change between runs.
        headers: Further headers, such as an API key. They are treated like the token.
        ca: The file of the server's certificate authority. Default: the system's.
        endpoint: The URL for requests, instead of the card's. It gets the token too.
        poll: The longest time between two checks of a task.
    """

    def __init__(
        self,
        url: str,
        *,
        token: str | None = None,
        headers: Mapping[str, str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        endpoint: str | None = None,
        poll: Duration = "30s",
    ) -> None:
        self._peer = PeerAddress(url, endpoint, token, headers or {}, None if ca is None else os.fspath(ca))
        self._poll = min(_seconds("poll", poll), 86400)
        note_peer(self._peer)

    def __repr__(self) -> str:
        return f"A2AAgent({self._peer.url!r})"

    # These are not `async def`: the calling task names a call, before `gather` moves it to another.

    @Method
    def send(
        self,
        body: object = None,
        *,
        context: str | None = None,
        task: str | None = None,
        parts: Sequence[Mapping[str, Any]] = (),
        metadata: Mapping[str, Any] | None = None,
        timeout: Duration = "1h",
    ) -> Async[A2AReply]:
        """Send a message once, and return the agent's result or question. Raises `A2AError` without one.

        Args:
            body: Text, or any other JSON value as data.
            context: The `context` of an earlier reply, to continue its conversation.
            task: The `task` of a reply that needs input, to answer it.
            parts: Further A2A parts, such as files.
            metadata: The message's metadata.
            timeout: The limit for the whole call, after which the remote task is cancelled.
        """
        first = [] if body is None else [{"text" if isinstance(body, str) else "data": body}]
        if not (first or parts):
            raise UsageError("the message is empty; give a body or `parts`")
        fields = {"parts": [*first, *parts], "contextId": context, "taskId": task, "metadata": metadata}
        try:
            text = dumps({name: value for name, value in fields.items() if value is not None})
        except (TypeError, ValueError) as error:
            raise UsageError(f"invalid message for {self._peer.url}: {error}; use JSON values") from None
        if len(text) > BODY_BYTES_MAX:
            raise UsageError(f"the message has {len(text)} bytes; send data above 8 MiB as a URL")
        for name, value in (("context", context), ("task", task)):
            if value is not None:
                _check_id(name, value)
        content = json.loads(text)
        return self._call({"send": content}, task, timeout).reply(content)

    @Method
    def wait(self, task: str | None, *, timeout: Duration = "1h") -> Async[A2AReply]:
        """Wait for a task's result, while someone else answers its questions."""
        return self._call({"wait": task}, _check_id("task", task), timeout).reply(None)

    @Method
    def cancel(self, task: str | None) -> Async[bool]:
        """Cancel a task. Returns false if it has finished otherwise, or has not stopped after 20 seconds."""
        return self._call({"cancel": task}, _check_id("task", task), 20).cancel()

    def _call(self, inputs: Json, task: str | None, timeout: Duration) -> DurableCall:
        limit, parent, peer = _seconds("timeout", timeout), current(), self._peer
        if not parent.session.has_turns:
            raise UsageError("calling an A2A agent needs a newer Prism; upgrade all servers and nodes")
        network = parent.session.adapter_state.get(PeerNetwork) or PeerNetwork()
        hashed = parent.identify("a2a", {**inputs, "url": peer.url, "endpoint": peer.endpoint})
        scope = parent.child(parent.claim(labelled("a2a", hashed)))
        attempts = CallAttempts(network, peer, limit, self._poll)
        return DurableCall(scope, attempts, peer, task)


def _check_id(name: str, value: object) -> str:
    if not (isinstance(value, str) and value):
        raise UsageError(f"invalid {name} {value!r}; use the `{name}` of an earlier reply")
    return value


def _seconds(name: str, duration: Duration) -> float:
    given = span(duration) or 0
    is_valid = not isinstance(given, str) or re.fullmatch(r"(\d+(\.\d+)?(ms|[smhd]))+", given)
    if not (is_valid and 0 < seconds(given) < math.inf):
        raise UsageError(f"invalid {name} {duration!r}; use seconds above 0, or text such as '30s'")
    return seconds(given)
