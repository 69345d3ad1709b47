"""Records what the code after a stash did, so that a replay can check the code that it runs instead.

A head is the code from the start of a fiber's block, or from a stash, up to the next step or action.
A replay cannot tell the one-time code before a loop from the start of an iteration, and runs both as one
head. That is right only if this head changes the attributes as the head after the stash did.
"""

from __future__ import annotations

import re
from collections.abc import Set
from contextlib import suppress
from typing import NamedTuple

from .._json import digest
from ..errors import ApiError
from .attribute_records import Edit, attribute_of
from .markers import mark
from .scope import Scope

# Journals hold this label.
_LABEL = "prism.head"


class Head(NamedTuple):
    """The head after a stash. Bit N of `skipped` stands for the attribute N in the stash's list `once`."""

    skipped: int
    call: str
    edits: str

    def record(self, scope: Scope) -> None:
        """Record a marker. Without it, a replay accepts no change that the marker would allow."""
        with suppress(ApiError):
            mark(scope, scope.qualify(f"{_LABEL}:{self.skipped:x}:{self.call}:{self.edits}"))


def recorded_head(scope: Scope) -> Head | None:
    """Return the head that followed a fiber's last stash, if it has a marker."""
    pattern = re.compile(rf"{re.escape(scope.prefix + _LABEL)}:(\w+):(\w+):(\w+)@{scope.stash}")
    found = next(filter(None, map(pattern.fullmatch, scope.session.history.paths)), None)
    return Head(int(found[1], 16), found[2], found[3]) if found else None


def summarize_call(name: str) -> str:
    """Summarize the function that a step belongs to."""
    return digest(re.split("[:@#]", name.rpartition("/")[2])[0])[:6]


def summarize_step(name: str) -> str:
    """Summarize the function and the arguments of a step."""
    return digest([re.split("[@#]", name.rpartition("/")[2])[0]])[:6]


def summarize_edits(edits: list[Edit], names: Set[str]) -> str:
    """Summarize the edits to some attributes, without the tokens that differ in each process."""
    own = [it for it in edits if attribute_of(it) in names and it["kind"] not in ("hold", "contents")]
    return digest(sorted(digest([it["path"], it.get("old"), it.get("checksum")]) for it in own))[:8]
