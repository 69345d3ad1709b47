"""Finds the calls that were recorded before an upgrade added fields to their arguments."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .._added_fields import AddedFields


class RecordedDigests:
    """The recorded steps and fibers that no call has matched yet."""

    def __init__(self, names: Iterable[str]) -> None:
        self._unmatched: dict[str, set[str]] = {}
        for name in names:
            if "#" not in name.rpartition("/")[2]:
                self._unmatched.setdefault(name.rpartition(":")[0], set()).add(name)
        # Later repeats of a call keep its recorded digest, so that they share one numbering.
        self._matched: dict[str, str] = {}
        self._searches: dict[str, AddedFields] = {}

    def select(self, label: str, hashed: str, inputs: object, name_of: Callable[[str], str]) -> str:
        """Return `hashed`, unless the journal has the call only under an earlier digest."""
        if not self._unmatched:
            return hashed
        name = name_of(hashed)
        unmatched = self._unmatched.get(name.rpartition(":")[0])
        if name in self._matched or not unmatched:
            return self._matched.get(name, hashed)
        if name not in unmatched:
            from .._added_fields import AddedFields

            search = self._searches.setdefault(label, AddedFields())
            if not (earlier := search.find(inputs, lambda other: name_of(other) in unmatched)):
                return hashed
            hashed = earlier
        unmatched.discard(name_of(hashed))
        self._matched[name] = hashed
        return hashed
