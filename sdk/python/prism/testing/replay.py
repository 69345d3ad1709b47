"""Detects divergence by the rules of `crates/core/agents/src/replay`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from ..agents.history import ancestors
from ..agents.session import Json
from .journal import kind_of
from .records import AgentRecord, Step, label_of, shape_of


class Divergence(NamedTuple):
    """Why a call is held. `added_step` is set if it only adds a step to an old turn."""

    message: str
    added_step: str | None = None


class _Expected(NamedTuple):
    position: int
    step: Step
    # Whether the current program recorded the step.
    strict: bool
    # Whether the step marks the end of the history.
    last: bool


def _fiber(name: str) -> str:
    return name.rpartition("/")[0]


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
        # The position of the latest `receive` whose message the run has replayed.
        self._last_message = -1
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
                if found.step.message:
                    self._last_message = max(self._last_message, found.position)
                del self._unvisited[name]

    def _below(self, fiber: str | None) -> list[str]:
        return [name for name in self._unvisited if fiber and name.startswith(f"{fiber}/")]

    def check(self, call: str, body: Json) -> Divergence | None:
        """Note a call. If it conflicts with a step that is not replayed yet, describe the divergence."""
        found, action = None, ""
        if call == "step":
            self.visit([body["name"]])
            if self._is_exempt(body):
                return None
            found, action = self._check_step(body), f'requested the new step "{body["name"]}"'
            if not found and self._is_in_old_turn(body):
                return self._check_addition(body)
        elif call == "wait":
            self.visit(body["steps"])
        elif call == "cancel_steps":
            self.visit([*body.get("steps", ()), *self._below(body.get("fiber"))])
            ahead = self._ahead()
            for name in body.get("steps", ()):
                if ahead and self._was_read_before(name, ahead.step):
                    found, action = ahead, f'tried to cancel step "{name}"'
        elif call == "stash":
            if "turn" in body:  # An older SDK answered the call with a step.
                self.visit(
                    [it for it in self._below(body["fiber"]) if self._unvisited[it].step.kind == "reply"]
                )
            below, action = self._below(body["fiber"]), f'tried to stash fiber "{body["fiber"]}"'
            if below and self._ahead():
                found = self._unvisited[below[0]]
            else:
                self.visit(below)
        elif call == "complete":
            found, action = self._first(lambda it: it.strict), "tried to complete"
        if not found or self._agent.is_ending:
            return None
        return Divergence(
            f'the replay diverged: the program {action} instead of replaying step "{found.step.name}"'
        )

    def _is_in_old_turn(self, request: Json) -> bool:
        """Return whether a new step comes between two recorded receives."""
        if self._last_message < 0 or request.get("skippable") or request.get("cleanup"):
            return False
        later = self._first(lambda it: it.step.kind == "receive" and it.position > self._last_message)
        return bool(later and self._ahead()) and not self._agent.is_ending

    def _check_addition(self, request: Json) -> Divergence | None:
        name = request["name"]
        if shape_of(name) in self._agent.skipped:
            request["skip"] = True
            return None
        advice = "resume with skip or accept_divergence"
        return Divergence(f'the upgrade adds step "{name}" to a turn that has finished; {advice}', name)

    def _was_read_before(self, name: str, later: Step) -> bool:
        step = self._agent.steps.get(name)
        if not step or not step.has_outcome or step.withdrawn or step.undelivered or step.skippable:
            return False
        return (step.sequence or 0) <= later.begun_after

    def _is_exempt(self, request: Json) -> bool:
        """Return whether a step is not new, has no effect, or is free to leave the recorded path."""
        agent, name = self._agent, request["name"]
        if not self._unvisited or name in agent.steps or request.get("patch"):
            return True
        if (request.get("skippable") and "sleep" in request) or agent.is_below_withdrawn(name):
            return True
        return any(step.state == "RUNNING" for step in agent.enclosing_steps(name))

    def _check_step(self, request: Json) -> _Expected | None:
        name, skippable, found = request["name"], request.get("skippable"), self._conflict(request)
        if not (found or skippable or request.get("cleanup")) and not (found := self._replaced(name)):
            self._note_insertion(name)
        return found

    def _conflict(self, request: Json) -> _Expected | None:
        """Find a recorded step whose effect the new step might repeat or replace."""
        name, kind = request["name"], kind_of(request)
        shape, label, given = shape_of(name), label_of(name), (request.get("input"), request.get(kind))
        defined = set(map(label_of, request.get("defined", ())))
        in_history = self._ahead() or self._fiber_ends.get(_fiber(name)) in self._unvisited

        def conflicts(expected: _Expected) -> object:
            old = expected.step
            if expected.strict or shape_of(old.name) == shape:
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
            earlier = self._insertions.get(key := (shape_of(name), shape_of(older.step.name)))
            if not earlier or earlier[1].step.name not in self._unvisited:
                self._insertions[key] = name, older

    def _replaced(self, name: str) -> _Expected | None:
        """Return the step that a similar new step has replaced earlier in the replay."""
        older = self._next_older(name)
        if not older or not (earlier := self._insertions.get((shape_of(name), shape_of(older.step.name)))):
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
