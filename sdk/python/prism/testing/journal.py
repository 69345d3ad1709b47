"""Begins, finishes, cancels and drops an agent's steps. A result of `None` holds the call."""

from __future__ import annotations

import hashlib
from typing import Any

from .._columns import decode_copy
from .._json import dumps
from ..agents.history import ancestors
from ..agents.session import FINISHED, VALUE_BYTES_MAX, Json
from ..agents.state_changes import apply_changes
from ..errors import ApiError
from . import actions, mailbox, turns
from .errors import Unsupported
from .records import LOCAL_KINDS, AgentRecord, Message, Step, check_name, failure, millis, shape_of

_TIMEOUT_GRACE_MS = 2000
# The results of skipped actions, which the SDKs decode.
_SKIPPED_RESULTS = {
    "send": {"id": ""},
    "publish": {"delivered": 0},
    "reply": {"delivered": False},
    **{kind: {"ok": False, "version": 0, "value": None} for kind in ("get", "set")},
}


def kind_of(request: Json) -> str:
    """Return the kind of the step that a request describes."""
    return next((kind for kind in actions.KINDS if kind in request), "local")


def begin(agent: AgentRecord, request: Json) -> Step | None:
    """Begin a step, or return the recorded one."""
    name, kind, cleanup = request["name"], kind_of(request), bool(request.get("cleanup"))
    step = agent.steps.get(name)
    if request.get("turn"):
        agent.turn_receive = name
    if not step and not cleanup and agent.is_below_withdrawn(name):
        withdraw(agent, step := agent.steps.setdefault(name, _new_step(agent, request)))
    if step and step.withdrawn and step.has_outcome:
        return step
    if step and step.input not in (None, (request.get("input"), request.get(kind))):
        message = f'step "{name}" is already recorded with different input'
        agent.park("input_changed", message, step)
        raise ApiError("input_changed", message)
    if step and step.state == "RUNNING":
        if request.get("token") != step.request.get("token"):
            raise ApiError("step_in_progress", f'step "{name}" is already running')
        return step
    if not (step and step.has_outcome):
        agent.check_not_cancelled(cleanup)
        if agent.is_shared_cleanup(name):
            agent.cluster.end(agent, "CANCELLED")
            return None
    if not step or not (step.has_outcome or step.state == "WAITING" or (step.due or 0) > agent.cluster.now):
        if not agent.needs_run or (request.get("writes") and agent.writer()):
            return None
        step = _attempt(agent, step or _new_step(agent, request), request)
    if not request.get("peek"):
        mailbox.revive(agent, step)
        step.undelivered = False
    return step


def _new_step(agent: AgentRecord, request: Json) -> Step:
    name = request["name"]
    check_name("step name", name)
    if len(agent.steps) >= agent.steps_max:
        raise ApiError(
            "journal_full", f"agent {agent.name} has {agent.steps_max} steps in its journal; call stash"
        )
    identity = [agent.name, name, *map(agent.stash_number, ancestors(name))]
    key = hashlib.sha256(repr(identity).encode()).hexdigest()[:26].upper()
    stash = agent.stash_number(name.rpartition("/")[0])
    step = Step(name, kind_of(request), key, stash, agent.cluster.now, agent.sequence, agent.epoch, request)
    step.skippable = bool(request.get("skippable") or request.get("patch"))
    return step


def _attempt(agent: AgentRecord, step: Step, request: Json) -> Step:
    step.request, step.kind, step.error = request, kind_of(request), None
    step.sequence = step.finished = None
    step.input = request.get("input"), request.get(step.kind)
    if request.get("patch"):
        is_old = agent.replay and agent.replay.has_older_history(step.name.rpartition("/")[0])
        agent.conclude(step, {"result": not is_old})
    elif request.get("skip"):
        result = agent.skipped[shape_of(step.name)]
        agent.conclude(step, {"result": _SKIPPED_RESULTS.get(step.kind) if result is None else result})
    elif not step.attempt and (refusal := agent.cluster.forks.refusal_after_adoption(agent, step)):
        agent.conclude(step, refusal)
    elif step.kind in LOCAL_KINDS:
        limit = request.get("timeout")
        step.due = None if limit is None else agent.cluster.now + millis(limit) + _TIMEOUT_GRACE_MS
        step.state, step.used_attempts = "RUNNING", step.used_attempts + 1
    else:
        step.state = "WAITING"
        actions.perform(agent, step)
        agent.progressed = True
    step.attempt += 1
    agent.active[step] = None
    return agent.steps.setdefault(step.name, step)


