"""Records the changes that the steps of an `on_message` turn make to the actor's attributes.

A change belongs to the code that last reached the attribute through the actor. A replay repeats the
changes of steps. It only checks the others, which the turn's own code should have repeated.
As in `SharedMutations`, each result carries all changes that are not yet known to be recorded.
"""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from typing import Any, Literal

from .._changes import ABSENT, SCALARS, Snapshot, assign, dump, fingerprint, is_small, load, lookup
from .._json import digest, dumps
from ..errors import ApiError, UsageError, describe
from .attribute_records import split_record, with_record
from .displaced import Displaced
from .mutations import Mutations
from .outlines import OUTLINE, outline, outlines
from .scope import known_scope
from .session import Json, Session

# Stashes hold this key, with the IDs of the changes that a rollback took from carried-over tool calls.
UNDONE_KEY = "_undone_edits"
_UNDONE_MAX = 10_000
# `unknown` is code that got the value before the step began.
Author = Literal["step", "turn", "unknown"]
_CONFLICT = "a replay cannot repeat a step's change to it; change it only in steps, through `self`"


class _Watch:
    """One attribute, as it was when its author last changed."""

    def __init__(self, values: Json, name: str, author: Author) -> None:
        self.holder = {name: values[name]} if name in values else {}
        self.snapshot, self.author = Snapshot(self.holder), author


