"""Records the steps that the program has cancelled.

A task is also cancelled when its program fails or stops, and a resumed agent must run that task's
step again. So a cancellation becomes final only once the program has continued past it.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from ..errors import ApiError, Cancelled, Stopped
from .history import ancestors

if TYPE_CHECKING:
    from .attempt import LocalStep
    from .session import Json, Session

NAMES_MAX = 1000


def cancelled_step(name: str) -> Json:
    """Return the outcome of a cancelled step."""
    return {"name": name, "state": "CANCELLED", "error": {"code": "step_cancelled"}}


def is_cancelled(step: Json) -> bool:
    """Return whether the program cancelled this step, as opposed to someone cancelling the agent."""
    return bool(step["state"] == "CANCELLED" and step["error"]["code"] == "step_cancelled")


class Cancellations:
    """The steps and fibers that this process has cancelled."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.names: set[str] = set()
        self.unsent: dict[str, LocalStep | None] = {}
        self._passive: set[str] = set()

    def __contains__(self, name: str) -> bool:
        return name in self.names or not self.names.isdisjoint(ancestors(name))

    def add(self, name: str, local: LocalStep | None = None, *, passive: bool = False) -> None:
        """Queue the cancellation of a step whose outcome the program has not used."""
        if name not in self.names and name not in self._session.history.cancelled:
            self.unsent[name] = local
            if passive:
                self._passive.add(name)
        self.names.add(name)

    def queued(self, *, passive: bool) -> list[tuple[str, LocalStep | None]]:
        """Return the queue, with or without the steps that do no harm while they stay open."""
        return [entry for entry in list(self.unsent.items()) if passive or entry[0] not in self._passive]

    async def flush(self, *, passive: bool = True) -> None:
        """Make the queued cancellations final."""
        if self._session.stopping:
            await self.discard()
        while batch := self.queued(passive=passive)[:NAMES_MAX]:
            attempts = [local.attempt for _, local in batch if local and local.attempt and not local.outcome]
            usage = {unit: sum(a._usage()[unit] for a in attempts) for unit in ("tokens", "cost")}
            try:
                await self._session.send(
                    "cancel_steps", {"steps": [name for name, _ in batch], "usage": usage}
                )
            except ApiError as error:
                # Only a step that never began needs a new record, and the next call may be a stash.
                if error.reason != "journal_full":
                    raise
                for name, _ in batch:
                    with suppress(ApiError):
                        await self._session.send("cancel_steps", {"steps": [name]})
            for name, _ in batch:
                self.unsent.pop(name, None)
                self._passive.discard(name)

    async def discard(self) -> None:
        """Drop the queued cancellations, and end their attempts so that a later run can retry them."""
        steps, self.unsent = list(filter(None, self.unsent.values())), {}
        # A step without an attempt may be waiting for one that writes.
        for step in sorted(steps, key=lambda step: step.attempt is None):
            with suppress(ApiError, Cancelled, Stopped):
                await step.close()
