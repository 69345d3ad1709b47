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

from .._changes import ABSENT, Snapshot, assign, dump, fingerprint, is_small, load, lookup
from .._json import digest, dumps
from ..errors import ApiError, UsageError, describe
from .mutations import Mutations
from .scope import known_scope
from .session import Json, Session

_KEY = "$prism.attributes"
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

    def __init__(self, actor: object, turn: int) -> None:
        self.actor, self._values, self._turn = actor, vars(actor), turn
        self._lock, self._is_busy = threading.RLock(), False
        self._running: set[Mutations] = set()
        self._watches: dict[str, _Watch] = {}
        self._unconfirmed: dict[str, list[Any]] = {}
        self._seen: set[str] = set()
        self._awaited: list[tuple[Any, str]] = []
        self._error: UsageError | None = None

    def begin(self, step: Mutations) -> None:
        """Start to watch an attempt."""
        with self._lock:
            self._running.add(step)
            for name, value in list(self._values.items()):
                if name[0] != "_" and name not in self._watches and is_small(value):
                    self._watches[name] = _Watch(self._values, name, "unknown")

    def access(self, name: str, author: Author) -> None:
        """Note that code is about to read or assign an attribute."""
        with self._lock:
            watch = self._watches.get(name)
            if self._running and not self._is_busy and (watch.author if watch else "turn") != author:
                self._collect(name, author)

    def end(self, step: Mutations) -> None:
        """Note the changes up to the end of an attempt, whatever its outcome."""
        with self._lock:
            for name, watch in list(self._watches.items()):
                self._collect(name, watch.author)
            self._running.remove(step)
            if not self._running:
                self._watches.clear()

    def attach(self, step: str, result: Any) -> Any:
        """Return the value to record, which is usually the result itself."""
        if not (edits := dict(self._unconfirmed)):
            return result
        return {"result": result, _KEY: {"step": digest(step), "turn": self._turn, "edits": [*edits.items()]}}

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
                if record := split_record(name, step.get("result"))[1]:
                    self.restore(record, is_nested=False, is_skippable=True)

    def restore(self, record: Json, *, is_nested: bool, is_skippable: bool) -> None:
        """Repeat the recorded changes that this process has not made."""
        with self._lock:
            for key, edit in record["edits"] if record["turn"] == self._turn else ():
                if key not in self._seen:
                    self._seen.add(key)
                    self._unconfirmed[key] = edit
                    # An outer step that runs again has repeated its own changes.
                    if not (is_nested and self._is_present(*edit)):
                        self._repeat(*edit)
                # A replay skips the steps inside a finished step or graph, whose end carries their changes.
                if not (is_nested or is_skippable):
                    self._unconfirmed.pop(key, None)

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
                return None
        except Exception as error:  # Serializers are the program's code.
            return self._refuse(path[0], f"a step's change to it cannot be recorded: {describe(error)}")
        self._seen.add(key := os.urandom(8).hex())
        self._unconfirmed[key] = edit
        return None

    def _is_present(self, author: Author, path: Any, old: str, checksum: str = "", *_: Any) -> bool:
        with suppress(Exception):
            found = lookup(self._values, load(path))
            return digest([] if found is ABSENT else [dump(found)])[:8] == checksum
        return False

    def _repeat(self, author: Author, stored_path: Any, old: str, checksum: str = "", *value: Any) -> None:
        path = load(stored_path)
        is_untouched = self._fingerprint(path) == old
        if author == "turn" and is_untouched:
            self._awaited.append((path, old))  # Another thread may not have got there yet.
        elif is_untouched != (author == "step") or (checksum and digest(list(value))[:8] != checksum):
            self._refuse(path[0], _CONFLICT)
        elif author == "step":
            if path[0] in self._watches:
                self._collect(path[0], self._watches[path[0]].author)
            try:
                assign(self._values, path, *map(load, value))
            except Exception as error:  # An upgrade has changed a class.
                self._refuse(path[0], f"a replay cannot repeat a step's change to it: {describe(error)}")
            if watch := self._watches.get(path[0]):
                self._watches[path[0]] = _Watch(self._values, path[0], watch.author)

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


def split_record(step: str, recorded: Any) -> tuple[Any, Json | None]:
    """Undo `attach`. The step's digest keeps outside data from counting as changes."""
    record = recorded.get(_KEY) if isinstance(recorded, dict) else None
    if isinstance(record, dict) and record.get("step") == digest(step):
        return recorded["result"], record
    return recorded, None