def require(agent: AgentRecord, name: str) -> Step:
    """Return a step that a call names."""
    if name not in agent.steps:
        raise ApiError("not_found", f'step "{name}" has not begun, or a stash dropped it')
    return agent.steps[name]


def wait(agent: AgentRecord, body: Json) -> Step | None:
    """Return the step that finished first."""
    if body.get("peek"):
        steps = [agent.steps[name] for name in body["steps"] if name in agent.steps]
        steps = steps or [require(agent, body["steps"][0])]
        return min((s for s in steps if s.has_outcome), key=lambda s: s.rank[1], default=steps[0])
    steps = [require(agent, name) for name in body["steps"]]
    if winner := mailbox.race(agent, steps):
        winner.undelivered = False
    else:
        agent.check_not_cancelled(any(step.cleanup for step in steps))
    return winner


def finish(agent: AgentRecord, body: Json) -> Step:
    """Record an attempt's outcome, with its key writes and messages."""
    step, error = require(agent, body["name"]), body.get("error")
    delay_min = millis((error or {}).get("retry_after", 0))
    if step.state == "RUNNING":
        _commit_writes(agent, body)
        for work in body.get("outside_work", ()):
            agent.outside_work.pop(work["key"], None)
            if "description" in work:
                agent.outside_work[work["key"]] = {**work, "fiber": step.name.rpartition("/")[0]}
        if error:
            reported = failure("timeout" if error.get("timed_out") else "step_failed", error["message"])
            reported["error"]["kind"] = error.get("kind")
            if error.get("retry", True):
                retry_later(agent, step, reported, delay_min)
            else:
                agent.conclude(step, reported)
        else:
            agent.conclude(step, {"result": body["result"]})
        agent.progressed = True
    charge(agent, body.get("usage") or {})
    return step


def _commit_writes(agent: AgentRecord, body: Json) -> None:
    cluster, writes, messages = agent.cluster, body.get("set", []), body.get("send", [])
    for write in writes:
        if write.get("if_version") not in (None, version := cluster.get_key(write["key"])["version"]):
            raise ApiError(
                "conflict", f'key "{write["key"]}" is at version {version}, so nothing was recorded'
            )
    for message in messages:
        check_name("subject", message.get("subject"))
        if not (to := cluster.find_recipient(agent, message["to"])).takes_mail:
            raise ApiError("wrong_state", f"agent {to.name} is {to.phase} and cannot receive messages")
    for write in writes:
        cluster.set_key(write)
    for message in messages:
        actions.send(agent, message)


def charge(agent: AgentRecord, usage: Json) -> None:
    """Add usage to an agent and its ancestors."""
    for unit, amount in usage.items():
        agent.usage[unit] += amount
        if agent.usage[unit] >= (agent.origin.get("budget") or {}).get(unit, float("inf")):
            raise Unsupported(f"agent {agent.name} reached its budget for {unit}, which would pause it")
    if agent.parent:
        charge(agent.parent, usage)


def retry_later(agent: AgentRecord, step: Step, outcome: Json, delay_min: int = 0) -> None:
    """Handle an attempt that stopped with an error."""
    request = step.request
    if outcome["error"]["code"] != "timeout" or request.get("on_crash") == "retry":
        backoff = request.get("backoff") or {}
        first = millis(backoff.get("initial", 0.5))
        longest = millis(backoff["max"]) if "max" in backoff else max(first, 30_000)
        delay = min(first * backoff.get("factor", 2) ** min(step.used_attempts - 1, 64), longest)
        _fail_attempt(agent, step, outcome, agent.cluster.now + max(round(delay), delay_min))
    elif request.get("on_exhausted") == "raise":
        agent.conclude(step, outcome)
    else:
        step.state, step.error, step.due = "UNKNOWN", outcome["error"], None
        agent.park("unknown_outcome", f'step "{step.name}" timed out, but may have taken effect', step)


