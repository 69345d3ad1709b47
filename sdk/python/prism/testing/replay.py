"""Detects divergence by the rules of `crates/core/agents/src/replay`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from ..agents.history import ancestors
from ..agents.session import Json
from .journal import kind_of
from .records import AgentRecord, Step, label_of


class _Expected(NamedTuple):
    position: int
    step: Step
    # Whether the current program recorded the step.
    strict: bool
    # Whether the step marks the end of the history.
    last: bool


def _fiber(name: str) -> str:
    return name.rpartition("/")[0]


def _shape(name: str) -> str:
    return "/".join(map(label_of, name.split("/")))


def _is_expected(agent: AgentRecord, step: Step) -> bool:
    resumed = step.state == "RETRYING" and not step.used_attempts
    if step.skippable or resumed or step.state == "CANCELLED":
        return False
    in_stash = agent.stash_number(_fiber(step.name)) in (0, step.stash)
    return in_stash and not agent.enclosing_steps(step.name) and not agent.is_below_withdrawn(step.name)


class Replay:
    """The recorded steps that a run has yet to request."""

    def __init__(self, agent: AgentRecord) -> None:
        steps = [step for step in agent.steps.values() if _is_expected(agent, step)]
        self._agent, self._unvisited = agent, dict[str, _Expected]()
        for position, step in enumerate(steps):
            unread = step.kind == "receive" and (step.undelivered or not step.has_outcome)
            last = unread or step is steps[-1]
            self._unvisited[step.name] = _Expected(position, step, step.epoch == agent.epoch, last)
        self._fiber_ends = {fiber: step.name for step in steps for fiber in ancestors(step.name)}
        # The furthest position that each fiber has replayed.
        self._cursors: dict[str, int] = {}
        # New steps that ran where an older one was next, by the shapes of both.
        self._insertions: dict[tuple[str, str], tuple[str, _Expected]] = {}
        # Whether the run went idle, and so replays no further steps.
        self.idled = False

    def _first(self, matches: Callable[[_Expected], object]) -> _Expected | None:
        return next(filter(matches, self._unvisited.values()), None)

    def _ahead(self) -> _Expected | None:
        return self._first(lambda it: it.last) or self._first(lambda it: it.strict)

    def has_ended(self) -> bool:
        """Return whether the run has reached the end of its history."""
        return self.idled or not self._ahead()

    def has_older_history(self, fiber: str) -> bool:
        """Return whether a fiber has yet to replay steps of an earlier program."""
        return bool(
            self._first(lambda it: not it.strict and (it.last or it.step.name.startswith(f"{fiber}/")))
        )

    def visit(self, names: Iterable[str]) -> None:
        """Mark steps as replayed."""
        for name in names:
            if found := self._unvisited.get(name):
                older = self._next_older(name)
                if older and older.step.epoch < found.step.epoch:
                    self._note_insertion(name)
                else:
                    self._cursors[_fiber(name)] = max(found.position, self._cursors.get(_fiber(name), 0))
                del self._unvisited[name]

    def _below(self, fiber: str | None) -> list[str]:
        return [name for name in self._unvisited if fiber and name.startswith(f"{fiber}/")]

    def check(self, call: str, body: Json) -> str | None:
        """Note a call. If it conflicts with a step that is not replayed yet, describe the divergence."""
        found, action = None, ""
        if call == "step":
            found, action = self._check_step(body), f'requested the new step "{body["name"]}"'
        elif call == "wait":
            self.visit(body["steps"])
        elif call == "cancel_steps":
            self.visit([*body.get("steps", ()), *self._below(body.get("fiber"))])
            ahead = self._ahead()
            for name in body.get("steps", ()):
                if ahead and self._was_read_before(name, ahead.step):
                    found, action = ahead, f'tried to cancel step "{name}"'
        elif call == "stash":
            below, action = self._below(body["fiber"]), f'tried to stash fiber "{body["fiber"]}"'
            if below and self._ahead():
                found = self._unvisited[below[0]]
            else:
                self.visit(below)
        elif call == "complete":
            found, action = self._first(lambda it: it.strict), "tried to complete"
        if not found or self._agent.is_ending:
            return None
        return f'the replay diverged: the program {action} instead of replaying step "{found.step.name}"'

    def _was_read_before(self, name: str, later: Step) -> bool:
        step = self._agent.steps.get(name)
        if not step or not step.has_outcome or step.withdrawn or step.undelivered or step.skippable:
            return False
        return (step.sequence or 0) <= later.begun_after

    def _check_step(self, request: Json) -> _Expected | None:
        agent, name, skippable = self._agent, request["name"], request.get("skippable")
        self.visit([name])
        if (
            not self._unvisited
            or name in agent.steps
            or request.get("patch")
            or (skippable and "sleep" in request)
        ):
            return None
        if any(step.state == "RUNNING" for step in agent.enclosing_steps(name)) or agent.is_below_withdrawn(
            name
        ):
            return None
        found = self._conflict(request)
        if not (found or skippable or request.get("cleanup")) and not (found := self._replaced(name)):
            self._note_insertion(name)
        return found

    def _conflict(self, request: Json) -> _Expected | None:
        """Find a recorded step whose effect the new step might repeat or replace."""
        name, kind = request["name"], kind_of(request)
        shape, label, given = _shape(name), label_of(name), (request.get("input"), request.get(kind))
        defined = set(map(label_of, request.get("defined", ())))
        in_history = self._ahead() or self._fiber_ends.get(_fiber(name)) in self._unvisited

        def conflicts(expected: _Expected) -> object:
            old = expected.step
            if expected.strict or _shape(old.name) == shape:
                return True
            if old.kind == "receive":
                return kind == "receive" and self._ahead()
            undefined = "defined" in request and label_of(old.name) not in defined
            if old.input == given and (undefined or label_of(old.name) == label):
                return True
            is_function = (old.kind, old.state) == ("local", "COMPLETED")
            return undefined and is_function and in_history and not request.get("skippable")

        return self._first(conflicts)

    def _next_older(self, name: str) -> _Expected | None:
        """Return the next step in a step's fiber, if an earlier program recorded it."""
        fiber = _fiber(name)
        cursor = self._cursors.get(fiber, 0)
        found = self._first(lambda it: it.position >= cursor and _fiber(it.step.name) == fiber)
        return None if found and found.strict else found

    def _note_insertion(self, name: str) -> None:
        if older := self._next_older(name):
            earlier = self._insertions.get(key := (_shape(name), _shape(older.step.name)))
            if not earlier or earlier[1].step.name not in self._unvisited:
                self._insertions[key] = name, older

    def _replaced(self, name: str) -> _Expected | None:
        """Return the step that a similar new step has replaced earlier in the replay."""
        older = self._next_older(name)
        if not older or not (earlier := self._insertions.get((_shape(name), _shape(older.step.name)))):
            return None
        inserted, skipped = self._agent.steps.get(earlier[0]), earlier[1]
        if (
            skipped is older
            or skipped.step.name not in self._unvisited
            or (inserted and not inserted.has_outcome)
        ):
            return None
        fibers = ("", *ancestors(skipped.step.name))
        return skipped if any(self._cursors.get(fiber, 0) > skipped.position for fiber in fibers) else None
