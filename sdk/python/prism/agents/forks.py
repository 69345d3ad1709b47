"""Lets an actor try several things from the same state and files, and continue from the best."""

from __future__ import annotations

from operator import itemgetter

from ..errors import UsageError
from .actions import Action, Plan
from .scope import current
from .session import Session
from .subagents import Budget


def _session_in_turn(action: str) -> Session:
    scope = current()
    if not scope.turn:
        raise UsageError(f"prism.{action} works only in a turn; call it from a method of a prism.Actor")
    if "forks" not in (scope.session.started.get("features") or ()):
        raise UsageError(f"prism.{action} needs a newer Prism; upgrade all servers and this agent's node")
    return scope.session


@Action
def fork(name: str, *, budget: Budget | None = None) -> Plan[str]:
    """Create a copy of this actor, and return its full name. `self.at(name)` gives a proxy for it.

    The fork has the attributes from before this turn and the present files. It is a sub-agent that
    shares this agent's budget, and it is cancelled when the turn ends.
    """
    _session_in_turn("fork")
    current().check_has_files(f"fork {name}")
    return Plan("fork", {"name": name, **({"budget": budget} if budget else {})}, itemgetter("name"))


@Action
def adopt(fork: object, *, state: bool = True) -> Plan[None]:
    """Continue with a fork's files and attributes, once this turn has ended without an error.

    With `state=False`, the actor takes only the files. Otherwise this turn must not change attributes.
    The rest of the turn cannot use the files, because they are still the old ones.
    """
    session = _session_in_turn("adopt")

    def note(_: object) -> None:
        session.adopts_files, session.adopts_state = True, state

    return Plan("adopt", {"fork": str(fork), "state": state}, note)
