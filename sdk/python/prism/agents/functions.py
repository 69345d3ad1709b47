"""Lists the program's step functions, by which Prism tells a renamed function from an added one."""

from __future__ import annotations

from .scope import labelled, segment
from .session import Json, Session

_defined: set[str] = set()


def define(function: str, name: str | None = None) -> None:
    """Register a function, or its fixed name."""
    _defined.add(segment(name or labelled(function, "0" * 12)))


def declare(session: Session, request: Json) -> None:
    """Add the list to the request for a new step."""
    # A fork's first run already has recorded steps.
    has_history = session.replays and (session.started["fence"] > 1 or session.history.sequences)
    if has_history and request["name"] not in session.history.sequences:
        request["defined"] = [*_defined, *session.history.sdk_labels]
