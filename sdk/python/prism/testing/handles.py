"""A test's view of one agent."""

from __future__ import annotations

import json
import os
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple, Optional, Union

from .._json import dumps, untagged
from ..agents.actors import Actor, actor_entry
from ..agents.policy import Duration, span
from ..agents.program import Agent, Entry
from ..errors import StepFailed, StepTimeout, UsageError, WorkFailed
from . import actions, mailbox, recovery
from .records import AgentRecord, Call, TurnInfo, label_of
from .simulation import Simulation

Code = Union[Agent[Any], type[Actor]]
_UNSET: Any = object()


def entry_of(code: Code) -> Entry:
    """Return the code that an agent's processes run."""
    if isinstance(code, Agent):
        return code._entry
    if isinstance(code, type) and issubclass(code, Actor):
        return actor_entry(code)
    raise TypeError(f"expected a function with @prism.agent or a subclass of prism.Actor, got {code!r}")


def plain(value: object) -> Any:
    """Return a copy of a value, as an outside client would send it."""
    return json.loads(dumps(untagged(value)))


@contextmanager
def operation(simulation: Simulation) -> Iterator[None]:
    """Change the cluster between two moments at which all agents wait."""
    simulation.begin()
    simulation.settle()
    with simulation.lock:
        yield
    simulation.settle()


class StepInfo(NamedTuple):
    """A step of the journal. `label` is the name of its function or action."""

    name: str
    label: str
    kind: str
    state: str
    attempt: int
    result: Any
    error: Optional[dict[str, Any]]


class OpenApproval(NamedTuple):
    """A request for approval that has no answer."""

    id: str
    prompt: str
    details: Any


class OpenCall:
    """A call that the test has made."""

    def __init__(self, simulation: Simulation, call: Call) -> None:
        self._simulation, self._call = simulation, call

    @property
    def done(self) -> bool:
        """Whether the call has a reply or an error."""
        return self._call.outcome is not None

    def result(self) -> Any:
        """Let time pass until the reply. Raises `StepFailed` if the call fails."""
        self._simulation.begin()
        self._simulation.run_until(lambda: self.done)
        outcome = self._call.outcome or {}
        if error := outcome.get("error"):
            kind = StepTimeout if error["code"] == "timeout" else StepFailed
            raise kind(self._call.message.subject or "", error["code"], error["message"])
        return outcome["result"]


