"""The entry point of a test."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Literal

from ..agents.keys import Key
from ..agents.policy import Duration, span
from ..agents.session import Json
from ..errors import UsageError
from .handles import AgentHandle, Code, entry_of, operation, plain
from .peers import A2AMessage, A2AStub
from .records import AgentRecord, millis
from .simulation import Simulation


class Runner:
    """Runs agents in threads of this process. Use it in a `with` block.

    Each operation returns once all agents wait. Time passes only in `advance` and while the test waits
    for a result. `timeout` limits each operation, in real seconds.
    """

    def __init__(self, *, timeout: float = 30) -> None:
        self._simulation = Simulation(timeout)
        self._cluster = self._simulation.cluster

    def __enter__(self) -> Runner:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self.close()
        if not kind and (unused := self._simulation.crashes):
            raise UsageError(f"no step reached the crash {unused[0][1]} {unused[0][0]!r}; check the label")

    def close(self) -> None:
        """Stop the agents and delete their directories."""
        self._simulation.close()

    def start(
        self,
        code: Code,
        input: object = None,
        *,
        name: str = "main",
        type: str | None = None,
        key: str | None = None,
    ) -> AgentHandle:
        """Start an agent function or an actor class. With `type` and `key`, its name is `TYPE/KEY`."""
        if (type is None) != (key is None):
            raise UsageError("give both `type` and `key`, or neither")
        environ = {"PRISM_AGENT_TYPE": type, "PRISM_AGENT_KEY": key} if type and key else {}
        name, entry = f"{type}/{key}" if environ else name, entry_of(code)
        with operation(self._simulation):
            if name in self._cluster.agents:
                raise UsageError(f"agent {name} exists; give this one another `name`")
            agent = self._cluster.agents[name] = AgentRecord(self._cluster, name, plain(input))
            self._simulation.add_program(agent, entry, environ)
        return AgentHandle(self._simulation, agent)

    def agent(self, name: str) -> AgentHandle:
        """Return an agent by its full name, such as `main/child`."""
        return AgentHandle(self._simulation, self._cluster.find(name))

    @property
    def now(self) -> float:
        """The simulated time in Unix seconds."""
        return self._cluster.now / 1000

    def advance(self, duration: Duration) -> None:
        """Let time pass: seconds, or a duration such as `30d`."""
        end = self._cluster.now + millis(span(duration) or 0)
        self._simulation.begin()
        self._simulation.run_until(lambda: self._cluster.now >= end, end)

    def publish(self, topic: str, body: object) -> int:
        """Send a message to a topic's subscribers and return their number."""
        with operation(self._simulation):
            return self._cluster.publish(None, topic, plain(body))

    def get_key(self, key: str) -> Key:
        """Read a shared key."""
        return Key(**plain(self._cluster.get_key(key)))

    def set_key(self, key: str, value: object) -> Key:
        """Write a shared key."""
        with operation(self._simulation):
            return Key(**plain(self._cluster.set_key({"key": key, "value": plain(value)})))

    def stub_command(self, function: Callable[[Json], str | Json | None]) -> None:
        """Handle commands. The function gets `argv`, `env` and `cwd`, and returns stdout or result fields."""
        self._simulation.stubs.functions["command"] = function

    def stub_job(self, function: Callable[[Json], dict[str, Any] | None]) -> None:
        """Handle job specs. The function returns result fields, raises to fail, or returns `None` to hang."""
        self._simulation.stubs.functions["job"] = function

    def stub_sweep(self, function: Callable[[Json], dict[str, Any] | None]) -> None:
        """Like `stub_job`, for sweeps."""
        self._simulation.stubs.functions["sweep"] = function

    def stub_a2a(self, url: str, function: Callable[[A2AMessage], object]) -> A2AStub:
        """Handle the messages to an A2A agent.

        The function returns a result or `InputRequired`, raises to fail, or returns `None` to keep working.
        """
        return self._simulation.peers.add(url, function)

    def crash_at(self, label: str, *, when: Literal["before", "during", "after"] = "after") -> None:
        """Kill a process once, at the next step of this function or action.

        `during` means that the step's code has run, but that its outcome and files are not recorded.
        """
        if when not in ("before", "during", "after"):
            raise ValueError(f"`when` is {when!r}; use before, during or after")
        self._simulation.crashes.append((label, when))
