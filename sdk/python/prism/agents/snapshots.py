"""Finds out whether a value has changed, without encoding or copying it.

A snapshot lists the containers inside the value, and the objects that each refers to. If they still refer
to the same objects, nothing has changed at any depth. That takes one pass over pointers, in C.
"""

from __future__ import annotations

import functools
import gc
from collections import deque
from collections.abc import Set
from enum import Enum
from itertools import chain, compress, filterfalse
from operator import is_
from typing import Any

from .._changes import SCALARS
from .._hints import is_record

# A list is compared in blocks of this many items.
BLOCK_ITEMS = 128
# Below this depth, the walk looks out for cycles.
_TREE_DEPTH = 8
_COLLECTIONS = (list, dict, tuple, set, frozenset, deque)
_CONSTANT_MODULES = ("datetime", "decimal", "fractions", "ipaddress", "pathlib", "re", "uuid", "zoneinfo")


@functools.cache
def is_container(kind: type) -> bool:
    """Return whether a snapshot covers the contents of a class's instances."""
    return issubclass(kind, _COLLECTIONS) or is_record(kind)


@functools.cache
def _is_constant(kind: type) -> bool:
    """A hash is no proof, because a class may hash only the part of its state that does not change."""
    if kind is type(None) or issubclass(kind, (type, Enum, str, bytes, int, float, complex)):
        return True
    return kind.__module__.partition(".")[0] in _CONSTANT_MODULES or kind.__module__ == "pydantic.networks"


@functools.cache
def private_fields(kind: type) -> list[str]:
    """Return the fields of a dataclass that are stored, but that `entries_of` omits."""
    if not hasattr(kind, "__dataclass_fields__"):
        return []
    from dataclasses import fields

    return [field.name for field in fields(kind) if field.name[0] == "_"]


def _select(values: list[Any], types: set[type], wanted: set[type]) -> list[Any]:
    if wanted == types or not wanted:
        return values if wanted else []
    return list(compress(values, map(wanted.__contains__, map(type, values))))


class PointerSnapshot:
    """The state of some values. One that holds an object of an unknown kind never counts as unchanged."""

    def __init__(self, values: list[Any], ignored: Set[int] = frozenset()) -> None:
        """Leave out the contents of the objects with the IDs in `ignored`."""
        self.size, self._is_complete, self.is_partial = len(values), True, False
        # The objects with a state that `entries_of` does not list in full.
        self.unknown: list[Any] = []
        self._containers: list[Any] = []
        self._collections: list[Any] = []
        self._objects: list[Any] = []
        self._referents, level, depth, seen = list(values), values, 0, set[int]()
        while level:
            if (depth := depth + 1) > _TREE_DEPTH:
                level = list({id(it): it for it in level if id(it) not in seen}.values())
                seen.update(map(id, level))
            if ignored and not ignored.isdisjoint(map(id, level)):
                level, self.is_partial = [it for it in level if id(it) not in ignored], True
            level = gc.get_referents(*self._add(level))
            self._referents += level
        self._lengths, self._keys = self._shape()

    def _add(self, level: list[Any]) -> list[Any]:
        """Note the containers among these objects, and return them."""
        types = set(map(type, level))
        kinds = set(filter(is_container, types))
        unknown = set(filterfalse(_is_constant, types - kinds))
        self._is_complete &= not unknown
        self.unknown += _select(level, types, {*unknown, *filter(private_fields, kinds)})
        containers = _select(level, types, kinds)
        # Python creates an instance's dictionary on demand, which would look like a change.
        deque(map(vars, _select(containers, kinds, {it for it in kinds if it.__dictoffset__})), 0)
        self._containers += containers
        self._collections += _select(containers, kinds, {it for it in kinds if issubclass(it, _COLLECTIONS)})
        self._objects += _select(containers, kinds, {it for it in kinds if issubclass(it, dict)})
        return containers

    def _shape(self) -> tuple[list[int], list[Any]]:
        # The garbage collector does not list a dictionary's text keys.
        return list(map(len, self._collections)), list(chain.from_iterable(self._objects))

    def matches(self, values: list[Any]) -> bool:
        """Return whether these are the same values, in the same state."""
        return self._is_complete and self.has_same_pointers(values)

    def is_reusable(self, values: list[Any], ignored: Set[int]) -> bool:
        """Return whether a new snapshot with these arguments would notice the same changes."""
        if self.is_partial or (ignored and not ignored.isdisjoint(map(id, self._containers))):
            return False
        return self.has_same_pointers(values)

    def has_same_pointers(self, values: list[Any]) -> bool:
        """Like `matches`, but assume that objects of unknown kinds are unchanged."""
        if len(values) != self.size:
            return False
        referents = values + gc.get_referents(*self._containers)
        is_same = len(referents) == len(self._referents) and all(map(is_, referents, self._referents))
        return is_same and self._shape() == (self._lengths, self._keys)


def holds_any(value: Any, objects: Set[int]) -> bool:
    """Return whether a value is or contains an object with one of these IDs."""
    return PointerSnapshot([value], objects).is_partial


def unknown_in(value: Any) -> list[Any]:
    """Return the objects in a value with a state that `entries_of` does not list in full."""
    return [] if type(value) in SCALARS else PointerSnapshot([value]).unknown


class ListSnapshot:
    """The state of a list, which can tell how much of its start is unchanged."""

    def __init__(self) -> None:
        self.blocks: list[PointerSnapshot] = []

    def update(self, items: list[Any], kept: int) -> None:
        """Follow a list whose first `kept` items are unchanged."""
        starts = range(kept - kept % BLOCK_ITEMS, len(items), BLOCK_ITEMS)
        self.blocks[kept // BLOCK_ITEMS :] = [PointerSnapshot(items[at : at + BLOCK_ITEMS]) for at in starts]

    def unchanged(self, items: list[Any]) -> int:
        """Return a number of items at the start that have not changed."""
        kept = 0
        for block in self.blocks:
            if not block.matches(items[kept : kept + block.size]):
                break
            kept += block.size
        return kept
