"""One run of an agent: sends its calls, and resends them until Prism answers."""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NoReturn, Protocol

from .._dual import BLOCKING, block, pause
from .._json import dumps
from ..errors import (
    AdoptionConflict,
    ApiError,
    Cancelled,
    StepCancelled,
    StepFailed,
    StepTimeout,
    Stopped,
    UsageError,
)
from .attribute_records import split_record
from .cancellations import NAMES_MAX, Cancellations, is_cancelled
from .history import History
from .journal_usage import JournalUsage
from .lost_changes import ChangeCheck, first_problem
from .receivers import Receivers
from .thread_order import ThreadOrder
from .transport import SocketTransport

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

    from .attribute_edits import AttributeEdits
    from .carried_calls import CarriedCalls
    from .dispatcher import Dispatcher
    from .queries import Queries
    from .replay_output import ReplayOutput
    from .waits import Call

Json = dict[str, Any]
FINISHED = ("COMPLETED", "FAILED", "CANCELLED")
VALUE_BYTES_MAX = 16 << 20
# The limit for a result and its changes, which leaves room for the object that wraps them.
WRAPPED_BYTES_MAX = VALUE_BYTES_MAX - 200
_BODY_BYTES_MAX = VALUE_BYTES_MAX + (1 << 20)
_POLL_SECONDS_MIN = 0.2
_parse: Callable[[str], tuple[Json, int]] = json.JSONDecoder().raw_decode


class Transport(Protocol):
    address: str

    async def post(self, path: str, body: bytes) -> tuple[int, bytes | bytearray]: ...


