"""Refuses to wait for a message that an abandoned `receive` would take.

Prism gives a message to the earliest open `receive`, even if the program no longer waits for it.
With the feature `replay`, that only affects a `Pending` whose waiting task was cancelled.
"""

from __future__ import annotations

from collections.abc import Collection

from ..errors import UsageError


class Receivers:
    """The `receive` steps of this process that have not returned, in the order they started."""

    def __init__(self) -> None:
        self._subjects: dict[str, str | None] = {}
        self._abandoned: set[str] = set()

    def add(self, name: str, subject: str | None) -> None:
        """Track a `receive` that is about to start."""
        self._subjects[name] = subject

    def remove(self, name: str) -> None:
        """Forget a step whose outcome the program has seen."""
        self._subjects.pop(name, None)
        self._abandoned.discard(name)

    def remove_fiber(self, path: str) -> None:
        """Forget the steps of a cancelled fiber."""
        for name in list(self._subjects):
            if name.startswith(f"{path}/"):
                self.remove(name)

    def abandon(self, names: Collection[str]) -> None:
        """Mark steps that lost a race, or whose task was cancelled."""
        self._abandoned.update([name for name in names if name in self._subjects])

    def begin_wait(self, names: Collection[str]) -> None:
        """Raise `UsageError` if one of the steps is queued behind an abandoned one."""
        self._abandoned.difference_update(names)
        if not self._abandoned:
            return
        ahead: dict[str | None, str] = {}
        for name, subject in self._subjects.copy().items():
            if name in self._abandoned:
                ahead[subject] = name
            elif name in names and (earlier := ahead.get(subject) or ahead.get(None)):
                raise UsageError(
                    f"step {earlier} lost a race or its task was cancelled, but it still takes the next "
                    "message; wait for it again, cancel it, or use prism.receive(timeout=...)"
                )