class AgentHandle:
    """Inspects and drives an agent, as a client of the cluster would."""

    def __init__(self, simulation: Simulation, agent: AgentRecord) -> None:
        self._simulation, self._agent, self.name = simulation, agent, agent.name

    @property
    def state(self) -> str:
        """The agent's state. An active agent is `WAITING`, because the test only sees it wait."""
        agent = self._agent
        return agent.phase if agent.phase != "ACTIVE" else "PAUSED" if agent.is_paused else "WAITING"

    @property
    def reason(self) -> str | None:
        """Why the agent has stopped, such as `diverged`."""
        return "parent_paused" if self.state == "PAUSED" else self._agent.reason

    @property
    def error(self) -> str | None:
        """The message that goes with `reason`."""
        return self._agent.error

    @property
    def runs(self) -> int:
        """The number of processes that the agent has had."""
        return self._agent.fence

    @property
    def usage(self) -> dict[str, float]:
        """The `tokens` and `cost` that the agent and its descendants have reported."""
        return dict(self._agent.usage)

    @property
    def directory(self) -> Path:
        """The agent's directory."""
        return self._simulation.programs[self._agent].directory.path

    @contextmanager
    def db(self) -> Iterator[sqlite3.Connection]:
        """Open the agent's SQLite database."""
        with closing(sqlite3.connect(self.directory / "agent.db")) as connection, connection:
            yield connection

    @property
    def steps(self) -> list[StepInfo]:
        """The journal, in the order in which the steps began."""
        return [
            StepInfo(s.name, label_of(s.name), s.kind, s.state, s.attempt, plain(s.result), s.error)
            for s in self._agent.steps.values()
        ]

    @property
    def turns(self) -> list[TurnInfo]:
        """An actor's finished turns, oldest first."""
        return list(self._agent.turns)

    def stream(self, label: str) -> str:
        """Return the text of the latest step with this label or name that has streamed."""
        for name, (attempt, text) in reversed(self._agent.streams.items()):
            if label in (name, label_of(name)):
                step = self._agent.steps.get(name)
                return "" if step and step.attempt > attempt else text.decode()
        raise UsageError(f"no step {label!r} has streamed; there are {list(self._agent.streams)}")

    def wait(self) -> str:
        """Let time pass until the agent finishes or parks, and return its state."""
        self._simulation.begin()
        self._simulation.run_until(lambda: not self._agent.needs_run)
        return self.state

    def result(self) -> Any:
        """Like `wait`, but return the result as JSON. Raises `WorkFailed` unless the agent completes."""
        if (state := self.wait()) != "COMPLETED":
            message = f"agent {self.name} is {state}: {self.error}"
            raise WorkFailed(self.reason or "", message) from self._agent.exception
        return self._agent.result

    def send(self, body: object, *, subject: str | None = None) -> None:
        """Put a message in the mailbox."""
        with operation(self._simulation):
            mailbox.post(self._agent, None, subject, plain(body))

    def start_call(self, method: str, body: object = None, *, timeout: Duration | None = None) -> OpenCall:
        """Call a method without waiting for the reply."""
        action = {"method": method, "body": plain(body), "timeout": span(timeout)}
        with operation(self._simulation):
            call = mailbox.start_call(self._agent, os.urandom(13).hex(), action, None)
        return OpenCall(self._simulation, call)

    def call(self, method: str, body: object = None, *, timeout: Duration | None = None) -> Any:
        """Call a method, and let time pass until the reply."""
        return self.start_call(method, body, timeout=timeout).result()

    @property
    def approvals(self) -> list[OpenApproval]:
        """The requests that wait for an answer."""
        steps = [s for s in self._agent.steps.values() if (s.kind, s.state) == ("approval", "WAITING")]
        return [OpenApproval(s.effect_key, s.action["prompt"], s.action.get("details")) for s in steps]

    def approve(self, id: str | None = None, *, comment: str | None = None) -> None:
        """Approve a request. `id` is optional if there is only one."""
        self._answer(id, "approved", comment)

    def deny(self, id: str | None = None, *, comment: str | None = None) -> None:
        """Deny a request. `id` is optional if there is only one."""
        self._answer(id, "denied", comment)

    def _answer(self, id: str | None, outcome: str, comment: str | None) -> None:
        with operation(self._simulation):
            steps = [
                s
                for s in self._agent.in_state("WAITING")
                if s.kind == "approval" and id in (None, s.effect_key)
            ]
            if len(steps) != 1:
                raise UsageError(f"{len(steps)} approvals of {self.name} match; it has {self.approvals}")
            actions.answer(self._agent, steps[0], outcome, "test", comment)

    def replay(self, code: Code | None = None, *, removed: Iterable[str | Callable[..., Any]] = ()) -> None:
        """Kill the process and start another, which replays the journal. With `code`, this is an upgrade.

        An upgrade waits for the end of an actor's open turn, unless the program has parked or failed
        the agent. `removed` names the step functions that the new code no longer defines.
        """
        simulation, agent = self._simulation, self._agent
        with operation(simulation):
            if agent.is_ending and not (agent.phase == "CANCELLING" or (code and agent.phase == "FAILED")):
                raise UsageError(
                    f"agent {self.name} is {self.state}; replay it while it waits, or use crash_at"
                )
            program = simulation.programs[agent]
            labels = {it if isinstance(it, str) else it.__name__ for it in removed}
            if code:
                program.upgrade = entry_of(code), labels
                simulation.apply_upgrade(agent)
            else:
                program.removed = labels
                simulation.restart(agent)

    def fork(
        self, name: str, *, at: int | None = None, code: Code | None = None, keep_triggers: bool = False
    ) -> AgentHandle:
        """Start a new agent with the state and files after turn `at`, and optionally with new code."""
        entry = entry_of(code) if code else None
        with operation(self._simulation):
            fork = self._agent.cluster.forks.fork(self._agent, name, at, entry, keep_triggers)
        return AgentHandle(self._simulation, fork)

    def cancel(self) -> None:
        """Cancel the agent and its descendants."""
        with operation(self._simulation):
            self._agent.cluster.cancel(self._agent)

    def resume(
        self,
        *,
        retry: bool = False,
        fail: bool = False,
        result: object = _UNSET,
        accept_divergence: bool = False,
        skip: bool = False,
        skip_turn: bool = False,
    ) -> None:
        """Resume a parked or failed agent, with the options of `prismctl agent resume`.

        `skip` gives `result` to a step that an upgrade added to old turns, instead of running it.
        `skip_turn` fails an actor's open turn.
        """
        flags = {"retry": retry, "fail": fail, "skip": skip, "skip_turn": skip_turn}
        decision = {name: True for name, given in flags.items() if given}
        if result is not _UNSET:
            decision["result"] = plain(result)
        if len(decision) > 1 and decision.keys() != {"skip", "result"}:
            raise UsageError("give only one of `retry`, `fail`, `result`, `skip` and `skip_turn`")
        if accept_divergence and (skip or skip_turn):
            raise UsageError("`accept_divergence` runs the steps that a skip leaves out; give only one")
        with operation(self._simulation):
            recovery.resume(self._agent, decision, accept_divergence)
