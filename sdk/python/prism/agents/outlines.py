"""Notices the common changes to a large value in constant time: new lengths and new last entries."""

from __future__ import annotations

from collections.abc import Sized
from typing import Any

from .._changes import SCALARS, children, fingerprint
from .._json import digest

# No fingerprint starts with this.
OUTLINE = "~"
_LAST_ENTRIES = 16
_PARTS_MAX = 32


def outline(value: Any) -> str:
    """Summarize a container in a form that another process can compare."""
    last = [fingerprint(item) for _, item in children(value, _LAST_ENTRIES)]
    return OUTLINE + digest([len(value) if isinstance(value, Sized) else None, last])[:8]


def outlines(name: str, value: Any) -> list[tuple[tuple[Any, ...], Any, str]]:
    """Return the path, the object and the outline of an attribute and of its outermost parts."""
    parts: list[tuple[tuple[Any, ...], Any]] = [((name,), value)]
    for path, part in parts:
        inner = [((*path, key), it) for key, it in children(part, _LAST_ENTRIES) if type(it) not in SCALARS]
        parts += inner[: _PARTS_MAX - len(parts)]
    return [(path, part, outline(part)) for path, part in parts]
