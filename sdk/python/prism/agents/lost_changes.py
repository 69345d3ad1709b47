"""Finds out whether a replay lacks a change that a step has made to its arguments."""

from __future__ import annotations

import hashlib
import pickle
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from .._changes import ABSENT, Path, dump, find
from .._json import digest

# No entry has this summary.
UNKNOWN = "?"


def summarize(value: Any) -> str:
    """Summarize an entry's contents, or its type if they cannot be read."""
    with suppress(Exception):  # Serializers are the program's code.
        return digest([] if value is ABSENT else [dump(value)])[:8]
    return (pickle_digest(value) or "")[:8] or type(value).__name__


def pickle_digest(value: Any) -> str | None:
    """Summarize the whole state of an object, unless it cannot be pickled."""
    with suppress(Exception):
        return hashlib.sha256(pickle.dumps(value, pickle.HIGHEST_PROTOCOL)).hexdigest()
    return None


class LostChange(NamedTuple):
    """A change that the replay of a step did not repeat. Other code may still do so."""

    step: str
    arguments: dict[str, Any]
    path: Path
    # The summaries of the entry without and with the change.
    old: str
    new: str
    cause: str
    # The entry when the step returned in the replay.
    found: Any
    # For a masked change, the checksum of its edit before the masking.
    checksum: str | None = None

    def entry(self) -> Any:
        """Return the entry's current value."""
        return find(self.arguments, self.path)

    def is_present(self) -> bool:
        """Return whether the entry has the contents that it had in the first run."""
        entry = self.entry()
        if self.checksum:
            with suppress(Exception):  # Serializers are the program's code.
                return digest([dump(self.path), dump(entry)])[:8] == self.checksum
            return False
        # A type alone does not tell the step's object from the one that it replaced.
        if self.old == self.new == type(entry).__name__ and entry is self.found:
            return False
        return summarize(entry) == self.new


class ChangeCheck:
    """The changes that were missing when a replayed step returned.

    `has_stopped` tells that they have stopped the agent before, and that an operator has resumed it.
    """

    def __init__(
        self, changes: list[LostChange], note_stop: Callable[[], None], *, has_stopped: bool
    ) -> None:
        self._changes, self.note_stop, self._has_stopped = changes, note_stop, has_stopped
        # A later addition can reach a missing number by coincidence.
        self._numbers = [change for change in changes if type(change.entry()) in (int, float)]

    def problem(self) -> str | None:
        """Describe the first change that other code has not made up for."""
        missing = [change for change in self._changes if not change.is_present()]
        if self._has_stopped:
            missing = [it for it in missing if summarize(it.entry()) == it.old]
        else:
            missing += self._numbers
        if not missing:
            return None
        first = missing[0]
        return (
            f"a replay cannot repeat the change that step {first.step} made to `{first.path[0]}`, "
            f"because {first.cause}; make that change after the step"
        )


def first_problem(checks: list[ChangeCheck], *, stops_agent: bool) -> str | None:
    """Empty the list, and describe the first change that is still missing."""
    pending, checks[:] = checks[:], []
    problems = {check: problem for check in pending if (problem := check.problem())}
    first = next(iter(problems.values()), None)
    if not (first and stops_agent):
        return first
    for check in problems:
        check.note_stop()
    return f"{first} (once resumed, the agent accepts any new value in that entry)"
