"""Loads and encodes one attribute of an actor, at a cost that follows what a turn has changed."""

from __future__ import annotations

import copy
import pickle
from collections import abc
from contextlib import suppress
from typing import Any, NamedTuple

from .._columns import decode_copy, plain_copy
from .._hints import ADAPTED, members, split
from .._json import restore_recorded, store
from .session import Json
from .snapshots import ListSnapshot, PointerSnapshot
from .state_changes import splice
from .unknown_fields import UnknownFields

# After a start, this many of a list's oldest items show whether an upgrade has changed their class.
_SAMPLE_ITEMS = 8


class ValueUpdate(NamedTuple):
    """The changes to a value, and the number of list items that they leave alone."""

    changes: list[Json]
    kept: int


def encode(hint: Any, value: Any) -> Any:
    """Like `store`, but faster for a large value that is JSON already."""
    plain = plain_copy(hint, value)
    return plain[0] if plain else store(hint, value)


def copy_of(value: Any) -> Any:
    """Like `copy.deepcopy`, but faster for a large value."""
    if plain := plain_copy(Any, value):
        return plain[0]
    with suppress(Exception):
        return pickle.loads(pickle.dumps(value, pickle.HIGHEST_PROTOCOL))
    return copy.deepcopy(value)


class SavedValue:
    """Tracks the changes to a value since it was loaded from its JSON form."""

    def __init__(self, hint: Any) -> None:
        self._hint = hint
        options = [split(member)[0] for member in members(hint) if member is not type(None)]
        # The end of a union's list might fit another member than its start.
        self._splits = len(options) == 1 and options[0] in (Any, list, abc.Sequence)
        self._items: list[Any] = []
        self._list: ListSnapshot | None = None
        self._whole: PointerSnapshot | None = None
        # Whether the value has been saved since the start. A field that an upgrade has added gets a
        # default, which may differ in the next process unless it is saved.
        self.is_verified = False
        self._unknown: UnknownFields | None = None

    def load(self, stored: Any, kept: int) -> Any:
        """Return the value. The first `kept` items of a list are those that the last call returned."""
        if kept:
            rest = {ADAPTED: stored[ADAPTED][kept:]} if isinstance(stored, dict) else stored[kept:]
            has_rest = _array_in([], rest)[1]
            try:
                value = self._items[:kept] + (self._decode(rest) if has_rest else [])
            except (TypeError, ValueError):  # The hint constrains the whole list.
                return self.load(stored, 0)
        else:
            value = self._decode(stored)
        # Only the state that this process started with can bring fields of another version.
        if self._unknown is None or self._unknown.by_id:
            self._find_unknown_fields(value, stored, kept)
        if self._splits and type(value) is list and len(value) == len(_array_in([], stored)[1] or ()):
            self._items, self._list, self._whole = list(value), self._list or ListSnapshot(), None
            self._list.update(value, kept)
        else:
            self._items, self._list, self._whole = [], None, PointerSnapshot([value])
        return value

    def snapshots(self) -> list[PointerSnapshot]:
        """Return the snapshots of the loaded value: one for each block of a list, or else one in all."""
        return list(self._list.blocks) if self._list else [self._whole] if self._whole else []

    def is_unchanged(self, value: Any) -> bool:
        """Return whether a value other than a list needs no encoding."""
        return self.is_verified and self._whole is not None and self._whole.matches([value])

    def unchanged_items(self, value: Any) -> int:
        """Return a number of items at the start of a list that are as they were loaded."""
        return self._list.unchanged(value) if self._list and type(value) is list else 0

    def edit_end(self, path: list[str], stored: Any, value: Any) -> ValueUpdate | None:
        """Return the changes to a list by encoding only its end, if that is possible."""
        (path, items), kept = _array_in(path, stored), self.unchanged_items(value)
        if not kept or items is None:
            return None
        is_adapted = isinstance(stored, dict)
        if not self.is_verified:
            count = min(kept, _SAMPLE_ITEMS)
            if self._encode_items(value[:count], is_adapted) != items[:count]:
                return None
        rest = self._encode_items(value[kept:], is_adapted)
        if rest is None:
            return None
        if rest:
            new = {ADAPTED: rest} if is_adapted else rest
            rest = _array_in([], self.keep_unknown_fields(value[kept:], new))[1] or []
        return ValueUpdate(splice(path, kept, items[kept:], rest), kept)

    def keep_unknown_fields(self, value: Any, new: Any) -> Any:
        """Return `new`, the JSON form of `value`, with the fields that only another version knows."""
        if not (self._unknown and self._unknown.by_id):
            return new
        with suppress(Exception):  # Validators are the program's code.
            self._unknown.add(value, merged := decode_copy(Any, new))
            # A validator that migrates an old field would overwrite the new one at every load.
            if merged != new and encode(self._hint, self._decode(merged)) == new:
                return merged
        return new

    def _find_unknown_fields(self, value: Any, stored: Any, kept: int) -> None:
        unknown = self._unknown = self._unknown or UnknownFields()
        unknown.keep(kept)
        with suppress(Exception):  # An array's comparison has no truth value.
            if type(value) in (list, dict) and value == stored:
                return  # Plain data that equals its JSON form has lost nothing.
        items = _array_in([], stored)[1]
        with suppress(Exception):  # Hints are the program's code.
            if type(value) is list and items and len(value) == len(items):
                for index in range(kept, len(items)):
                    unknown.find(value[index], items[index], index)
            else:
                unknown.find(value, stored)

    def _encode_items(self, items: list[Any], is_adapted: bool) -> list[Any] | None:
        """Encode a part of the list in the format of the rest."""
        if not items:
            return []
        with suppress(Exception):  # Encoding the whole value reports the error.
            if is_adapted:
                from .._encode import encode_adapted

                return _array_in([], encode_adapted(self._hint, items))[1]
            return stored if isinstance(stored := encode(self._hint, items), list) else None
        return None

    def _decode(self, stored: Any) -> Any:
        with suppress(TypeError, ValueError):
            return decode_copy(self._hint, stored)
        return restore_recorded(self._hint, decode_copy(Any, stored))


def _array_in(path: list[str], stored: Any) -> tuple[list[str], list[Any] | None]:
    """Find the array of a stored list, which Pydantic's format wraps in an object."""
    if isinstance(stored, dict) and ADAPTED in stored:
        path, stored = [*path, ADAPTED], stored[ADAPTED]
    return path, stored if isinstance(stored, list) else None
