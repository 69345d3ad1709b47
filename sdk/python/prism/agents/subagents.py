"""Starts, joins and cancels sub-agents."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Generic, TypedDict

from .._dual import T
from .actions import Action, Plan, unchanged
from .signature import Signature


class Budget(TypedDict, total=False):
    """Limits for a sub-agent and everything that it starts. Times are seconds or text such as `5m`."""

    cpu_time: str | float
    wall_time: str | float
    tokens: int
    cost: float


class Child(str, Generic[T]):
    """A sub-agent's full name, with access to its result."""

    _decode: Callable[[Any], T]

    def __new__(cls, name: str, decode: Callable[[Any], T] = unchanged) -> Child[T]:
        child = super().__new__(cls, name)
        child._decode = decode
        return child

    @property
    def result(self) -> Action[[], T]:
        """Wait for the sub-agent's result. Raises `StepFailed` if it failed or was cancelled."""
        return Action(lambda: Plan("join", {"agent": self}, self._decode))


def plan_spawn(
    handle: Callable[[str], T], receiver: Signature | None = None, *, input: object, **fields: object
) -> Plan[T]:
    """Describe a spawn whose result is `handle(full_name)`."""
    given = {name: value for name, value in fields.items() if value is not None}
    plan = Plan("spawn", given, lambda result: handle(result["name"]))
    if input is None:
        return plan
    return plan.carry("input", input, lambda: receiver.encode_input(input) if receiver else input)


@Action
def spawn(
    name: str, command: Sequence[str], input: object = None, *, budget: Budget | None = None
) -> Plan[Child[Any]]:
    """Start a sub-agent that runs another command with this agent's image and files."""
    return plan_spawn(Child, name=name, command=command, input=input, budget=budget)


@Action
def join(agent: object) -> Plan[Any]:
    """Wait for any agent's result. Raises `StepFailed` if it failed or was cancelled."""
    return Plan("join", {"agent": str(agent)})


@Action
def cancel(agent: object) -> Plan[None]:
    """Cancel a descendant."""
    return Plan("cancel", {"agent": str(agent)})