class AttributeEdits:
    """The changes of one turn. Only small attributes and those that a step uses are compared."""

    def __init__(self, actor: object, turn: int, undone: list[str]) -> None:
        self.actor, self._values, self._turn = actor, vars(actor), turn
        self._lock, self._is_busy = threading.RLock(), False
        self._running: set[Mutations] = set()
        self._watches: dict[str, _Watch] = {}
        self._unconfirmed: dict[str, list[Any]] = {}
        self._seen: set[str] = set()
        self._awaited: list[tuple[Any, str]] = []
        self._error: UsageError | None = None
        self._undone, self._carried = dict.fromkeys(undone), dict[str, None]()
        # A replay skips a finished graph, so any later record may hold the changes of its tool calls.
        self.has_graph = False
        # For each step whose result carries changes, one of their attributes.
        self._carriers: dict[str, str] = {}
        # The large attributes that no code has reached through the actor, and the names that are not new.
        self._outlines: dict[str, list[tuple[tuple[Any, ...], Any, str]]] = {}
        self._names: set[str] = set()

    def begin(self, step: Mutations) -> None:
        """Start to watch an attempt."""
        with self._lock:
            self._running.add(step)
            for name, value in list(self._values.items()):
                if name[0] != "_" and name not in self._watches:
                    if is_small(value):
                        self._outlines.pop(name, None)
                        self._watches[name] = _Watch(self._values, name, "unknown")
                    elif name not in self._outlines:
                        self._outlines[name] = outlines(name, value)
            self._names.update(self._values)

    def access(self, name: str, author: Author) -> None:
        """Note that code is about to read or assign an attribute."""
        with self._lock:
            if self._running and not self._is_busy:
                self._collect_unwatched(name)
                watch = self._watches.get(name)
                if (watch.author if watch else "turn") != author:
                    self._collect(name, author)

    def end(self, step: Mutations) -> None:
        """Note the changes up to the end of an attempt, whatever its outcome."""
        with self._lock:
            for name in [*self._outlines, *self._values]:
                self._collect_unwatched(name, again=len(self._running) > 1)
            for name, watch in list(self._watches.items()):
                self._collect(name, watch.author)
            self._running.remove(step)
            if not self._running:
                self._watches.clear()
                self._names.clear()

    def attach(self, step: str, result: Any) -> Any:
        """Return the value to record, which is usually the result itself."""
        if not (edits := dict(self._unconfirmed)):
            return result
        return with_record(step, result, {"turn": self._turn, "edits": [*edits.items()]})

    async def restore_skipped(self, session: Session, position: int) -> None:
        """Repeat the changes of the steps after `position` that a framework may not ask for again."""
        for name in session.history.skippable_after(position):
            body = {"steps": [name], "timeout": 0}
            try:
                step = await session.call("wait", {**body, "peek": True})
            except ApiError as error:
                if error.reason != "not_found":
                    raise
                continue  # A stash has dropped it.
            # A peek returns no result, but a wait would count an action's outcome as delivered.
            if (step["kind"], step["state"]) == ("local", "COMPLETED"):
                step = await session.call("wait", body)
                if record := split_record(step)[1]:
                    self.restore(name, record, is_nested=False, is_skippable=True)
                    self.note_carried(record)

    def restore(self, step: str, record: Json, *, is_nested: bool, is_skippable: bool) -> None:
        """Repeat the recorded changes that this process has not made, or that a rollback has undone."""
        with self._lock:
            is_earlier = record["turn"] != self._turn
            edits = [(key, edit) for key, edit in record["edits"] if not is_earlier or key in self._undone]
            # An outer step that runs again has repeated its own changes.
            missing = {
                key: edit
                for key, edit in edits
                if key not in self._seen and (is_earlier or not (is_nested and self._is_present(*edit)))
            }
            displaced = Displaced(self._find(load(it[1])) for it in missing.values() if it[0] == "step")
            for key, edit in edits:
                if key not in self._seen:
                    self._seen.add(key)
                    self._unconfirmed[key] = edit = self._rebased(*edit) if is_earlier else edit
                    if key in missing and not self._repeat(displaced, *edit) and is_earlier:
                        # The turn reports the loss. Otherwise the call could never succeed.
                        del self._undone[key]
                if edit[0] != "turn":
                    self._carriers[step] = load(edit[1])[0]
                # A replay skips the steps inside a finished step or graph, whose end carries their changes.
                if not (is_nested or is_skippable):
                    self._unconfirmed.pop(key, None)

    def note_carried(self, record: Json) -> None:
        """Note changes whose step a later turn may recall instead of running it."""
        if record["turn"] == self._turn:
            with self._lock:
                new = [key for key, edit in record["edits"] if edit[0] != "turn" and key not in self._undone]
                self._carried.update(dict.fromkeys(new))

    def note_skipped(self, record: Json) -> None:
        """Note changes that were undone when an operator skipped their turn."""
        with self._lock:
            self._undone.update({key: None for key, edit in record["edits"] if edit[0] != "turn"})

    def undone_after_turn(self, *, rolled_back: bool) -> list[str]:
        """Return the `undone` argument of the next turn."""
        if rolled_back:
            return [*self._undone, *self._carried][-_UNDONE_MAX:]
        return [key for key in self._undone if key not in self._seen]

    def check_stash(self, prefix: str) -> None:
        """Raise `UsageError` if a fiber's stash would drop a step that a replay needs for its changes."""
        for step, name in list(self._carriers.items()):
            if step.startswith(prefix):
                raise UsageError(
                    f"a stash would drop step {step} and its change to {type(self.actor).__name__}.{name}; "
                    "keep the value in the fiber's state, and assign the attribute after the fiber"
                )

    def has_unrecorded(self) -> bool:
        """Return whether a step has made a change that no recorded result is known to carry."""
        return any(edit[0] == "step" for edit in list(self._unconfirmed.values()))

    def check(self) -> None:
        """Raise `UsageError` if a change was lost, or would be lost in a replay."""
        for path, old in self._awaited:
            if self._fingerprint(path) == old:
                self._refuse(path[0], _CONFLICT)
        if self._error:
            raise self._error

    def _collect_unwatched(self, name: str, *, again: bool = False) -> None:
        """Note the changes to a large or new attribute that bypassed the actor."""
        parts = self._outlines.pop(name, [])
        if name[0] != "_" and name not in self._names and name in self._values:
            self._add("unknown", (name,), ABSENT, self._values[name])
        self._names.add(name)
        if parts and parts[0][1] is not self._values.get(name):
            self._refuse(name, _CONFLICT)
        self._is_busy = True  # A value may refer to the actor.
        try:
            for path, part, old in parts:
                if outline(part) != old and not any(step.covers(part) for step in self._running):
                    with suppress(Exception):  # A key that cannot be recorded cannot be saved either.
                        self._note(["unknown", dump(path), old])
            if parts and again:
                self._outlines[name] = outlines(name, self._values.get(name))
        finally:
            self._is_busy = False

    def _collect(self, name: str, next_author: Author) -> None:
        self._is_busy = True  # A value may refer to the actor.
        try:
            watch, self._watches[name] = self._watches.get(name), _Watch(self._values, name, next_author)
            if watch:
                watch.holder.clear()
                watch.holder.update(self._watches[name].holder)
                changes = list(watch.snapshot.changes())
                # Removing a list's item also removes those after it, so the last one must go first.
                removals = [change for change in reversed(changes) if change[2] is ABSENT]
                for path, old, new in removals + [change for change in changes if change[2] is not ABSENT]:
                    parent = lookup(self._values, path[:-1]) if path[1:] else self.actor
                    if not any(step.covers(parent) for step in self._running):
                        self._add(watch.author, path, old, new)
        finally:
            self._is_busy = False

    def _add(self, author: Author, path: tuple[Any, ...], old: Any, new: Any) -> None:
        try:
            edit = [author, dump(path), fingerprint(old)]
            if author == "step":
                value = [] if new is ABSENT else [dump(new)]
                dumps(value)
                edit += [digest(value)[:8], *value]
            elif fingerprint(new) == fingerprint(old):
                # A replay could not tell whether the attribute was replaced through `vars`.
                return self._refuse(path[0], _CONFLICT) if author == "unknown" and not path[1:] else None
        except Exception as error:  # Serializers are the program's code.
            return self._refuse(path[0], f"a step's change to it cannot be recorded: {describe(error)}")
        return self._note(edit)

    def _note(self, edit: list[Any]) -> None:
        self._seen.add(key := os.urandom(8).hex())
        self._unconfirmed[key] = edit

    def _rebased(self, author: Author, stored_path: Any, old: str, *rest: Any) -> list[Any]:
        """Move an earlier turn's append to the end of the list as it is now."""
        *parent, _ = load(stored_path)
        if old == fingerprint(ABSENT) and isinstance(items := self._find(tuple(parent)), list):
            stored_path = dump((*parent, len(items)))
        return [author, stored_path, old, *rest]

    def _is_present(self, author: Author, path: Any, old: str, checksum: str = "", *_: Any) -> bool:
        with suppress(Exception):
            found = lookup(self._values, load(path))
            return digest([] if found is ABSENT else [dump(found)])[:8] == checksum
        return False

    def _repeat(
        self,
        displaced: Displaced,
        author: Author,
        stored_path: Any,
        old: str,
        checksum: str = "",
        *value: Any,
    ) -> bool:
        """Repeat or check a change, and return whether that succeeded."""
        path = load(stored_path)
        is_untouched = (outline(self._find(path)) if old[0] == OUTLINE else self._fingerprint(path)) == old
        if author == "turn" and is_untouched:
            self._awaited.append((path, old))  # Another thread may not have got there yet.
        elif is_untouched != (author == "step") or (checksum and digest(list(value))[:8] != checksum):
            self._refuse(path[0], _CONFLICT)
            return False
        elif author == "step":
            if self._running:
                self._collect_unwatched(path[0])
            if path[0] in self._watches:
                self._collect(path[0], self._watches[path[0]].author)
            try:
                new = [displaced.reuse(load(it)) for it in value]
                assign(self._values, path, *new, exact=not SCALARS.issuperset(map(type, new)))
            except Exception as error:  # An upgrade has changed a class.
                self._refuse(path[0], f"a replay cannot repeat a step's change to it: {describe(error)}")
                return False
            if watch := self._watches.get(path[0]):
                self._watches[path[0]] = _Watch(self._values, path[0], watch.author)
        return True

    def _find(self, path: tuple[Any, ...]) -> Any:
        with suppress(LookupError, TypeError, AttributeError):
            return lookup(self._values, path)
        return ABSENT

    def _fingerprint(self, path: tuple[Any, ...]) -> str | None:
        try:
            return fingerprint(lookup(self._values, path))
        except (LookupError, TypeError, AttributeError):
            return None

    def _refuse(self, name: str, cause: str) -> None:
        # The turn fails at its end, because a framework would hand an exception to the model.
        self._error = self._error or UsageError(f"cannot save {type(self.actor).__name__}.{name}: {cause}")


def note_access(actor: object, name: str) -> None:
    """Report that the calling code uses an attribute of an actor."""
    if name[:1] != "_" and (scope := known_scope()):
        edits = scope.session.attribute_edits
        if edits and edits.actor is actor:
            edits.access(name, "step" if scope.attempt else "turn")
