"""Starts and ends runs, and resumes agents that have stopped."""

from __future__ import annotations

from ..agents.session import Json
from ..errors import ApiError
from . import journal, mailbox, turns
from .records import AgentRecord, Step, failure, shape_of
from .replay import Replay

_FAILED_STARTS_MAX = 5
_EXTRA_STEPS = 1000


def open_run(agent: AgentRecord) -> None:
    """Prepare for a new process."""
    agent.fence, agent.progressed, agent.replay = agent.fence + 1, False, Replay(agent)
    agent.must_restart = False


def end_run(agent: AgentRecord, crash: str | None = None) -> None:
    """Note that the process is gone. `crash` describes an exit that Prism did not ask for."""
    if crash and agent.phase == "CANCELLING":
        agent.cluster.end(agent, "CANCELLED")
    for step in agent.in_state("RUNNING"):
        journal.interrupt(agent, step)
    agent.failed_starts = agent.failed_starts + 1 if crash and not agent.progressed else 0
    if agent.failed_starts >= _FAILED_STARTS_MAX:
        agent.park("crash_loop", f"the process failed {agent.failed_starts} times without progress: {crash}")


def fail(agent: AgentRecord, message: str, name: str | None) -> None:
    """Fail an agent, and mark the step that a resume retries."""
    last = max(agent.steps.values(), key=lambda step: step.sequence or 0, default=None)
    step = agent.steps.get(name) if name else last
    if step and not agent.is_ending and (step.state == "FAILED" or (name and step.withdrawn)):
        # These steps may have handled the failure, and the retry may succeed.
        for later in agent.steps.values():
            later.skippable |= later.begun_after >= (step.sequence or 0)
        cut_short = step.withdrawn or (step.error or {}).get("code") == "timeout"
        at_most_once = step.kind == "local" and step.request.get("on_crash") != "retry"
        step.blocked = "unknown_outcome" if cut_short and at_most_once and step.attempt else "program_failed"
    agent.cluster.end(agent, "FAILED", "program_failed", message)


def upgrade(agent: AgentRecord) -> None:
    """Note that the program has changed."""
    agent.epoch, agent.failed_starts = agent.epoch + 1, 0
    agent.added_step, agent.skipped = None, {}
    for step in agent.steps.values():
        if step.blocked == "input_changed":
            step.blocked = None


def resume(agent: AgentRecord, decision: Json | None, accept_divergence: bool) -> None:
    """Activate an agent. `decision` has `retry`, `fail`, `skip_turn`, `skip` or `result`."""
    if not agent.is_resumable:
        raise ApiError("wrong_state", f"agent {agent.name} is neither parked nor failed")
    is_full = len(agent.steps) >= agent.steps_max
    if decision and "skip" in decision:
        _skip_added_step(agent, decision.get("result"))
    elif decision and "skip_turn" in decision:
        _skip_turn(agent)
    else:
        _decide(agent, decision, accept_divergence)
    if is_full:
        agent.steps_max += _EXTRA_STEPS
    agent.phase, agent.reason, agent.error, agent.failed_starts = "ACTIVE", None, None, 0
    agent.added_step = None


def _skip_added_step(agent: AgentRecord, result: object) -> None:
    if not agent.added_step:
        raise ApiError("wrong_state", f"agent {agent.name} is not parked for a step that an upgrade added")
    agent.skipped[shape_of(agent.added_step)] = result


def _skip_turn(agent: AgentRecord) -> None:
    if not turns.open_message(agent):
        raise ApiError("wrong_state", f"agent {agent.name} has no turn in progress")
    fiber = (agent.turn_receive or "").rpartition("/")[0]
    for step in [step for step in agent.steps.values() if step.name.startswith(f"{fiber}/")]:
        step.blocked, step.undelivered = None, False
        if not step.is_final:
            journal.withdraw(agent, step)
    outcome = {"error": {"message": "an operator skipped this turn"}}
    number = agent.stash_number(fiber) + 1
    journal.stash(agent, {"fiber": fiber, "number": number, "changes": [], "turn": outcome})


def _decide(agent: AgentRecord, decision: Json | None, accept_divergence: bool) -> None:
    if accept_divergence and agent.reason != "diverged":
        raise ApiError("wrong_state", f"agent {agent.name} has no divergence to accept")
    blocked = [step for step in agent.steps.values() if step.blocked]
    if not decision and any(step.blocked in ("unknown_outcome", "input_changed") for step in blocked):
        raise ApiError("invalid", f"{agent.error}; resume with retry, result or fail")
    if decision and "result" in decision and len(blocked) != 1:
        raise ApiError("invalid", f"{len(blocked)} steps need a decision, and a result needs exactly one")
    for step in blocked:
        _resolve(agent, step, decision or {"retry": True})
    if accept_divergence:
        for step in agent.steps.values():
            step.skippable = True
            if step.kind == "receive" and (step.state == "WAITING" or step.undelivered):
                mailbox.give_back(agent, [mailbox.set_aside(step, (step.lost_to[0], step.lost_to[1] + 1))])
        agent.epoch += 1


def _resolve(agent: AgentRecord, step: Step, decision: Json) -> None:
    if step.blocked == "input_changed":
        step.input, step.effect_key = None, step.effect_key[::-1]
    step.blocked = None
    if "result" in decision:
        agent.conclude(step, decision)
    elif "retry" in decision:
        step.state, step.used_attempts, step.undelivered = "RETRYING", 0, False
        step.due = step.sequence = agent.active[step] = None
    elif step.state != "FAILED":
        agent.conclude(step, failure("step_failed", "an operator failed this step"))
