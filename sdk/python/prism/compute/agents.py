"""Lets a program outside Prism, such as a web backend, talk to agents."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from typing import Any
from urllib.parse import quote

from .._dual import Method, pause
from ..agents.policy import Duration, span
from ..errors import AgentBlocked, ApiError, TurnFailed, UsageError
from .client import POLL_SECONDS, Client
from .feed import Feed
from .forks import ForkPlan, RemoteFork, resend_fields

Json = dict[str, Any]
_BLOCKED = ("PARKED", "PAUSED", "FAILED")
_FINISHED = ("COMPLETED", "CANCELLED")
# A long poll for a turn returns at once while the agent is blocked.
_BLOCKED_POLL_SECONDS = 1.0


class RemoteAgent:
    """An agent, by name or ID. A retry after a lost connection never repeats a message or call.

    To make your own retries safe too, such as those of a web request, pass an `idempotency_key`.
    """

    def __init__(self, name: str, client: Client | None = None) -> None:
        if name in ("", ".", ".."):
            raise UsageError(f"invalid agent name {name!r}; use a name such as chat/alice")
        self.name, self._client = name, client or Client()
        self._route = f"agents/{quote(name, safe='')}"

    def __repr__(self) -> str:
        return f"RemoteAgent({self.name!r})"

    @Method
    async def send(
        self, body: object, *, subject: str | None = None, idempotency_key: str | None = None
    ) -> Delivery:
        """Queue a message. `result` of the returned delivery waits for its turn. Raises `AgentBlocked`."""
        message = {"body": body, "subject": subject}
        view = await self._client.call(
            "POST", f"{self._route}/messages", message, idempotency_key=_checked(idempotency_key)
        )
        delivery = self.message(view["id"])
        if blocked := view.get("blocked"):
            raise delivery._blocked(blocked)
        return delivery

    @Method
    async def call(
        self,
        method: str,
        body: object = None,
        *,
        timeout: Duration | None = None,
        idempotency_key: str | None = None,
    ) -> Any:
        """Call a method and return its result. Raises `TurnFailed` or `AgentBlocked`.

        `timeout` is the time that the agent has to reply, by default one hour. After it, the call fails
        with the code `timeout`, but the agent may still serve it.
        """
        call = {"method": method, "body": body, **({} if timeout is None else {"timeout": span(timeout)})}
        view = await self._call_view(
            "POST", "calls", call, POLL_SECONDS, True, idempotency_key=_checked(idempotency_key)
        )
        return await Delivery(self, "call", view["id"], self._poll_call)._wait(view, None, False)

    def message(self, id: str) -> Delivery:
        """Return the delivery of an earlier `send`, which another process may have made."""
        return Delivery(self, "message", id, self._poll_turn)

    @Method
    async def follow(self, *, last_event_id: str | None = None) -> Feed:
        """Open the feed of an existing agent, at the start of its current turn or after an event."""
        feed = Feed(self._client, f"{self._route}/feed", last_event_id)
        await feed._connect()
        return feed

    @Method
    async def fork_plan(self, *, at: int | None = None) -> ForkPlan:
        """List the messages and effects after turn `at`, which a fork with `resend` would repeat."""
        view = await self._client.call("GET", f"{self._route}/fork", at=at)
        return ForkPlan._make(map(view.get, ForkPlan._fields))

    @Method
    async def fork(
        self,
        name: str,
        *,
        at: int | None = None,
        message: object = None,
        subject: str | None = None,
        resend: ForkPlan | None = None,
        keep_triggers: bool = False,
        idempotency_key: str | None = None,
    ) -> RemoteFork:
        """Start a new agent with the state and files after turn `at`, by default the last one.

        `resend` accepts the effects of a `fork_plan`, and gives the fork those messages before `message`.
        """
        fields: Json = {"name": name, "at": at, "keep_triggers": keep_triggers}
        if resend is not None:
            fields.update(resend_fields(resend, at))
        if message is not None or subject is not None:
            fields["message"] = {"body": message, "subject": subject}
        view = await self._client.call(
            "POST", f"{self._route}/fork", fields, idempotency_key=_checked(idempotency_key)
        )
        fork = RemoteAgent(view["agent"]["name"], self._client)
        delivery = fork.message(view["message"]) if view.get("message") else None
        return RemoteFork(fork, delivery, view["resent"], view["created"])

    async def _poll_call(self, id: str, seconds: float, until_blocked: bool) -> Json:
        return await self._call_view("GET", f"calls/{quote(id, safe='')}", None, seconds, until_blocked)

    async def _call_view(
        self, method: str, route: str, body: object, seconds: float, until_blocked: bool, **options: Any
    ) -> Json:
        request = method, f"{self._route}/{route}", body
        options["wait"] = f"{round(seconds * 1000)}ms"
        try:
            view: Json = await self._client.call(*request, until_blocked=until_blocked or None, **options)
        except ApiError as error:
            if error.cause != "unknown_parameter":
                raise
            # An older server has refused the request before it had any effect.
            view = await self._client.call(*request, **options)
        return view

    async def _poll_turn(self, id: str, seconds: float, until_blocked: bool) -> Json:
        """Describe a message's turn in the form of a call."""
        route, wait = f"{self._route}/turns", f"{round(seconds * 1000)}ms"
        turns = (await self._client.call("GET", route, message=id, wait=wait))["items"]
        if not turns:
            agent = await self._client.call("GET", self._route)
            if agent["state"] not in (*_BLOCKED, *_FINISHED):
                return {"state": "WAITING"}
            # The turn may have ended just before the agent did.
            turns = (await self._client.call("GET", route, message=id))["items"]
        if turns:
            return dict(turns[0])
        if agent["state"] in _BLOCKED:
            if not until_blocked:
                await pause(min(seconds, _BLOCKED_POLL_SECONDS))
            return {"state": "WAITING", "blocked": agent}
        message = f"the agent is {agent['state'].lower()}, and has no turn for message {id}"
        return {"state": "FAILED", "error": {"code": "agent_finished", "message": message}}


