"""Calls an actor's read-only methods on a copy, because a replay would not repeat their changes."""

from __future__ import annotations

import copy
import functools
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .saved_values import copy_of

# The attributes that a copy still shares with its actor.
_SHARED = "_prism_shared"


class _Unregistered:
    """As the first base, hides a subclass from the hooks of `Actor` and of the program's own classes."""

    def __init_subclass__(cls) -> None:
        pass


@functools.cache
def _copying_class(cls: Any) -> type:
    """Copy a public attribute at its first use, so that a method pays only for those that it reads."""

    def get(clone: object, name: str) -> Any:
        values = object.__getattribute__(clone, "__dict__")
        if shared := values.get(_SHARED):
            for each in list(shared) if name == "__dict__" else [name]:
                if each in shared and shared.pop(each) is values.get(each, shared):
                    with suppress(TypeError):  # In mid-turn, an attribute may hold a client or a lock.
                        values[each] = copy_of(values[each])
        if name == "__dict__":
            values.pop(_SHARED, None)
        return cls.__getattribute__(clone, name)

    names = {"__module__": cls.__module__, "__qualname__": cls.__qualname__, "__slots__": ()}
    return type(cls.__name__, (_Unregistered, cls), {**names, "__getattribute__": get})


def call_on_copy(actor: Any, function: Callable[..., Any], /, **arguments: Any) -> Any:
    """Call a method that must leave the actor's public attributes alone."""
    clone = copy.copy(actor)
    vars(clone)[_SHARED] = {name: value for name, value in vars(clone).items() if name[0] != "_"}
    object.__setattr__(clone, "__class__", _copying_class(actor.__class__))
    return function(clone, **arguments)
