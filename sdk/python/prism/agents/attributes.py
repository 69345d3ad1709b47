"""Saves and restores an actor's attributes. After a turn, they are what a restart would load."""

from __future__ import annotations

import sys
from contextlib import suppress
from functools import cached_property
from typing import Any, NamedTuple

from .._hints import bound_hints
from .class_defaults import is_state, resolvable_hints, survives_saving
from .saved_values import SavedValue, ValueUpdate, copy_of, encode
from .session import Json
from .snapshots import PointerSnapshot
from .state_changes import apply_changes, assignment, changes_between


class StateUpdate(NamedTuple):
    """A turn's changes, and for each attribute to rebuild the number of list items that stay."""

    changes: list[Json]
    rebuilt: dict[str, int]


class Attributes:
    """The public attributes of one actor. `saved` is their JSON form in the last stash."""

    def __init__(self, actor: object, saved: Json, *, has_handler: bool) -> None:
        self.saved, self._values, self._class = saved, vars(actor), type(actor)
        self._has_handler = has_handler
        self._loaded: dict[str, SavedValue] = {}
        # The JSON forms of the constructor's values, and of the class's mutable defaults.
        self._initial: Json = {}
        self._defaults: Json = {}
        # The copies of those defaults that the program has not assigned, and the ones that serve as caches.
        self._copies: Json = {}
        self._caches: set[str] = set()
        for name in self._public():
            # Without `on_message`, the first call may still replace a value that cannot be saved.
            with suppress(*([] if has_handler and name not in saved else [TypeError])):
                if has_handler or name not in saved:
                    self._initial[name] = self.stored(name)
        self._unsaved = set(self._public()) - {*saved, *self._initial}
        self._find_defaults()
        for name in saved:
            self._rebuild(name, 0)

    @cached_property
    def _hints(self) -> dict[str, Any]:
        # An actor without public attributes may have hints that only a type checker can resolve.
        return bound_hints(self._class)

    def update(self) -> StateUpdate:
        """Return the changes since the last stash. Raises `TypeError` if a value cannot be saved."""
        deleted = [name for name in self.saved if name not in self._values]
        update = StateUpdate([{"path": [name], "delete": True} for name in deleted], {})
        for name in self._public():
            if edit := self._edit(name):
                update.changes.extend(edit.changes)
                update.rebuilt[name] = edit.kept
        return update

    def has_changed(self, update: StateUpdate) -> bool:
        """Return whether this turn has changed an attribute. The first update also has unchanged ones."""
        names = {change["path"][0] for change in update.changes}
        initial = {name: value for name, value in self._initial.items() if name not in self.saved}
        return any(name not in initial or self.stored(name) != initial[name] for name in names)

    def commit(self, update: StateUpdate) -> None:
        """Continue from an update that Prism has stored."""
        apply_changes(self.saved, update.changes)
        self._loaded = {name: value for name, value in self._loaded.items() if name in self.saved}
        for name, kept in update.rebuilt.items():
            self._rebuild(name, kept)
            self._loaded[name].is_verified = True
        if self._has_handler:
            self._reset()

    def roll_back(self) -> None:
        """Return to the last stash, or to the initial value of an attribute that it lacks."""
        for name in set(self._public()) - self._unsaved - self.saved.keys():
            del self._values[name]
        for name, loaded in self._loaded.items():
            self._rebuild(name, loaded.unchanged_items(self._values.get(name)))
        self._reset()

    def note_assignment(self, name: str) -> None:
        """Note that the program assigns an attribute. After `+=`, it is still the same object."""
        self._copies.pop(name, None)

    def snapshots(self, name: str) -> list[PointerSnapshot]:
        """Return the snapshots of an attribute from the start of the turn, if it is saved."""
        return self._loaded[name].snapshots() if name in self._loaded else []

    def _public(self) -> list[str]:
        return [name for name in self._values if name[0] != "_"]

    def _find_defaults(self) -> None:
        """Find defaults such as `history: list[str] = []`, of which the actor needs its own copy."""
        for name in dir(self._class):
            default = getattr(self._class, name, None)
            if name[0] == "_" or name in self._values or type(default).__hash__ is not None:
                continue
            if is_state(default, hint := self._default_hint(name)):
                with suppress(TypeError):  # A list of tools is a constant, not state.
                    stored = encode(hint or Any, default)
                    self._copy_default(name)
                    self._defaults[name] = stored

    def _default_hint(self, name: str) -> Any:
        try:
            return self._hints.get(name)
        except (NameError, AttributeError, TypeError):
            if self._has_handler:
                raise
            # Released SDKs did not resolve the hints of a class that has only defaults.
            self._hints = resolvable_hints(self._class)
            return self._hints.get(name)

    def _copy_default(self, name: str) -> None:
        self._values[name] = self._copies[name] = copy_of(getattr(self._class, name))

    def _reset(self) -> None:
        """Give the attributes that are not saved their initial values."""
        for name in [name for name in (*self._initial, *self._defaults) if name not in self.saved]:
            if name in self._defaults:
                self._copy_default(name)
            else:
                self._values[name] = SavedValue(self._hint(name)).load(self._initial[name], 0)

    def _hint(self, name: str) -> Any:
        return self._hints.get(name, Any)

    def _edit(self, name: str) -> ValueUpdate | None:
        if name not in self.saved:
            return (
                None if self._stays_unsaved(name) else ValueUpdate([assignment([name], self.stored(name))], 0)
            )
        loaded, value, saved = self._loaded[name], self._values[name], self.saved[name]
        if loaded.is_unchanged(value):
            return None
        if edit := loaded.edit_end([name], saved, value):
            return edit
        return ValueUpdate(
            changes_between([name], saved, loaded.keep_unknown_fields(value, self.stored(name))), 0
        )

    def _stays_unsaved(self, name: str) -> bool:
        """An unchanged default stays out of the state, so that an upgrade can edit it."""
        if self._has_handler:
            return name in self._defaults and self._equals_default(name)
        if name not in self._copies or self._copies[name] is not self._values[name]:
            return False
        if name in self._caches:
            return True
        with suppress(TypeError, ValueError):
            if self._equals_default(name):
                return True
        if survives_saving(self._hint(name), self._values[name]):
            return False
        # Released programs keep caches in class attributes, which saving would alter or refuse.
        self._caches.add(name)
        print(
            f"prism: {self._class.__name__}.{name} is not saved, because its contents would not load "
            "unchanged; give it a type hint that fits them, or `ClassVar` if it is not state",
            file=sys.stderr,
        )
        return True

    def _equals_default(self, name: str) -> bool:
        return not changes_between([name], self._defaults[name], self.stored(name))

    def _rebuild(self, name: str, kept: int) -> None:
        if name not in self._loaded:
            self._loaded[name] = SavedValue(self._hint(name))
        self._values[name] = self._loaded[name].load(self.saved[name], kept)

    def stored(self, name: str) -> Any:
        """Return an attribute's JSON form, or raise `TypeError`."""
        try:
            return encode(self._hint(name), self._values[name])
        except TypeError as error:
            advice = "if it is not state, start its name with an underscore"
            raise TypeError(f"cannot save {self._class.__name__}.{name}: {error}; {advice}") from None