class Delivery:
    """A message or call that Prism has stored for the agent named `agent`."""

    def __init__(
        self, agent: RemoteAgent, kind: str, id: str, poll: Callable[[str, float, bool], Awaitable[Json]]
    ) -> None:
        self.agent, self.id = agent.name, id
        self._kind, self._poll = kind, poll

    def __repr__(self) -> str:
        return f"{self._kind} {self.id}"

    @Method
    async def result(self, timeout: float | None = 3600, *, wait_if_blocked: bool = False) -> Any:
        """Wait for the turn that serves the message or call, and return its result.

        Raises `TurnFailed`, and `AgentBlocked` unless `wait_if_blocked` is set. After `timeout` seconds
        it raises `TimeoutError`, and the agent continues. Only a `prism.Actor` has turns for messages.
        """
        return await self._wait(None, timeout, wait_if_blocked)

    async def _wait(self, view: Json | None, timeout: float | None, wait_if_blocked: bool) -> Any:
        deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
        while True:
            seconds = max(0.001, min(POLL_SECONDS, deadline - time.monotonic()))
            view = view or await self._poll(self.id, seconds, not wait_if_blocked)
            if view["state"] == "COMPLETED":
                return view.get("result")
            if view["state"] == "FAILED":
                error = view["error"]
                raise TurnFailed(self.agent, error["code"], error["message"], error.get("kind"))
            if view.get("blocked") and not wait_if_blocked:
                raise self._blocked(view["blocked"])
            if time.monotonic() >= deadline:
                raise TimeoutError(f"agent {self.agent} has not finished {self} after {timeout} s")
            view = None
            await pause(0.05)

    def _blocked(self, view: Json) -> AgentBlocked:
        return AgentBlocked(self, view["state"], view.get("reason"), view.get("message"))


def _checked(key: str | None) -> str | None:
    """Refuse a key that would protect nothing, or that a header cannot carry."""
    if key is not None and not (key.strip() and key.isascii() and key.isprintable()):
        raise UsageError(f"invalid idempotency key {key!r}; use printable ASCII, such as a UUID")
    return key
