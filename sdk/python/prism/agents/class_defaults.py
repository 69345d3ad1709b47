"""Decides which mutable class defaults, such as `history: list[str] = []`, are an actor's state."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, ClassVar, get_origin, get_type_hints

from .saved_values import SavedValue, encode


def is_state(default: object, hint: Any) -> bool:
    """Return whether each actor needs its own copy of an unhashable class attribute."""
    return bool(hint or isinstance(default, (list, dict, set))) and ClassVar not in (hint, get_origin(hint))


def resolvable_hints(cls: type) -> dict[str, Any]:
    """Return a class's hints, except for those that only a type checker can resolve."""
    hints: dict[str, Any] = {}
    for base in reversed(cls.__mro__):
        with suppress(NameError):  # From Python 3.14 on, reading the annotations evaluates them.
            for name, hint in getattr(base, "__annotations__", {}).items():
                single = type("Single", (), {"__module__": base.__module__, "__annotations__": {name: hint}})
                try:
                    hints.update(get_type_hints(single))
                except (NameError, AttributeError, TypeError):
                    hints[name] = ClassVar if "ClassVar" in str(hint) else None
    return {name: hint for name, hint in hints.items() if hint}


def survives_saving(hint: Any, value: Any) -> bool:
    """Return whether a restart would load the value with the same contents and types."""
    try:
        return _is_same(value, SavedValue(hint).load(encode(hint, value), 0))
    except (TypeError, ValueError):
        return False


def _is_same(value: Any, loaded: Any) -> bool:
    if type(value) is not type(loaded):
        return False
    if isinstance(value, dict):
        return value.keys() == loaded.keys() and all(_is_same(value[key], loaded[key]) for key in value)
    if isinstance(value, (list, tuple)):
        return len(value) == len(loaded) and all(map(_is_same, value, loaded))
    # Other objects load only through a hint for their class, which need not define equality.
    return not isinstance(value, (set, frozenset)) or value == loaded
