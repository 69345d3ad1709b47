"""Keeps fork points and creates forks, by the rules of `crates/core/agents`."""

from __future__ import annotations

import copy
import re
from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ..agents.program import Entry
from ..agents.session import FINISHED, Json
from ..errors import ApiError
from . import turns
from .files import SavedFiles
from .records import LOCAL_KINDS, AgentRecord, Step, Timer, failure

if TYPE_CHECKING:
    from .simulation import Simulation

_POINTS_KEPT = 100
_TURN_FORKS_MAX = 100


@dataclass
class ForkPoint:
    """An agent between two turns. `obstacle` says why no fork can start here."""

    turn: int
    entry: Entry
    epoch: int
    stashes: dict[str, Json]
    steps: list[Step]
    files: SavedFiles
    timers: dict[str, int]
    topics: set[str]
    obstacle: str | None


@dataclass
class _Ledger:
    points: dict[int, ForkPoint] = field(default_factory=dict)
    # The forks of the open turn with the files that they started from, and the adopted one with its action.
    forks: dict[AgentRecord, SavedFiles] = field(default_factory=dict)
    adoption: tuple[AgentRecord, Json] | None = None


class Forks:
    """The fork points and the forks of all agents."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._ledgers: defaultdict[AgentRecord, _Ledger] = defaultdict(_Ledger)

    def fork(
        self, original: AgentRecord, name: str, at: int | None, entry: Entry | None, keeps_triggers: bool
    ) -> AgentRecord:
        """Create a top-level fork."""
        turn = original.last_turn if at is None else at
        if not (point := self._ledgers[original].points.get(turn)):
            raise ApiError("not_found", f"agent {original.name} has no fork point after turn {turn}")
        environ = self._simulation.programs[original].environ
        if name.rpartition("/")[0] != (expected := environ.get("PRISM_AGENT_TYPE", "")):
            rule = f"name it {expected}/KEY" if expected else "use a name without /"
            raise ApiError("invalid", f"a fork of {original.name} cannot be called {name}; {rule}")
        fork = AgentRecord(original.cluster, name, original.input)
        self._copy(original, fork, point)
        if entry:
            self._simulation.programs[fork].entry, fork.epoch = entry, fork.epoch + 1
        if keeps_triggers:
            fork.topics = set(point.topics)
            fork.timers = {
                name: Timer(every, fork.cluster.now + every) for name, every in point.timers.items()
            }
        return fork

    def fork_self(self, agent: AgentRecord, action: Json) -> str:
        """Perform a `fork` action."""
        ledger, segment = self._ledgers[agent], f"t{agent.last_turn + 1}-{action['name']}"
        if not turns.open_message(agent):
            raise ApiError("wrong_state", "an agent can fork itself only inside a turn")
        if not re.fullmatch(r"[a-z0-9-]{1,62}[a-z0-9]", segment):
            raise ApiError("invalid", f"invalid fork name {action['name']!r}; use a-z, 0-9 and -")
        if len(ledger.forks) >= _TURN_FORKS_MAX:
            raise ApiError("limit_reached", f"a turn can have at most {_TURN_FORKS_MAX} forks")
        point = self._capture(agent, (agent.turn_receive or "").rpartition("/")[0] + "/")
        fork = AgentRecord(agent.cluster, f"{agent.name}/{segment}", agent.input, agent, action)
        self._copy(agent, fork, point)
        ledger.forks[fork] = point.files
        return fork.name

    def adopt(self, agent: AgentRecord, step: Step) -> None:
        """Perform an `adopt` action."""
        fork, ledger = agent.cluster.find(step.action["fork"]), self._ledgers[agent]
        if fork not in ledger.forks:
            raise ApiError("wrong_state", f"{fork.name} is no fork of the open turn of {agent.name}")
        _check_settled(fork)
        if not step.action.get("overwrite_files"):
            self._check_unchanged(agent, fork)
            _check_no_writer(agent, step)
        ledger.adoption = fork, step.action

    def check_adoption(self, agent: AgentRecord, outcome: Json) -> None:
        """Refuse to complete a turn whose adoption has become impossible, or would lose its work."""
        if not (adoption := self._ledgers[agent].adoption):
            return
        fork, action = adoption
        _check_settled(fork)
        if action.get("state") and outcome.get("changed_state"):
            raise ApiError(
                "adoption_conflict",
                f"agent {agent.name} has changed its state in this turn, and adopting the state of "
                f"{fork.name} would lose the change; make it in the fork, or pass `state: false`",
            )
        if not action.get("overwrite_files"):
            self._check_unchanged(agent, fork)

    def refusal_after_adoption(self, agent: AgentRecord, step: Step) -> Json | None:
        """Return the failure of a new step that would use the files which an adoption is about to replace."""
        is_in_turn = step.name.startswith((agent.turn_receive or "").rpartition("/")[0] + "/")
        if not (self._ledgers[agent].adoption and is_in_turn) or step.cleanup:
            return None
        if step.kind == "fork":
            remedy = "fork in a later turn"
        elif _may_write(step):
            remedy = "run it in the fork or in a later turn, or declare `writes: false` if it uses no files"
        else:
            return None
        return failure(
            "adoption_conflict",
            f'step "{step.name}" cannot follow `adopt`, because the fork\'s files arrive only when the '
            f"turn ends; {remedy}",
        )

    def _check_unchanged(self, agent: AgentRecord, fork: AgentRecord) -> None:
        if self._simulation.programs[agent].directory.saved != self._ledgers[agent].forks[fork]:
            raise ApiError(
                "adoption_conflict",
                f"agent {agent.name} has changed its files since it created {fork.name}, and adopting that "
                "fork would lose the changes; make them before `fork` or in the fork, or pass "
                "`overwrite_files` to discard them",
            )

    def check_recipient(self, sender: AgentRecord, name: str) -> None:
        """Keep a fork and its sub-agents from reaching the agent whose key they have."""
        environ = self._simulation.programs[sender].environ
        keyed, own = [environ.get("PRISM_AGENT_TYPE"), environ.get("PRISM_AGENT_KEY")], sender.name.split("/")
        if name.split("/")[:2] == keyed != own[:2]:
            raise ApiError(
                "forbidden",
                f"fork {own[0]}/{own[1]} has the key of {keyed[0]}/{keyed[1]}, and cannot reach that agent "
                "or its sub-agents; build the program's own address from its name, not from its key",
            )

    def open_calls(self, agent: AgentRecord) -> list[Step]:
        """Return the calls that the forks of the open turn have not answered."""
        forks = {fork.name for fork in self._ledgers[agent].forks}
        calls = [step for step in agent.steps.values() if (step.kind, step.state) == ("call", "WAITING")]
        return [call for call in calls if call.action["to"] in forks]

    def end_turn(self, agent: AgentRecord, fiber: str, *, succeeded: bool) -> None:
        """Apply the adoption of the turn that has just stashed, cancel its forks and keep a point."""
        ledger, programs = self._ledgers[agent], self._simulation.programs
        if ledger.adoption and succeeded:
            fork, action = ledger.adoption
            if action.get("state"):
                agent.stashes[fiber] = {**agent.stashes[fiber], "state": fork.stashes[fiber]["state"]}
            programs[agent].directory.saved = programs[fork].directory.saved
            self._simulation.processes[agent].group.kill()
        for fork in ledger.forks:
            if turns.open_message(fork) or fork.is_ending:
                agent.cluster.cancel(fork, "parent_finished")
            else:
                message = "the turn that created this fork has ended"
                agent.cluster.end(fork, "CANCELLED", "parent_finished", message)
        ledger.forks, ledger.adoption = {}, None
        if not agent.parent:
            ledger.points[agent.last_turn] = self._capture(agent, None)
            ledger.points.pop(agent.last_turn - _POINTS_KEPT, None)

    def _capture(self, agent: AgentRecord, open_prefix: str | None) -> ForkPoint:
        def is_kept(name: str) -> bool:
            return not (open_prefix and name.startswith(open_prefix))

        program = self._simulation.programs[agent]
        steps = [copy.copy(step) for step in agent.steps.values() if is_kept(step.name)]
        children = [it for it in agent.cluster.agents.values() if it.parent is agent and not it.is_fork]
        obstacles = [f"its sub-agent {it.name} was active" for it in children if not it.is_finished]
        obstacles += [f'step "{step.name}" was unfinished' for step in steps if _is_pending(step)]
        return ForkPoint(
            turn=agent.last_turn,
            entry=program.entry,
            epoch=agent.epoch,
            stashes={fiber: stash for fiber, stash in agent.stashes.items() if is_kept(fiber)},
            steps=steps,
            files=program.directory.saved,
            timers={name: timer.every for name, timer in agent.timers.items()},
            topics=set(agent.topics),
            obstacle=next(iter(obstacles), None),
        )

    def _copy(self, original: AgentRecord, fork: AgentRecord, point: ForkPoint) -> None:
        if point.obstacle:
            raise ApiError("wrong_state", f"agent {original.name} cannot be forked, because {point.obstacle}")
        if fork.cluster.agents.setdefault(fork.name, fork) is not fork:
            raise ApiError("conflict", f"agent {fork.name} already exists; give each fork its own name")
        fork.is_fork, fork.turns_before = True, point.turn
        fork.epoch, fork.sequence, fork.queries = point.epoch, original.sequence, list(original.queries)
        fork.stashes = dict(point.stashes)
        fork.steps = {step.name: copy.copy(step) for step in point.steps}
        fork.active = dict.fromkeys(fork.steps.values())
        environ = {"PRISM_AGENT_ORIGINAL": original.name, **self._simulation.programs[original].environ}
        self._simulation.add_program(fork, point.entry, environ)
        self._simulation.programs[fork].directory.saved = point.files


def _is_pending(step: Step) -> bool:
    return not (step.is_final or step.set_aside) or bool(step.undelivered and step.message)


def _may_write(step: Step) -> bool:
    return step.kind in LOCAL_KINDS and step.request.get("writes") is not False


def _check_no_writer(agent: AgentRecord, adopt: Step) -> None:
    for step in agent.steps.values():
        if _may_write(step) and step.state not in FINISHED and not adopt.name.startswith(f"{step.name}/"):
            raise ApiError(
                "adoption_conflict",
                f'step "{step.name}" may still write files, which the fork\'s would replace; '
                "wait for it before `adopt`, or declare `writes: false`",
            )


def _check_settled(fork: AgentRecord) -> None:
    if fork.is_ending:
        raise ApiError("wrong_state", f"fork {fork.name} is {fork.phase} and cannot be adopted")
    if turns.open_message(fork) or not fork.turns:
        raise ApiError(
            "wrong_state",
            f"fork {fork.name} cannot be adopted before it has finished its turn; wait for its reply",
        )
