"""Performs the steps that Prism completes itself."""

from __future__ import annotations

from typing import Any

from ..agents.session import Json
from ..errors import ApiError
from . import mailbox
from .errors import Unsupported
from .records import AgentRecord, Step, Timer, check_name, failure, millis

KINDS = (
    *("sleep", "command", "job", "sweep", "send", "publish", "subscribe", "unsubscribe", "receive", "call"),
    *("reply", "approval", "spawn", "join", "cancel", "timer", "get", "set", "watch", "fork", "adopt"),
)
# These errors depend on other agents, so the journal records them.
_RECORDED = ("not_found", "wrong_state", "conflict", "circular_call", "adoption_conflict")
_RECORDED_BY_KIND = (("call", "invalid"), ("call", "forbidden"), ("send", "forbidden"), ("join", "forbidden"))


def perform(agent: AgentRecord, step: Step) -> None:
    """Start an action, and complete it unless it waits."""
    for noun in ("subject", "topic", "method"):
        check_name(noun, step.action.get(noun))
    now = agent.cluster.now
    limits = [step.request.get("timeout"), step.action.get("timeout")]
    if step.kind in ("job", "sweep", "call"):
        del limits[1]
    step.deadline = step.due = min((now + millis(it) for it in limits if it is not None), default=None)
    try:
        if step.kind in ("sleep", "receive", "call", "join", "watch", "approval", "job", "sweep"):
            _start_wait(agent, step)
        else:
            agent.conclude(step, {"result": _immediate(agent, step)})
    except ApiError as error:
        if error.reason not in _RECORDED and (step.kind, error.reason) not in _RECORDED_BY_KIND:
            raise
        agent.conclude(step, failure(error.reason, error.message))
    if step.due is not None and step.due <= now:
        time_out(agent, step)


def _start_wait(agent: AgentRecord, step: Step) -> None:
    cluster, action = agent.cluster, step.action
    if step.kind == "sleep":
        step.due = action["until"] if "until" in action else cluster.now + millis(action["for"])
    elif step.kind == "receive":
        if message := mailbox.oldest(agent, step):
            mailbox.take(agent, step, message)
        step.order = step.sequence or agent.next_sequence()
    elif step.kind == "call":
        callee = cluster.find_recipient(agent, action["to"])
        if action["method"] not in callee.queries:
            _check_cycle(agent, callee, "call")
        mailbox.start_call(callee, step.effect_key, action, (agent, step))
    elif step.kind == "join":
        if (other := cluster.find_recipient(agent, action["agent"])).is_finished:
            agent.conclude(step, join_outcome(other))
        else:
            _check_cycle(agent, other, "join")
    elif step.kind == "watch":
        cluster.notify_watcher(agent, step)


def _immediate(agent: AgentRecord, step: Step) -> Any:
    cluster, action, kind = agent.cluster, step.action, step.kind
    if kind == "get":
        return cluster.get_key(action["key"])
    if kind == "set":
        return cluster.set_key(action)
    if kind == "send":
        return {"id": send(agent, action)}
    if kind == "publish":
        return {"delivered": cluster.publish(agent.name, action["topic"], action["body"])}
    if kind == "reply":
        return {"delivered": mailbox.reply(agent, action)}
    if kind == "spawn":
        return {"name": _spawn(agent, action)}
    if kind == "fork":
        return {"name": cluster.forks.fork_self(agent, action)}
    if kind == "adopt":
        cluster.forks.adopt(agent, step)
    elif kind == "subscribe":
        agent.topics.add(action["topic"])
    elif kind == "unsubscribe":
        agent.topics.discard(action["topic"])
    elif kind == "timer":
        _set_timer(agent, action["name"], action["every"])
    elif action["agent"].startswith(f"{agent.name}/"):
        cluster.cancel(cluster.find(action["agent"]))
    else:
        raise ApiError(
            "forbidden", f"agent {agent.name} can cancel only its descendants, not {action['agent']}"
        )
    return None


def send(agent: AgentRecord, action: Json) -> str:
    """Send a message and return its ID."""
    to = agent.cluster.find_recipient(agent, action["to"])
    return str(mailbox.post(to, agent.name, action.get("subject"), action["body"]).id)


def _spawn(parent: AgentRecord, action: Json) -> str:
    name, agents = f"{parent.name}/{action['name']}", parent.cluster.agents
    if "command" in action:
        raise Unsupported(f"{name} runs another command; spawn an agent function or an actor instead")
    if parent.is_ending:
        raise ApiError("wrong_state", f"agent {parent.name} is {parent.phase} and cannot spawn a sub-agent")
    child = agents.setdefault(name, AgentRecord(parent.cluster, name, action.get("input"), parent, action))
    if child.origin != action:
        raise ApiError("conflict", f"agent {name} already exists with another program or input")
    return name


def _set_timer(agent: AgentRecord, name: str, interval: str | float | None) -> None:
    if interval is None:
        agent.timers.pop(name, None)
    elif (every := millis(interval)) < 100:
        raise ApiError("invalid", f'timer "{name}" repeats every {every}ms; use at least 100ms')
    elif name not in agent.timers or agent.timers[name].every != every:
        agent.timers[name] = Timer(every, agent.cluster.now + every)


def _check_cycle(caller: AgentRecord, target: AgentRecord, kind: str) -> None:
    paths = [[caller, target]]
    for path in paths:
        if path[-1] is caller:
            names = " -> ".join(agent.name for agent in path)
            raise ApiError(
                "circular_call", f"this {kind} would close the cycle {names}; send a message instead"
            )
        for step in path[-1].in_state("WAITING"):
            other = caller.cluster.agents.get(step.action.get("to") or step.action.get("agent", ""))
            waits = step.kind == kind and other and step.action.get("method") not in other.queries
            if other and waits and all(other is not known[-1] for known in paths):
                paths.append([*path, other])


def join_outcome(other: AgentRecord) -> Json:
    """Return the outcome of a `join` of a finished agent."""
    if other.phase == "COMPLETED":
        return {"result": other.result}
    return failure("step_failed", f"agent {other.name} is {other.phase}: {other.error}")


def answer(agent: AgentRecord, step: Step, outcome: str, by: str | None, comment: str | None) -> None:
    """End an approval."""
    agent.conclude(
        step, {"result": {"id": step.effect_key, "outcome": outcome, "by": by, "comment": comment}}
    )


def end_early(agent: AgentRecord, step: Step, outcome: Json) -> None:
    """Fail a step, and withdraw its call."""
    mailbox.drop_call(agent, step.effect_key)
    agent.conclude(step, outcome)


def time_out(agent: AgentRecord, step: Step) -> None:
    """End a waiting action at its deadline."""
    if step.set_aside and mailbox.oldest(agent, step):
        step.due = None  # The message came in time, and the program may still return for it.
    elif step.kind == "sleep":
        agent.conclude(step, {"result": None})
    elif step.kind == "approval":
        answer(agent, step, "expired", None, None)
    else:
        end_early(agent, step, failure("timeout", f"the {step.kind} timed out"))
