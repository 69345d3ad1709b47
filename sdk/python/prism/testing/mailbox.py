"""Messages, calls, and the races in which a `receive` gives its message back."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from ..agents.session import Json
from ..errors import ApiError
from .records import AgentRecord, Call, Message, Rank, Step, check_name, failure, millis
from .schemas import check_call, reply_problem

_MAILBOX_MAX = 1000


def post(
    to: AgentRecord, sender: str | None, subject: str | None, body: Any, call: str | None = None
) -> Message:
    """Give a message to the earliest matching `receive`, or else to the mailbox."""
    check_name("subject", subject)
    if to.is_finished if call else not to.takes_mail:
        raise ApiError("wrong_state", f"agent {to.name} is {to.phase} and cannot receive messages")
    message = Message(to.sequence + 1, sender, subject, body, call)
    if len(to.mailbox) >= _MAILBOX_MAX and not _receiver(to, message):
        raise ApiError("mailbox_full", f"agent {to.name} has {_MAILBOX_MAX} unread messages")
    to.next_sequence()
    offer(to, [message])
    return message


def offer(agent: AgentRecord, messages: Iterable[Message | None]) -> None:
    """Deliver messages, or put them in their places in the mailbox."""
    for message in sorted(filter(None, messages), key=lambda message: message.id):
        if step := _receiver(agent, message):
            take(agent, step, message)
        else:
            agent.mailbox.append(message)
    agent.mailbox.sort(key=lambda message: message.id)


def give_back(agent: AgentRecord, messages: Iterable[Message | None]) -> None:
    """Offer unread messages again, except calls that have ended."""
    offer(agent, [it for it in messages if it and (not it.call or it.call in agent.cluster.calls)])


def _accepts(agent: AgentRecord, step: Step, message: Message) -> bool:
    return step.action.get("subject") in (None, message.subject) and not agent.is_query(message)


def _receiver(agent: AgentRecord, message: Message) -> Step | None:
    waiting = (step for step in agent.in_state("WAITING") if step.kind == "receive" and not step.set_aside)
    return min((s for s in waiting if _accepts(agent, s, message)), key=lambda s: s.order, default=None)


def oldest(agent: AgentRecord, step: Step) -> Message | None:
    """Return the message in the mailbox that a `receive` would take."""
    return next((message for message in agent.mailbox if _accepts(agent, step, message)), None)


def take(agent: AgentRecord, step: Step, message: Message) -> None:
    """Complete a `receive`."""
    if message in agent.mailbox:
        agent.mailbox.remove(message)
    step.message = message
    agent.conclude(step, {"result": message.view()})


def race(agent: AgentRecord, steps: list[Step]) -> Step | None:
    """Return the step that finished first, and set aside the receives that lost."""
    receives = sorted((step for step in steps if _can_lose(step)), key=lambda step: step.order)
    winner = min((step for step in steps if step.has_outcome), key=lambda step: step.rank, default=None)
    held = min((step.message.id for step in receives if step.message), default=float("inf"))
    arrivals = [
        (max(message.id, step.lost_to[0]), message.id, index)
        for index, step in enumerate(receives)
        if step.set_aside and (message := oldest(agent, step)) and message.id < held
    ]
    if arrivals and (not winner or min(arrivals)[0] < winner.rank[0]):
        revive(agent, winner := receives[min(arrivals)[2]])
    if winner:
        give_back(agent, [set_aside(step, winner.rank) for step in receives if step is not winner])
        return winner
    for step in receives:
        revive(agent, step)
    return None


def _can_lose(step: Step) -> bool:
    return step.kind == "receive" and (step.state == "WAITING" or step.undelivered)


def set_aside(step: Step, winner: Rank) -> Message | None:
    """Stop a `receive` from taking messages, and return the one that it held."""
    if step.lost_to >= winner:
        return None
    message, step.message, step.lost_to = step.message, None, winner
    if message:
        step.state, step.due, step.undelivered = "WAITING", step.deadline, False
        step.result = step.sequence = step.finished = step.special_rank = None
    step.set_aside = step.state == "WAITING"
    return message


def reclaim_queries(agent: AgentRecord) -> None:
    """Take read-only calls back from unread `receive` steps, which the run's history lists as finished."""
    for step in agent.steps.values():
        if step.undelivered and step.message and agent.is_query(step.message) and not agent.is_ending:
            give_back(agent, [set_aside(step, (step.lost_to[0], step.lost_to[1] + 1))])
            agent.must_restart = True


def revive(agent: AgentRecord, step: Step) -> None:
    """Let a `receive` that was set aside take a message."""
    if step.set_aside and step.state == "WAITING":
        step.set_aside, step.due = False, step.deadline
        if message := oldest(agent, step):
            take(agent, step, message)
            step.special_rank = max(message.id, step.lost_to[0]), step.rank[1]


def start_call(callee: AgentRecord, id: str, action: Json, caller: tuple[AgentRecord, Step] | None) -> Call:
    """Send a call to its callee."""
    check_call(callee, action["method"], action.get("body"))
    timeout = action.get("timeout")
    due = callee.cluster.now + millis("1h" if timeout is None else timeout)
    message = post(callee, caller[0].name if caller else None, action["method"], action.get("body"), id)
    call = callee.cluster.calls[id] = Call(callee, message, caller, due)
    return call


def drop_call(agent: AgentRecord, id: str) -> Call | None:
    """Forget a call, and its message if that is unread."""
    if (call := agent.cluster.calls.pop(id, None)) and call.message in call.callee.mailbox:
        call.callee.mailbox.remove(call.message)
    return call


def end_call(callee: AgentRecord, id: str, outcome: Json) -> bool:
    """Give a call its outcome, and return whether the caller was still waiting."""
    call = callee.cluster.calls.get(id)
    if not call or call.callee is not callee:
        return False
    drop_call(callee, id)
    if "result" in outcome and (problem := reply_problem(callee, call.message.subject, outcome["result"])):
        outcome = failure("invalid", problem)
    call.outcome = outcome
    if call.caller:
        call.caller[0].conclude(call.caller[1], outcome)
    return True


def reply(callee: AgentRecord, action: Json) -> bool:
    """Perform a `reply` action."""
    outcome = {"result": action["result"]} if "result" in action else failure("step_failed", action["error"])
    return end_call(callee, action["call"], outcome)
