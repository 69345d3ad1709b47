"""Notices a change inside an object whose entries cannot be listed, such as an array or a data frame."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from .._changes import holds_data
from .._hints import is_record
from .._json import digest
from .lost_changes import pickle_digest
from .snapshots import is_container, private_fields, unknown_in

# These base classes add no state.
_STATELESS_MODULES = ("abc", "collections.abc", "typing")


class OpaqueParts:
    """The state of such objects in one attribute. `stored` returns the attribute's JSON form."""

    def __init__(self, unknown: Iterable[Any], stored: Callable[[], Any]) -> None:
        self._stored = stored
        self._pickles = [(part, _state_digest(part)) for part in _opaque_among(unknown)]
        # A library's object may change only a cache, but a dataclass's private field is always stored.
        is_exact = all(before and is_record(type(part)) for part, before in self._pickles)
        self._form = None if is_exact else self._stored_digest()

    def changed_type(self) -> type | None:
        """Return the class of an object that has changed. One that cannot be stored is no state."""
        changed = [part for part, before in self._pickles if before and _state_digest(part) != before]
        if not changed and self._form:
            changed = [part for part, before in self._pickles if not before]
        if changed and self._stored_digest() not in (None, self._form):
            return type(changed[0])
        return None

    def _stored_digest(self) -> str | None:
        with suppress(Exception):
            return digest(self._stored())
        return None


def _opaque_among(unknown: Iterable[Any]) -> list[Any]:
    """Look into the program's own objects, whose public fields are recorded like a dataclass's."""
    found, seen, pending = [], set(), list(unknown)
    for part in pending:
        if id(part) not in seen:
            seen.add(id(part))
            if _hidden_state(part) is not None:
                found.append(part)
            if _has_fields(type(part)):
                pending += unknown_in([it for name, it in vars(part).items() if name[0] != "_"])
    return found


def _has_fields(kind: type) -> bool:
    """Return whether a class other than a record keeps all its state in its instances' dictionaries."""
    bases = [base for base in kind.__mro__[:-1] if base.__module__ not in _STATELESS_MODULES]
    is_plain = all(holds_data(base) and not vars(base).get("__slots__") for base in bases)
    return is_plain and bool(kind.__dictoffset__) and not is_container(kind)


def _hidden_state(part: Any) -> Any:
    """Return the part of an object that `entries_of` omits, if there is any."""
    if names := private_fields(part.__class__):
        return [getattr(part, name, None) for name in names]
    if _has_fields(type(part)):
        return {name: value for name, value in vars(part).items() if name[0] == "_"} or None
    return part


def _state_digest(part: Any) -> str | None:
    with suppress(Exception):  # Properties are the program's code.
        return pickle_digest(_hidden_state(part))
    return None
