"""One run of an agent: its threads, and its requests that wait for an answer."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .._dual import BLOCKING, block
from .._json import dumps
from ..a2a.network import PeerNetwork
from ..agents.program import Entry, drive
from ..agents.scope import Scope
from ..agents.session import Json, Session
from ..errors import ApiError, Stopped
from .records import AgentRecord
from .replay import Divergence
from .threads import ThreadGroup

if TYPE_CHECKING:
    from .simulation import Simulation


@dataclass(eq=False)
class Request:
    """A call of the program. `divergence` is set while the replay holds it."""

    call: str
    body: Json
    notify: Callable[[], object]
    response: tuple[int, bytes] | None = None
    divergence: Divergence | None = None

    def answer(self, reply: Json | ApiError) -> None:
        if isinstance(reply, ApiError):
            self.response = 400, dumps({"reason": reply.reason, "message": reply.message})
        else:
            self.response = 200, dumps(reply)
        with suppress(RuntimeError):  # The event loop is closed.
            self.notify()


class Process:
    """Runs an agent's code, and is the transport of its session."""

    address = "the test runner"

    def __init__(
        self, simulation: Simulation, agent: AgentRecord, entry: Entry, environ: dict[str, str]
    ) -> None:
        self._simulation, self.agent, self._entry = simulation, agent, entry
        self.requests: list[Request] = []
        self.exited = self._closed = False
        self.error: BaseException | None = None
        session = self.session = Session(self)
        self._root = Scope(session)
        self.group = ThreadGroup(agent.cluster, self._root)
        session.environ, session.suspends = environ, False
        session.adapter_state[PeerNetwork] = simulation.peers
        session.main_thread = threading.Thread(target=self._main, name=f"agent {agent.name}", daemon=True)
        self.group.adopt(session.main_thread)
        session.main_thread.start()

    def _main(self) -> None:
        # A stuck agent must not keep Python from exiting, but its threads inherit this as from a main thread.
        vars(self.session.main_thread)["_daemonic"] = False
        try:
            block(self.session.start(self._entry.methods()))
            drive(self._entry, self._root)
        except BaseException as error:
            self.error = error
        self.exited = True

    async def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        self.group.freeze_if_killed()
        if self._closed:
            raise Stopped("the test has ended")
        if BLOCKING.get():
            done = threading.Event()
            request = Request(path.rpartition("/")[2], json.loads(body), done.set)
            self._simulation.submit(self, request)
            done.wait()
        else:
            loop, arrived = asyncio.get_running_loop(), asyncio.Event()
            request = Request(
                path.rpartition("/")[2], json.loads(body), lambda: loop.call_soon_threadsafe(arrived.set)
            )
            self._simulation.submit(self, request)
            try:
                await arrived.wait()
            finally:
                self._simulation.retract(self, request)
        self.group.freeze_if_killed()
        assert request.response
        return request.response

    def is_in_step(self) -> bool:
        """Return whether the program runs the code of a step."""
        return any(step.kind == "local" for step in self.agent.in_state("RUNNING"))

    def waiting_places(self) -> list[object] | None:
        """Return where the threads wait, or `None` if the process is busy."""
        # Outside steps, a daemon thread is a heartbeat or the like, which never ends.
        waits = any(request.call != "query" for request in list(self.requests)) and not self.is_in_step()
        return self.group.waiting_places(skip_daemons=waits or self.exited or self.group.killed)

    def is_patient(self) -> bool:
        """Return whether the SDK is giving the program a moment, such as to cancel a step again."""
        dispatchers = list(self.session.dispatchers.values())
        return any(each.turns.is_patient and each.loop.is_running() for each in dispatchers)

    def close(self) -> None:
        """End the threads."""
        self._closed = self.session.ended = self.session.stopping = True
        self.group.release()
        if self.session.queries:
            self.session.queries.note_wait()
        for request in list(self.requests):
            request.answer(ApiError("fenced", "the test has ended"))
