"""The results of forking an agent from a client."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from ..errors import UsageError

if TYPE_CHECKING:
    from .agents import Delivery, RemoteAgent


class ForkPlan(NamedTuple):
    """The turns that an agent had after turn `at`. Each has the `effects` that a fork would repeat.

    If `complete` is false, there were more effects. `obstacle` says why the messages cannot be resent.
    """

    at: int
    turns: list[dict[str, Any]]
    complete: bool
    consent: str | None
    obstacle: str | None


class RemoteFork(NamedTuple):
    """A fork. `delivery` is that of its `message`, and `resent` counts the original's messages.

    `created` is false if an equal request had already created the fork.
    """

    agent: RemoteAgent
    delivery: Delivery | None
    resent: int
    created: bool


def resend_fields(plan: ForkPlan, at: int | None) -> dict[str, Any]:
    """Return the fields of a request that accepts a plan's effects."""
    if not isinstance(plan, ForkPlan):
        raise UsageError(
            "resending repeats effects; check the result of fork_plan(), and pass it as `resend`"
        )
    if at not in (None, plan.at):
        raise UsageError(f"the plan starts after turn {plan.at}, but `at` is {at}; leave `at` out")
    if plan.consent is None:
        raise UsageError(f"cannot resend the later messages: {plan.obstacle}")
    return {"at": plan.at, "resend": True, "consent": plan.consent}
