"""Lets a replay move the objects that a step has moved, because the turn may still refer to them."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable
from typing import Any

from .._changes import ABSENT, SCALARS, children


class Displaced:
    """The values that some changes overwrite or remove, and their entries. Each is reused at most once."""

    def __init__(self, values: Iterable[Any]) -> None:
        self._equal: dict[str, deque[Any]] = defaultdict(deque)
        self._used: set[int] = set()
        for value in values:
            for item in _parts(value):
                self._equal[repr(item)].append(item)

    def reuse(self, value: Any) -> Any:
        """Return `value`, with displaced objects in the place of their copies."""
        if not self._equal or type(value) in SCALARS:
            return value
        candidates = self._equal.get(repr(value))
        while candidates:
            ids = set(map(id, _parts(found := candidates.popleft())))
            if type(found) is type(value) and found == value and self._used.isdisjoint(ids):
                self._used |= ids
                return found
        if type(value) in (list, tuple):
            return type(value)(map(self.reuse, value))
        return {key: self.reuse(item) for key, item in value.items()} if type(value) is dict else value


def _parts(value: Any) -> list[Any]:
    parts = [] if value is ABSENT else [value, *(item for _, item in children(value))]
    return [part for part in parts if type(part) not in SCALARS]
