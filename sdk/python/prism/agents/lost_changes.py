"""Finds out whether a replay lacks a change that a step has made to its arguments."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, NamedTuple

from .._changes import ABSENT, Path, dump, lookup
from .._json import digest


def summarize(value: Any) -> str:
    """Summarize an entry's contents, or its type if it cannot be stored."""
    with suppress(Exception):  # Serializers are the program's code.
        return digest([] if value is ABSENT else [dump(value)])[:8]
    return type(value).__name__


def summarize_at(arguments: dict[str, Any], path: Path) -> str:
    """Summarize an entry that may not exist."""
    with suppress(LookupError, TypeError, AttributeError):
        return summarize(lookup(arguments, path))
    return summarize(ABSENT)


class LostChange(NamedTuple):
    """A change that the replay of a step did not repeat. Other code may still do so."""

    step: str
    arguments: dict[str, Any]
    path: Path
    new: str
    cause: str

    def problem(self) -> str | None:
        """Describe the change unless it is present by now."""
        if summarize_at(self.arguments, self.path) == self.new:
            return None
        return (
            f"a replay cannot repeat the change that step {self.step} made to `{self.path[0]}`, "
            f"because {self.cause}; make that change after the step"
        )


def first_problem(changes: list[LostChange]) -> str | None:
    """Empty the list, and describe the first change that is still missing."""
    pending, changes[:] = changes[:], []
    return next(filter(None, map(LostChange.problem, pending)), None)