class Session:
    """The connection of a program to its agent."""

    def __init__(self, transport: Transport, prefix: str = "/v1/", query: str = "") -> None:
        self._transport, self._prefix, self._query = transport, prefix, query
        self._post_blocking: Callable[[str, bytes], tuple[int, bytes | bytearray]] = (
            transport.post_blocking
            if isinstance(transport, SocketTransport)
            else lambda path, body: block(transport.post(path, body))
        )
        self.external = bool(query)
        # `prism.testing` replaces these, because it runs several agents in one process.
        self.environ: Mapping[str, str] = os.environ
        self.main_thread = threading.main_thread()
        self.suspends = True
        self.started: Json = {}
        self.ended = False
        self.receivers = Receivers()
        # Whether the cluster has the feature `replay`.
        self.replays = False
        # Whether a call has raised `Cancelled` or `Stopped`.
        self.stopping = False
        # Whether a call has raised `Cancelled`.
        self.cancelled = False
        # The tasks inside `prism.cleanup`.
        self.cleaning: set[object] = set()
        # The task that ends a cancelled agent, once the main function has returned.
        self.concluding: object = None
        self.history = History({})
        # Set in a process that Prism started, if it has steps to replay.
        self.output: ReplayOutput | None = None
        # Only an actor tracks this.
        self.journal: JournalUsage | None = None
        # The first generation whose steps the journal holds, for each fiber whose stashes have kept steps.
        self.kept_since: dict[str, int] = {}
        self.cancellations = Cancellations(self)
        self.thread_order = ThreadOrder(self)
        self.dispatchers: dict[AbstractEventLoop, Dispatcher] = {}
        # The calls that the program waits for, each with the thread that it blocks.
        self.waiting: dict[Call, int | None] = {}
        self.queries: Queries | None = None
        # The steps that each long poll in progress waits for.
        self._polls: dict[object, list[str]] = {}
        self.timers: set[str] = set()
        self.dropped: list[str] = []
        # The warnings that were printed, so that a loop does not repeat them.
        self.warnings: set[object] = set()
        self.change_checks: list[ChangeCheck] = []
        # An adapter's check of each call, which returns a reason to halt.
        self.guard: Callable[[str, Json], str | None] | None = None
        # During an `on_message` turn, functions that learn before its commit whether its changes are kept.
        self.turn_listeners: list[Callable[[bool], None]] | None = None
        self.attribute_edits: AttributeEdits | None = None
        self.carried_calls: CarriedCalls | None = None
        # Whether the program is an actor with an `on_message` method.
        self.has_handler = False
        # The unfinished work outside Prism, by key. Each has a `note` and a `fiber`.
        self.outside_work: dict[str, Json] = {}
        # The objects that adapters keep for the life of this run.
        self.adapter_state: dict[object, Any] = {}
        self._halted: str | None = None

    @classmethod
    def hosted(cls) -> Session:
        """Connect a program that Prism started."""
        if address := os.environ.get("PRISM_AGENT_SOCKET"):
            return cls(SocketTransport(address))
        raise UsageError("this code is not running in an agent; start it with `prismctl agent run`")

    @classmethod
    def remote(cls, name: str, api: str | None, token: str | None, namespace: str | None) -> Session:
        """Connect the program of an external agent."""
        from urllib.parse import quote

        from .._gateway import GatewayTransport

        namespace = namespace or os.environ.get("PRISM_NAMESPACE")
        query = f"?namespace={quote(namespace, safe='')}&" if namespace else "?"
        return cls(GatewayTransport(api, token), f"/api/v1/agents/{quote(name, safe='')}/", query)

    async def start(self, methods: Json | None = None) -> None:
        """Fetch the input and stashes. An external agent also replaces its previous process."""
        body: Json = {"methods": methods}
        if version := os.environ.get("PRISM_AGENT_VERSION"):
            body["version"] = version
        self.started = await self.call("start", body)
        self.outside_work = {work["key"]: work for work in self.started.get("outside_work", ())}
        if self.external:
            self._query += f"fence={self.started['fence']}"
        if not self.replays and "replay" in (self.started.get("features") or ()):
            self.replays, self.history = True, History(self.started)
            if "asyncio" in sys.modules:
                from .event_loop import install

                install()
            elif "concurrent.futures" in sys.modules:
                from . import pools

                pools.install()

    @property
    def has_turns(self) -> bool:
        """Whether the cluster has the feature `turns`, which includes `changes` and `retry_after`."""
        return "turns" in (self.started.get("features") or ())

    def require_replay(self, feature: str) -> None:
        """Refuse a feature that an older cluster lacks."""
        if not self.replays:
            raise UsageError(f"{feature} needs a newer Prism; upgrade all servers and this agent's node")

    def awaited(self) -> list[str]:
        """Return the steps that the program's requests wait for."""
        return [name for names in list(self._polls.values()) for name in names]

    def halt(self, problem: str) -> NoReturn:
        """Fail an agent whose replay has gone wrong. A program could catch a mere error and continue."""
        if not self._halted:
            self._halted, self.stopping = f"{problem}, then upgrade and resume the agent", True
            block(self.send("fail", {"message": self._halted, "step": None}))
        raise Stopped(self._halted)

    def forget(self, prefix: str) -> None:
        """Forget the names that a stash has dropped."""
        for names in (self.timers, self.cancellations.names):
            names.difference_update([name for name in list(names) if name.startswith(prefix)])

    async def call(self, name: str, body: Json) -> Json:
        """Send a call after the queued cancellations. In an event loop, the dispatcher sends those."""
        if self.cancellations.unsent and BLOCKING.get():
            await self.cancellations.flush()
        try:
            blocks = name == "step" and BLOCKING.get() and body["name"] not in self.history
            if self.history.queued and (blocks or name in ("stash", "complete")):
                await self.report_queued_steps()
            return await self.send(name, body)
        except (Cancelled, Stopped) as error:
            self.stopping = True
            self.cancelled |= isinstance(error, Cancelled)
            raise

    def try_call(self, name: str, request: bytes) -> Json:
        """Send a call once, and block. An empty reply means that it must be sent again with `call`."""
        is_checked = self.guard or self.change_checks or self._halted or self.journal
        if is_checked or self.cancellations.unsent or self.history.queued or len(request) > _BODY_BYTES_MAX:
            return {}
        try:
            status, content = self._post_blocking(self._prefix + name + self._query.rstrip("?&"), request)
        except OSError:
            return {}
        return _parse(content.decode())[0] if status == 200 else {}

    async def report_queued_steps(self) -> None:
        """Prism would hold a new call for these steps, while their requests wait for that call."""
        while names := list(self.history.queued)[:NAMES_MAX]:
            with suppress(ApiError):  # Only the request matters.
                await self.send("wait", {"steps": names, "peek": True, "timeout": 0})
            self.history.queued.difference_update(names)

    def _is_new(self, name: str, body: Json) -> bool:
        return name in ("stash", "complete") or (name == "step" and body["name"] not in self.history)

    async def send(self, name: str, body: Json) -> Json:
        """Send a call. All calls are idempotent, so an outage of any length only delays them."""
        if self.output and (name in ("stash", "complete", "fail") or (name == "query" and "reply" in body)):
            self.output.end()
        if name != "fail" and (problem := self._halted or (self.guard and self.guard(name, body))):
            self.halt(problem)
        is_due = self.change_checks and self._is_new(name, body)
        if is_due and (problem := first_problem(self.change_checks, stops_agent=True)):
            self.halt(problem)
        request, failures = dumps(body), 0
        if len(request) > _BODY_BYTES_MAX:
            raise ApiError(
                "too_large", f"`{name}` has {len(request)} bytes; keep data above 16 MiB in a file"
            )
        path = self._prefix + name + self._query.rstrip("?&")
        while True:
            try:
                status, content = await self._transport.post(path, request)
            except OSError as error:
                if failures == 20:
                    print(f"prism: still trying to reach {self._transport.address}: {error}", file=sys.stderr)
            else:
                if status == 200:
                    text = content.decode()
                    del content  # The parser can then reuse its memory.
                    reply: Json = json.loads(text)
                    if self.journal:
                        self.journal.note(name, body, reply, len(request) + len(text))
                    return reply
                _raise_unless_transient(status, bytes(content))
            await pause(0.01 * 2 ** min(failures, 6))
            failures += 1

    async def poll(self, name: str, body: Json, states: tuple[str, ...] = FINISHED) -> Json:
        """Repeat a long poll until it returns a step in one of `states`."""
        key = object()
        self._polls[key] = body["steps"] if name == "wait" else [body["name"]]
        try:
            while True:
                began = time.monotonic()
                step = await self.call(name, body)
                if step["state"] in states:
                    if step["state"] == "CANCELLED" and not is_cancelled(step):
                        self.stopping = self.cancelled = True
                    return step
                await pause(max(0, began + _POLL_SECONDS_MIN - time.monotonic()))
        finally:
            del self._polls[key]


def _raise_unless_transient(status: int, content: bytes) -> None:
    try:
        error = json.loads(content)
        reason, message = error["reason"], error["message"]
    except (ValueError, KeyError, TypeError):
        if status in (429, 502, 503, 504):  # From a proxy in front of the server.
            return
        raise ApiError("internal", f"unexpected HTTP {status} response: {content[:200]!r}") from None
    if reason == "cancelled":
        raise Cancelled(message)
    if reason in ("fenced", "input_changed"):
        raise Stopped(message)
    if not error.get("retryable"):
        raise ApiError(reason, message)


def result_of(step: Json) -> Any:
    """Return the result of a finished step, or raise its error."""
    if step["state"] == "COMPLETED":
        return split_record(step)[0]
    if is_cancelled(step):
        raise StepCancelled(step["name"], "step_cancelled", "the program cancelled it")
    code, message = step["error"]["code"], step["error"]["message"]
    if step["state"] == "CANCELLED":
        raise Cancelled(message)
    failure = {"timeout": StepTimeout, "adoption_conflict": AdoptionConflict}.get(code, StepFailed)
    raise failure(step["name"], code, message, step["error"].get("kind"))
