"""Cancels the receives that lost `prism.first` and that the program can no longer reach.

Such a receive takes no message, but it stays open and counts against the agent's limit.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._json import dumps

if TYPE_CHECKING:
    from .session import Session

_BATCH = 100


def cancel_dropped(session: Session, at_least: int = _BATCH) -> None:
    """Queue the receives whose `Pending` has been garbage collected."""
    if len(session.dropped) >= at_least:
        names, session.dropped = session.dropped, []
        for name in names:
            if name not in session.history.sequences:
                session.cancellations.add(name)


def cancel_before_stash(session: Session, prefix: str, stash: object) -> None:
    """Also queue the fiber's receives from earlier processes, unless a stash mentions them."""
    cancel_dropped(session, 1)
    history, stashes = session.history, b""
    for name, step in history.open.items():
        if step["kind"] == "receive" and name.startswith(prefix) and name not in history.reached:
            stashes = stashes or dumps([stash, session.started["stashes"]])
            if dumps(name)[1:-1] not in stashes:
                history.reach([name])
                session.cancellations.add(name)
