"""Lets an actor try several things from the same state and files, and continue from the best."""

from __future__ import annotations

from collections.abc import Callable
from operator import itemgetter

from ..errors import UsageError
from .actions import Action, Plan
from .scope import current
from .subagents import Budget

# Adapters do the pending upkeep of their files here. After the fork, it would count as a change.
BEFORE_FORK: dict[object, Callable[[], None]] = {}


def _check_in_turn(action: str) -> None:
    scope = current()
    if not scope.turn:
        raise UsageError(f"prism.{action} works only in a turn; call it from a method of a prism.Actor")
    if "forks" not in (scope.session.started.get("features") or ()):
        raise UsageError(f"prism.{action} needs a newer Prism; upgrade all servers and this agent's node")
    scope.check_can_save(f"prism.{action}")


@Action
def fork(name: str, *, budget: Budget | None = None) -> Plan[str]:
    """Create a copy of this actor, and return its full name. `self.at(name)` gives a proxy for it.

    The fork has the attributes from before this turn and the present files. It is a sub-agent that
    shares this agent's budget, and it is cancelled when the turn ends.
    """
    _check_in_turn("fork")
    for prepare in list(BEFORE_FORK.values()):
        prepare()
    return Plan("fork", {"name": name, **({"budget": budget} if budget else {})}, itemgetter("name"))


@Action
def adopt(fork: object, *, state: bool = True, overwrite_files: bool = False) -> Plan[None]:
    """Continue with a fork's files and attributes, once this turn has ended without an error.

    Raises `AdoptionConflict` if the actor has changed its files since the fork, unless `overwrite_files`
    discards those changes. The rest of the turn cannot use the files, because they are still the old ones.
    With `state=False`, the actor takes only the files. Otherwise this turn must not change attributes.
    """
    _check_in_turn("adopt")
    return Plan("adopt", {"fork": str(fork), "state": state, "overwrite_files": overwrite_files})
