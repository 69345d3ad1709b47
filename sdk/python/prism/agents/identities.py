"""Keeps the identity of the objects that a step moves or shares, because the turn may still refer to them.

A recorded value is a copy. Its links name those of its parts that are existing objects. A replay
gives each such object the contents of its copy, and puts it in the copy's place.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from .._changes import ABSENT, Path, assign, children, fingerprint, is_mutable
from .._json import digest


def parts_of(value: Any) -> Iterator[tuple[Path, Any]]:
    """Yield the mutable objects in a value with their paths, in the order of `graft`."""
    pending: list[tuple[Path, Any]] = [((), value)]
    entered = set()
    while pending:
        path, part = pending.pop()
        if is_mutable(part):
            yield path, part
        if id(part) not in entered:
            entered.add(id(part))
            pending += [((*path, key), it) for key, it in reversed(children(part)) if _has_parts(it)]


def outline(entries: dict[Any, Any] | list[Any]) -> str:
    """Summarize an object's entries, so that a replay notices another object in its place."""
    return digest(sorted(map(fingerprint, entries.values() if isinstance(entries, dict) else entries)))[:4]


def class_name(value: Any) -> str:
    """Name an object's class, so that a replay fills no object of another."""
    return type(value).__qualname__


def graft(copy: Any, links: dict[Path, str], held: dict[str, Any]) -> Any:
    """Return a recorded value with the `held` objects in the places that `links` gives."""
    done: set[str] = set()

    def visit(part: Any, path: Path) -> Any:
        token = links.get(path)
        # Only the first occurrence of an object has the links of its parts.
        if token and token in done:
            return held[token]
        inner = {key: visit(it, (*path, key)) for key, it in children(part)}
        if isinstance(part, tuple):
            return getattr(part, "_make", type(part))(inner.values())
        if token:
            done.add(token)
        return _fill(held.setdefault(token, part) if token else part, part, inner)

    return visit(copy, ())


def _fill(target: Any, copy: Any, inner: dict[Any, Any]) -> Any:
    if target is not copy and isinstance(target, (dict, set)):
        target.clear()  # The order of the keys may have changed.
        target.update(copy)
    old = dict(children(target))
    for key in old.keys() - inner.keys():
        assign(target, (key,))
    for key, item in inner.items():
        if old.get(key, ABSENT) is not item:
            assign(target, (key,), item, exact=_has_parts(item))
    return target


def _has_parts(value: Any) -> bool:
    return is_mutable(value) or isinstance(value, tuple)
