"""Saves and restores an actor's attributes, at a cost that follows what a turn changed.

Encoding a value by its hint is slow, so a large attribute is first compared with its pickled form from
the last turn. That also finds a change deep inside an old item. Nothing is ever unpickled from storage.
"""

from __future__ import annotations

import copy
import pickle
from contextlib import suppress
from typing import Any, ClassVar, NamedTuple, get_origin

from .._hints import ADAPTED, bound_hints
from .._json import restore_recorded, store
from .session import Json
from .state_changes import apply_changes, assign, changes_between, splice

# A list is compared in blocks of this many items.
_BLOCK_ITEMS = 32
# A smaller attribute is encoded and rebuilt after each turn, so that it is exactly what a restart loads.
_LARGE_BYTES = 4096


class Update(NamedTuple):
    """A turn's changes, and for each attribute to rebuild the number of list items that stay."""

    changes: list[Json]
    rebuilt: dict[str, int]


class Attributes:
    """The public attributes of one actor. `saved` is their JSON form in the last stash."""

    def __init__(self, actor: object, saved: Json, *, has_handler: bool) -> None:
        self.saved, self._values, self._name = saved, vars(actor), type(actor).__name__
        self._hints = bound_hints(type(actor))
        self._pickles: dict[str, list[bytes]] = {}
        self._defaults: Json = {}
        self._initial: Json = {}
        for name in saved:
            self._rebuild(name, 0)
        if has_handler:
            self._copy_defaults(type(actor))
        for name in self._public():
            # Without `on_message`, the first call may still replace a value that cannot be saved.
            with suppress(*([] if has_handler else [TypeError])):
                if name not in saved:
                    self._initial[name] = self._store(name)
        self._unsaved = set(self._public()) - {*saved, *self._initial}

    def update(self) -> Update:
        """Return the changes since the last stash. Raises `TypeError` if a value cannot be saved."""
        update = Update(
            [{"path": [name], "delete": True} for name in self.saved if name not in self._values], {}
        )
        for name in self._public():
            if name not in self.saved:
                stored = self._store(name)
                # An unchanged default stays out of the state, so that an upgrade can edit it.
                if name not in self._defaults or changes_between([name], self._defaults[name], stored):
                    update.changes.append(assign([name], stored))
                    update.rebuilt[name] = 0
            elif not self._update_large(name, update):
                update.changes.extend(changes_between([name], self.saved[name], self._store(name)))
                update.rebuilt[name] = 0
        return update

    def commit(self, update: Update) -> None:
        """Continue from an update that Prism has stored."""
        apply_changes(self.saved, update.changes)
        for name, kept in update.rebuilt.items():
            self._rebuild(name, kept)

    def roll_back(self) -> None:
        """Return to the last stash, or to the initial value of an attribute that it lacks."""
        for name in set(self._public()) - self._unsaved:
            del self._values[name]
        for name, stored in self._initial.items():
            self._values[name] = self._restore(name, stored)
        for name in self.saved:
            self._rebuild(name, 0)

    def _public(self) -> list[str]:
        return [name for name in self._values if name[0] != "_"]

    def _copy_defaults(self, cls: type) -> None:
        """Give the actor its own copy of defaults such as `history: list[str] = []`."""
        for name in dir(cls):
            hint, default = self._hints.get(name), getattr(cls, name, None)
            is_mutable = isinstance(default, (list, dict, set)) or (hint and type(default).__hash__ is None)
            is_shared = name[0] == "_" or ClassVar in (hint, get_origin(hint))
            if is_mutable and not is_shared and name not in self._values:
                with suppress(TypeError):  # A list of tools is a constant, not state.
                    self._defaults[name] = store(hint or Any, default)
                    self._values[name] = copy.deepcopy(default)

    def _update_large(self, name: str, update: Update) -> bool:
        """Handle an attribute that is unchanged, or a list whose start is. Return false for any other."""
        value, pickles = self._values[name], self._pickles.get(name, [])
        if sum(map(len, pickles)) < _LARGE_BYTES:
            return False
        path, items = _array_in([name], self.saved[name])
        if type(value) is not list or items is None:
            return _pickled(value, 0) == pickles
        kept = 0
        for block in pickles[:-1]:
            if _pickled(value[kept : kept + _BLOCK_ITEMS], 0)[:1] != [block]:
                break
            kept += _BLOCK_ITEMS
        tail_path, tail = _array_in([name], self._store(name, value[kept:]))
        if tail is None or (tail and tail_path != path):
            return False
        update.changes.extend(splice(path, kept, items[kept:], tail))
        update.rebuilt[name] = kept
        return True

    def _rebuild(self, name: str, kept: int) -> None:
        stored = self.saved[name]
        if not kept:
            value = self._restore(name, stored)
        else:
            tail = {ADAPTED: stored[ADAPTED][kept:]} if isinstance(stored, dict) else stored[kept:]
            value = self._values[name][:kept] + self._restore(name, tail)
        self._values[name] = value
        new = _pickled(value, kept)
        self._pickles[name] = new and self._pickles.get(name, [])[: kept // _BLOCK_ITEMS] + new

    def _restore(self, name: str, stored: Any) -> Any:
        # Without the copy, the attribute could share its parts with `saved`.
        return restore_recorded(self._hints.get(name, Any), pickle.loads(pickle.dumps(stored)))

    def _store(self, name: str, part: list[Any] | None = None) -> Any:
        try:
            return store(self._hints.get(name, Any), self._values[name] if part is None else part)
        except TypeError as error:
            advice = "if it is not state, start its name with an underscore"
            raise TypeError(f"cannot save {self._name}.{name}: {error}; {advice}") from None


def _array_in(path: list[str], stored: Any) -> tuple[list[str], list[Any] | None]:
    """Find the array of a stored list, which Pydantic's format wraps in an object."""
    if isinstance(stored, dict) and ADAPTED in stored:
        path, stored = [*path, ADAPTED], stored[ADAPTED]
    return path, stored if isinstance(stored, list) else None


def _pickled(value: Any, start: int) -> list[bytes]:
    """Pickle a value whole, or a list in blocks from `start` on. Return nothing if pickle refuses it."""
    try:
        if type(value) is not list:
            return [pickle.dumps(value, 4)]
        starts = range(start, len(value) + 1, _BLOCK_ITEMS)
        return [pickle.dumps(value[at : at + _BLOCK_ITEMS], 4) for at in starts]
    except Exception:
        return []
