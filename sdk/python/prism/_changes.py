"""Describes changes to an object as JSON, and repeats them on another."""

from __future__ import annotations

import functools
import os
import sys
from collections import deque
from collections.abc import Iterator
from enum import Enum
from types import SimpleNamespace
from typing import Any

from ._json import restore, store

SCALARS = (type(None), bool, int, float, str)
ABSENT: Any = object()
_CHANGED = object()
_CONTAINERS = {kind.__name__: kind for kind in (list, tuple, set, frozenset, dict)}


@functools.lru_cache(1024)
def _holds_data(kind: Any) -> bool:
    """Tell records and the program's own classes from the objects of libraries, such as clients."""
    if kind is SimpleNamespace or hasattr(kind, "__dataclass_fields__") or hasattr(kind, "model_dump"):
        return True
    file = getattr(sys.modules.get(kind.__module__), "__file__", None) or ""
    libraries = tuple(os.path.dirname(path) + os.sep for path in (os.__file__, __file__))
    return bool(file) and not (file.startswith(libraries) or "-packages" in file or issubclass(kind, Enum))


def _entries(value: Any) -> dict[Any, Any]:
    if isinstance(value, dict):
        return dict(value)
    if isinstance(value, (list, tuple, deque)):
        return dict(enumerate(list(value)))
    if isinstance(value, set):
        return dict.fromkeys(value)
    if not _holds_data(value.__class__):
        return {}
    names = [*getattr(value, "__dict__", ()), *getattr(value, "__dataclass_fields__", ())]
    return {name: getattr(value, name, None) for name in names if not name.startswith("_")}


class Snapshot:
    """The entries that an object and the objects in it had."""

    def __init__(self, value: Any) -> None:
        self._root = value
        self._before: dict[int, tuple[Any, dict[Any, Any]]] = {}
        pending = [value]
        while pending:
            item = pending.pop()
            if type(item) not in SCALARS and id(item) not in self._before:
                self._before[id(item)] = item, (entries := _entries(item))
                pending += entries.values()

    def changes(self) -> Iterator[tuple[tuple[Any, ...], Any]]:
        """Yield the path and value of each changed entry, including those that earlier calls yielded."""
        pending: list[tuple[tuple[Any, ...], int]] = [((), id(self._root))]
        unvisited = dict(self._before)
        while pending:
            path, identity = pending.pop()
            if identity not in unvisited:
                continue
            item, before = unvisited.pop(identity)
            after = _entries(item)
            for key in {**after, **before}:
                old, new = before.get(key, ABSENT), after.get(key, ABSENT)
                if type(old) in SCALARS and type(old) is type(new) and old == new:
                    continue
                if old is new:
                    pending.append(((*path, key), id(new)))
                else:
                    before[key] = _CHANGED
                    yield (*path, key), new


def assign(target: Any, path: tuple[Any, ...], value: Any = ABSENT) -> None:
    """Set or remove an entry. Doing so twice is harmless, and an equal entry keeps its identity."""
    *parents, key = path
    for part in parents:
        target = target[part] if isinstance(target, (dict, list, tuple, deque)) else getattr(target, part)
    if isinstance(target, set):
        (target.discard if value is ABSENT else target.add)(key)
    elif isinstance(target, (list, deque)):
        if value is ABSENT:
            while len(target) > key:
                target.pop()
        elif key == len(target):
            target.append(value)
        elif _differs(target[key], value):
            target[key] = value
    elif isinstance(target, dict):
        if value is ABSENT:
            target.pop(key, None)
        elif _differs(target.get(key, ABSENT), value):
            target[key] = value
    elif value is ABSENT:
        vars(target).pop(key, None)
    elif _differs(getattr(target, key, ABSENT), value):
        object.__setattr__(target, key, value)
        getattr(target, "__pydantic_fields_set__", set()).add(key)


def _differs(old: Any, new: Any) -> bool:
    return type(old) is not type(new) or bool(old != new)


def dump(value: Any) -> Any:
    """Encode a value together with its types, because no hint describes it."""
    kind = type(value)
    if kind in SCALARS:
        return value
    if kind in _CONTAINERS.values():
        return [kind.__name__, list(map(dump, value.items() if kind is dict else value))]
    name = f"{kind.__module__}:{kind.__qualname__}"
    return [name, store(_find_class(name), value)]


def load(data: Any) -> Any:
    """Decode the result of `dump`."""
    if not isinstance(data, list):
        return data
    name, value = data
    return _CONTAINERS[name](map(load, value)) if name in _CONTAINERS else restore(_find_class(name), value)


def _find_class(name: str) -> Any:
    from importlib import import_module

    module, _, path = name.partition(":")
    return functools.reduce(getattr, path.split("."), import_module(module))
