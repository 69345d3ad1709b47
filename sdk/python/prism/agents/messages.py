"""Messages, calls, topics and timers. A recipient is a full agent name or the result of a spawn."""

from __future__ import annotations

from operator import itemgetter
from typing import Any, NamedTuple, Optional

from .actions import Action, Duration, Plan, span


class Message(NamedTuple):
    """A message from the mailbox. If `call` is set, the sender waits for `prism.reply`."""

    id: str
    sender: Optional[str]
    subject: Optional[str]
    body: Any
    call: Optional[str]


@Action
def send(to: object, body: object, *, subject: str | None = None) -> Plan[str]:
    """Put a message in an agent's mailbox and return its ID."""
    return Plan("send", {"to": str(to), "subject": subject, "body": body}, itemgetter("id"))


@Action
def receive(subject: str | None = None, *, timeout: Duration | None = None) -> Plan[Message]:
    """Take the next message, or the next with `subject`. Raises `StepTimeout` after `timeout`."""
    return Plan(
        "receive",
        {"subject": subject, "timeout": span(timeout)},
        lambda result: Message._make(map(result.get, ("id", "from", "subject", "body", "call"))),
    )


@Action
def call(to: object, method: str, body: object = None, *, timeout: Duration | None = None) -> Plan[Any]:
    """Call an agent's method and return the reply. The default timeout is one hour."""
    return Plan("call", {"to": str(to), "method": method, "body": body, "timeout": span(timeout)})


@Action
def reply(message: Message, result: object = None, *, error: str | None = None) -> Plan[bool]:
    """Answer a call, and return whether the caller was still waiting."""
    if message.call is None:
        raise ValueError(f"message {message.id} is not a call; answer it with prism.send")
    outcome = {"result": result} if error is None else {"error": error}
    return Plan("reply", {"call": message.call, **outcome}, itemgetter("delivered"))


@Action
def publish(topic: str, body: object) -> Plan[int]:
    """Send a message to a topic's subscribers and return their number."""
    return Plan("publish", {"topic": topic, "body": body}, itemgetter("delivered"))


@Action
def subscribe(topic: str) -> Plan[None]:
    """Receive a topic's messages, with the topic as their subject."""
    return Plan("subscribe", {"topic": topic})


@Action
def unsubscribe(topic: str) -> Plan[None]:
    """End a subscription."""
    return Plan("unsubscribe", {"topic": topic})


@Action
def timer(name: str, every: Duration | None) -> Plan[None]:
    """Receive a message with the subject `name` at an interval. `None` removes the timer."""
    return Plan("timer", {"name": name, "every": span(every)})