def _fail_attempt(agent: AgentRecord, step: Step, outcome: Json, due: int | None) -> None:
    if step.used_attempts < step.request.get("max_attempts", 3):
        step.state, step.error, step.due = "RETRYING", outcome["error"], due
        return
    agent.conclude(step, outcome)
    if step.request.get("on_exhausted") != "raise":
        message = f'step "{step.name}" failed on attempt {step.attempt}: {outcome["error"]["message"]}'
        agent.park("attempts_exhausted", message, step)


def interrupt(agent: AgentRecord, step: Step) -> None:
    """Handle a step that was running when its process died."""
    lost = failure("lost", "the process stopped during the step")
    if step.due is not None and step.due <= agent.cluster.now:
        retry_later(agent, step, failure("timeout", "the attempt timed out, so Prism ended its run"))
    elif step.request.get("on_crash") == "retry":
        _fail_attempt(agent, step, lost, None)
    else:
        step.state, step.error, step.due = "UNKNOWN", lost["error"], None
        message = f'the process stopped during step "{step.name}", so its outcome is unknown'
        agent.park("unknown_outcome", message, step)


def cancel_steps(agent: AgentRecord, body: Json) -> None:
    """Cancel steps or a fiber, and the unfinished work below them."""
    roots = [*body.get("steps", ()), *([f"{body['fiber']}/"] if body.get("fiber") else [])]
    unread = []
    for root in roots:
        if root not in agent.steps:
            agent.steps[root] = _new_step(agent, {"name": root})
        prefix = root.rstrip("/") + "/"
        for step in agent.steps.values():
            unused = step.state not in FINISHED or (step.undelivered and step.message)
            if step.name == root or (step.name.startswith(prefix) and unused and not step.cleanup):
                unread.append(withdraw(agent, step))
    mailbox.give_back(agent, unread)
    charge(agent, body.get("usage") or {})


def withdraw(agent: AgentRecord, step: Step) -> Message | None:
    """Cancel a step at the program's request, and return the message that it held."""
    if step.state == "CANCELLED" or step.blocked:
        return None
    rank, message = step.rank if step.state in FINISHED else None, step.message
    actions.end_early(agent, step, failure("step_cancelled", "the program cancelled this step"))
    step.state, step.undelivered, step.special_rank, step.message = "CANCELLED", False, rank, None
    return message


def stash(agent: AgentRecord, body: Json) -> None:
    """Save a fiber's state, and drop the steps and stashes that it replaces."""
    prefix, state = body["fiber"] and f"{body['fiber']}/", body.get("state")
    if "changes" in body:
        # The copy leaves the state alone if the stash is refused.
        state = decode_copy(Any, agent.stashes.get(body["fiber"], {"state": {}})["state"])
        apply_changes(state, body["changes"])
        if (size := len(dumps(state))) > VALUE_BYTES_MAX:
            raise ApiError("too_large", f"the state has {size} bytes; keep data above 16 MiB in a file")
    ends_turn = "turn" in body and turns.open_message(agent)
    if ends_turn:
        if "error" not in body["turn"]:
            agent.cluster.forks.check_adoption(agent, body["turn"])
        turns.end(agent, body["turn"])
        for step in agent.cluster.forks.open_calls(agent):
            withdraw(agent, step)
    for step in [step for step in agent.steps.values() if step.name.startswith(prefix)]:
        if step.is_final and not (step.undelivered or step.name in (prefix, *body.get("keep", ()))):
            del agent.steps[step.name]
        step.skippable = True
    agent.stashes = {fiber: saved for fiber, saved in agent.stashes.items() if not fiber.startswith(prefix)}
    agent.stashes[body["fiber"]] = {"number": body["number"], "state": state}
    agent.progressed = True
    if ends_turn:
        agent.cluster.forks.end_turn(agent, body["fiber"], succeeded="error" not in body["turn"])
