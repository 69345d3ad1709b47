"""Keeps the saved fields that the running version's classes lack, as after a rollback."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Any

from .._changes import SCALARS
from .._hints import ADAPTED, TAG, VALUE, is_record
from .._models import stored_fields
from .session import Json


class UnknownFields:
    """The fields that objects lost when they were loaded. An object that replaces one does not get them."""

    def __init__(self) -> None:
        # Holding each object keeps its ID from being reused.
        self.by_id: dict[int, tuple[Any, Json, int]] = {}

    def keep(self, count: int) -> None:
        """Forget all objects but those in the first `count` items of a list."""
        self.by_id = {key: entry for key, entry in self.by_id.items() if entry[2] < count}

    def find(self, value: Any, stored: Any, index: int = 0) -> None:
        """Note the fields of `stored` that `value`, which was loaded from it, lacks.

        `index` is the position of `value` in a list.
        """
        for item, data in _objects(value, stored):
            if not isinstance(item, dict):
                known = {*_keys(item.__class__).values(), *(getattr(item, "__pydantic_extra__", None) or ())}
            elif len(item) < len(data) and all(isinstance(key, str) for key in item):
                known = set(item)
            else:
                continue
            if fields := {key: data[key] for key in data if key not in known and key != TAG}:
                self.by_id[id(item)] = item, fields, index

    def add(self, value: Any, encoded: Any) -> None:
        """Add the fields of the objects in `value` to its JSON form."""
        for item, data in list(_objects(value, encoded)):
            if found := self.by_id.get(id(item)):
                data.update({**found[1], **data})


@functools.cache
def _keys(kind: Any) -> dict[str, str]:
    return {name: key for name, key, _ in stored_fields(kind)}


def _objects(value: Any, data: Any) -> Iterator[tuple[Any, Json]]:
    """Pair each record and dictionary in a value with its JSON form."""
    pending = [(value, data)]
    while pending:
        value, data = pending.pop()
        if type(value) in SCALARS or type(data) in SCALARS:
            continue
        if isinstance(data, dict) and (ADAPTED in data or data.keys() == {TAG, VALUE}):
            pending.append((value, data[ADAPTED if ADAPTED in data else VALUE]))
        elif getattr(value, "__pydantic_root_model__", False):
            pending.append((value.root, data))
        elif isinstance(data, list):
            if hasattr(value, "__reversed__") or isinstance(value, tuple):
                pending += zip(value, data) if len(value) == len(data) else ()
        elif isinstance(value, dict):
            yield value, data
            if value.keys() <= data.keys():
                pending += [(item, data[key]) for key, item in value.items()]
            elif len(value) == len(data):
                pending += zip(value.values(), data.values())
        elif is_record(value.__class__):
            yield value, data
            keys = _keys(value.__class__)
            pending += [(getattr(value, name, None), data.get(key)) for name, key in keys.items()]
