"""Tracks which of a turn's edits to the actor's attributes are recorded, repeated or undone.

As in `SharedMutations`, each result carries all edits that are not yet known to be recorded.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Iterator, Set
from contextlib import contextmanager
from typing import Any

from .._json import dumps
from ..errors import ApiError, UsageError
from .attribute_records import UNRECORDABLE, Edit, attribute_of, lost_edit, split_record, with_record
from .attribute_replay import AttributeReplay
from .attribute_watcher import AttributeWatcher, Author
from .attributes import Attributes
from .mutations import Mutations
from .scope import known_scope
from .session import VALUE_BYTES_MAX, Json, Session

# Stashes hold this key, with the IDs of the changes that a rollback took from carried-over tool calls.
UNDONE_KEY = "_undone_edits"
_UNDONE_MAX = 10_000
_WRAPPER_BYTES = 200
# The kinds of edits that a rollback can take from a step.
_UNDOABLE = ("step", "unknown")


class AttributeEdits:
    """The edits of one turn.

    With `is_strict`, a change that a replay would lose fails the first run too. Released methods
    have always been free to make such changes.
    """

    def __init__(
        self, actor: object, attributes: Attributes, turn: int, undone: list[str], *, is_strict: bool
    ) -> None:
        self.actor, self._turn, self._is_strict = actor, turn, is_strict
        self._lock = threading.RLock()
        self._watcher = AttributeWatcher(actor, attributes, self._note)
        self._replay = AttributeReplay(vars(actor))
        self._unconfirmed: dict[str, Edit] = {}
        self._seen: set[str] = set()
        self._error: UsageError | None = None
        self._undone, self._carried = dict.fromkeys(undone), dict[str, None]()
        # A replay skips a finished graph, so any later record may hold the changes of its tool calls.
        self.has_graph = False
        # For each step whose result carries changes, one of their attributes.
        self._carriers: dict[str, str] = {}

    @property
    def arguments(self) -> dict[str, Json]:
        """The arguments of each step that the program waits for. An edit may put one in an attribute."""
        return self._replay.arguments

    @contextmanager
    def watching(self, step: Mutations) -> Iterator[None]:
        """Note the changes during an attempt, whatever its outcome."""
        with self._lock:
            self._watcher.begin(step)
        try:
            yield
        finally:
            with self._lock:
                self._watcher.end(step)

    def access(self, name: str, author: Author) -> None:
        """Note that code is about to read or assign an attribute."""
        with self._lock:
            self._watcher.access(name, author)

    def note_lost(self, objects: Set[int], step: str) -> None:
        """Note the IDs of objects that have changed in a step's arguments, but that it cannot record."""
        cause = f"step {step} could not record a change to its argument; change the attribute through `self`"
        with self._lock:
            self._watcher.note_lost(objects, cause)

    def attach(self, step: str, result: Any) -> Any:
        """Return the value to record, which is usually the result itself."""
        if not (edits := dict(self._unconfirmed)):
            return result
        if len(dumps([result, [*edits.items()]])) > VALUE_BYTES_MAX - _WRAPPER_BYTES:
            # Prism would refuse the result, although the step's effect has happened.
            with self._lock:
                for key in edits:
                    self._unconfirmed.pop(key, None)
                for name in {attribute_of(edit) for edit in edits.values() if edit["kind"] != "hold"}:
                    self._note(lost_edit(name, f"{UNRECORDABLE}: it exceeds 16 MiB", is_certain=True))
                edits = dict(self._unconfirmed)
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
            edits = {key: edit for key, edit in record["edits"] if not is_earlier or key in self._undone}
            if unseen := {key: edit for key, edit in edits.items() if key not in self._seen}:
                with self._watcher.paused():
                    self._repeat(unseen, is_earlier=is_earlier, is_nested=is_nested and not is_earlier)
            for key, edit in edits.items():
                if edit["kind"] in _UNDOABLE:
                    self._carriers[step] = attribute_of(edit)
                # A replay skips the steps inside a finished step or graph, whose end carries their changes.
                if not (is_nested or is_skippable):
                    self._unconfirmed.pop(key, None)

    def _repeat(self, edits: dict[str, Edit], *, is_earlier: bool, is_nested: bool) -> None:
        # An outer step that runs again has repeated its own changes.
        present = {key for key, edit in edits.items() if is_nested and self._replay.is_present(edit)}
        if present:
            present.update(key for key, edit in edits.items() if edit["kind"] == "contents")
        is_disturbed = is_nested or any(edit["kind"] == "turn" for edit in edits.values())
        for key, edit in edits.items():
            self._seen.add(key)
            self._unconfirmed[key] = edit = self._replay.rebased(edit) if is_earlier else edit
            if key not in present and (cause := self._replay.apply(edit, is_disturbed=is_disturbed)):
                self._refuse(attribute_of(edit), cause)
                if is_earlier:
                    # The turn reports the loss. Otherwise the call could never succeed.
                    del self._undone[key]

    def note_carried(self, record: Json) -> None:
        """Note changes whose step a later turn may recall instead of running it."""
        if record["turn"] == self._turn:
            with self._lock:
                new = [key for key in _undoable(record) if key not in self._undone]
                self._carried.update(dict.fromkeys(new))

    def note_skipped(self, record: Json) -> None:
        """Note changes that were undone when an operator skipped their turn."""
        with self._lock:
            self._undone.update(dict.fromkeys(_undoable(record)))

    def undone_after_turn(self, *, rolled_back: bool) -> list[str]:
        """Return the `undone` argument of the next turn."""
        if rolled_back:
            return [*self._undone, *self._carried][-_UNDONE_MAX:]
        return [key for key in self._undone if key not in self._seen]

    def check_stash(self, prefix: str, warnings: set[object]) -> None:
        """Refuse or warn about a fiber's stash that would drop a step that a replay needs for its changes."""
        for step, name in list(self._carriers.items()):
            if step.startswith(prefix):
                problem = (
                    f"a stash would drop step {step} and its change to {type(self.actor).__name__}.{name}; "
                    "keep the value in the fiber's state, and assign the attribute after the fiber"
                )
                if self._is_strict:
                    raise UsageError(problem)
                del self._carriers[step]
                if (key := ("stash", name)) not in warnings:
                    warnings.add(key)
                    print(f"prism: {problem}", file=sys.stderr)

    def has_unrecorded(self) -> bool:
        """Return whether a step may have made a change that no recorded result is known to carry."""
        return any(edit["kind"] != "turn" for edit in list(self._unconfirmed.values()))

    def refuse_unrecorded(self, cause: str) -> None:
        """Fail the turn, because Prism has refused a record."""
        name = next(map(attribute_of, list(self._unconfirmed.values())), "*")
        self._refuse(name, f"{UNRECORDABLE}: {cause}")

    def check(self) -> None:
        """Raise `UsageError` if a change was lost, or would be lost in a replay."""
        if missing := self._replay.first_missing():
            self._refuse(*missing)
        if self._error:
            raise self._error

    def _note(self, edit: Edit) -> None:
        self._seen.add(key := os.urandom(8).hex())
        self._unconfirmed[key] = edit
        if edit.get("is_certain") and self._is_strict:
            self._refuse(attribute_of(edit), edit["cause"])

    def _refuse(self, name: str, cause: str) -> None:
        # The turn fails at its end, because a framework would hand an exception to the model.
        self._error = self._error or UsageError(f"cannot save {type(self.actor).__name__}.{name}: {cause}")


def _undoable(record: Json) -> list[str]:
    return [key for key, edit in record["edits"] if edit["kind"] in _UNDOABLE]


def note_access(actor: object, name: str) -> None:
    """Report that the calling code uses an attribute of an actor."""
    if name[:1] != "_" and (scope := known_scope()):
        edits = scope.session.attribute_edits
        if edits and edits.actor is actor:
            edits.access(name, "step" if scope.attempt else "turn")
