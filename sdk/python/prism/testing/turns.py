"""Begins and ends the turns of the simulated cluster, by the rules of `crates/core/agents`."""

from __future__ import annotations

from ..agents.session import Json
from . import mailbox
from .records import AgentRecord, Message, TurnInfo, failure, label_of


def open_message(agent: AgentRecord) -> Message | None:
    """Return the message of the turn in progress."""
    step = agent.steps.get(agent.turn_receive or "")
    return step.message if step and not step.undelivered else None


def delays_upgrade(agent: AgentRecord) -> bool:
    """Return whether the current program must finish a turn. A program that is at fault may never."""
    return bool(open_message(agent)) and (not agent.is_resumable or agent.reason == "unknown_outcome")


def end(agent: AgentRecord, outcome: Json) -> None:
    """Record the turn in progress and answer its call. The caller then stashes."""
    if not (message := open_message(agent)):
        return
    error, prefix = outcome.get("error"), (agent.turn_receive or "").rpartition("/")[0] + "/"
    if message.call:
        reply = failure("step_failed", error["message"]) if error else {"result": outcome.get("result")}
        mailbox.end_call(agent, message.call, reply)
    steps = [label_of(name) for name in agent.steps if name.startswith(prefix) and name != agent.turn_receive]
    agent.turns.append(
        TurnInfo(
            number=agent.last_turn + 1,
            state="FAILED" if error else "COMPLETED",
            body=message.body,
            result=outcome.get("result"),
            error=error and error["message"],
            steps=steps,
        )
    )
    agent.turn_receive = None
