"""Describes a JSON value by its changes, so that a stash sends only what is new.

A change has a `path` of object keys, and then a `value`, `delete`, or `keep` and `append` for an array.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from .._json import dumps
from .session import Json

_PATH_KEYS_MAX = 8


def changes_between(path: list[str], old: Any, new: Any) -> list[Json]:
    """Return the changes that turn the value at `path` from `old` into `new`."""
    if _is_same(old, new):
        return []
    if isinstance(old, list) and isinstance(new, list):
        return splice(path, 0, old, new)
    if isinstance(old, dict) and isinstance(new, dict) and len(path) < _PATH_KEYS_MAX:
        kept = [key for key in old if key in new]
        # Changes add keys at the end, so they cannot express another order.
        if kept and kept == list(new)[: len(kept)]:
            changes = [{"path": [*path, key], "delete": True} for key in old if key not in new]
            for key, value in new.items():
                inner = [*path, key]
                changes += (
                    changes_between(inner, old[key], value) if key in old else [assignment(inner, value)]
                )
            return changes
    return [assignment(path, new)]


def assignment(path: list[str], value: Any) -> Json:
    """Return the change that replaces a value."""
    return {"path": path, "value": value}


def splice(path: list[str], start: int, old: list[Any], new: list[Any]) -> list[Json]:
    """Return the changes to an array whose items from `start` on were `old` and are now `new`."""
    same = 0
    while same < min(len(old), len(new)) and _is_same(old[same], new[same]):
        same += 1
    if same == len(old) == len(new):
        return []
    return [{"path": path, "keep": start + same, "append": new[same:]}]


def apply_changes(state: Json, changes: Iterable[Json]) -> None:
    """Change `state` in place, as Prism changes the stash."""
    for change in changes:
        *outer, key = change["path"]
        parent = state
        for name in outer:
            parent = parent[name]
        if "append" in change:
            parent[key][change["keep"] :] = change["append"]
        elif "value" in change:
            parent[key] = change["value"]
        else:
            del parent[key]


def _is_same(old: Any, new: Any) -> bool:
    # Equality alone would take 1 for true, and ignore the order of keys.
    return bool(old == new) and dumps(old) == dumps(new)
