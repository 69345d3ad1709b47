"""Saves a block's edits to the actor's attributes in its stash, because a replay skips the code before that.

The code that precedes the first read of the fiber's `state` runs again in a replay. Its edits are
therefore left out, and the others are repeated at that read. Without such a read, they are repeated
when the block begins.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from .._changes import children
from .._json import dumps
from .attribute_log import EditLog
from .attribute_records import RECORD_KEY, UNRECORDABLE, Edit, attribute_of, lost_edit, with_record
from .attribute_replay import AttributeReplay
from .session import VALUE_BYTES_MAX, Json
from .state_changes import assign

if TYPE_CHECKING:
    from .attribute_edits import AttributeEdits
    from .scope import Scope

# The stashes of an agent share 24 MiB, and the actor's state may need 16.
_RECORD_BYTES_MAX = 4 << 20
_GROWABLE = (list, int, float)
_REBUILT = "its fiber's stash has already restored it; do not rebuild it from the fiber's state"


class FiberEdits:
    """The edits of the code in one fiber, including its steps and inner fibers.

    A head is the code from the start of the block, or from a stash, up to the next step or action.
    """

    def __init__(self, turn: AttributeEdits, log: EditLog, scope: Scope, record: Json | None) -> None:
        self._turn, self.log, self.scope, self._values = turn, log, scope, vars(turn.actor)
        self._unrestored, self._has_record = record, record is not None
        self._is_at_read = bool(record and record["at_read"])
        self._awaits_first_read = not scope.stash or self._is_at_read
        self._is_resumed = bool(scope.stash)
        self._preamble: list[Edit] = []
        # The attributes that have grown in a head, and how much the stash has added to each.
        self._growing: set[str] = set(record["growing"] if record else ())
        self._restored: dict[str, float] = {}
        self._head: dict[str, float] | None = self._amounts()
        self._head_has_read = False
        self._withheld: list[tuple[list[Any], int, list[Any]]] = []

    def begin(self) -> None:
        """Note the start of the block."""
        if not self._is_at_read:
            self._restore()

    def note_read(self, state: Any) -> None:
        """Note that the program reads the fiber's `state`."""
        if self._head is None or self._head_has_read:
            return
        self._head_has_read = True
        if self._awaits_first_read:
            self._awaits_first_read, self._is_at_read = False, True
            self._preamble, self._head = self.log.take(), self._amounts()
            self._restore()
            self._withhold(state)
        elif self._preamble and (names := _names(self.log.flush()) & _names(self._preamble)):
            # The loop changes these before it reads the state, so they were no preamble.
            if self._is_resumed:
                self._lose(min(names), "a loop changes it before it reads its fiber's state; read that first")
            self.log.prepend(self._preamble)
            self._preamble, self._is_at_read = [], False

    def end_head(self) -> None:
        """Note a step or action in the fiber, or the end of its block."""
        if self._head is None:
            return
        self._restore()
        for name, growth in self._growth().items():
            is_doubled = name not in self._growing and growth == self._restored.get(name)
            if is_doubled and not isinstance(self._values[name], list):
                self._lose(name, _REBUILT)
            self._growing.add(name)
        while self._withheld:
            items, start, added = self._withheld.pop()
            if not _are_equal(items[start : start + len(added)], added):
                items[start:start] = added
        self._head, self._restored, self._awaits_first_read = None, {}, False

    def stash(self, state: Any, state_bytes: int) -> tuple[Json, Callable[[], None]]:
        """Return the fields of a `stash` call, and the function to call once Prism has stored them."""
        self.end_head()
        new = self.log.flush()
        limit = min(_RECORD_BYTES_MAX, VALUE_BYTES_MAX - state_bytes - len(dumps([*self._values])) - 1000)
        self.log.compact(limit, f"{UNRECORDABLE}: the changes in a fiber exceed 4 MiB")
        for edit in (*new, *self.log.edits[:1]):
            self._turn.check_recordable(edit)
        kept, count = self.log.stored, len(self.log.edits)
        header = {"at_read": self._is_at_read, "growing": sorted(self._growing)}

        def committed() -> None:
            self.log.stored, self._has_record = count, count > 0
            self._head, self._head_has_read = self._amounts(), False

        if not count:
            return {"state": state}, committed
        if not (self._has_record and self.scope.session.has_turns):
            record = {**header, "edits": self.log.edits}
            return {"state": with_record(self.scope.path, state, record)}, committed
        changes = [assign(["result"], state), *(assign([RECORD_KEY, key], it) for key, it in header.items())]
        changes.append({"path": [RECORD_KEY, "edits"], "keep": kept, "append": self.log.edits[kept:]})
        return {"changes": changes}, committed

    def _restore(self) -> None:
        """Repeat the stash's edits. The log notices them, so the next stash has them too."""
        if not (record := self._unrestored):
            return
        self._unrestored, replay, self._head = None, AttributeReplay(self._values), self._amounts()
        for edit in record["edits"]:
            self._turn.access(attribute_of(edit), self.scope)
            if cause := replay.apply(edit, is_disturbed=True):
                self._lose(attribute_of(edit), cause)
        self._restored, self._head = self._growth(), self._amounts()

    def _lose(self, name: str, cause: str) -> None:
        self._turn.refuse(name, cause)
        self.log.add_loss(lost_edit(name, cause, is_certain=False))

    def _withhold(self, state: Any) -> None:
        """Take out the restored items that `state` has too, until the head shows whether it adds them itself.

        Released programs had no other way to keep them.
        """
        lists = [it for it in (state, *(it for _, it in children(state))) if isinstance(it, list)]
        for name, growth in self._restored.items():
            items, count = self._values[name], int(growth)
            if isinstance(items, list) and count > 0:
                added = items[-count:]
                if any(it is not items and _are_equal(it[-count:], added) for it in lists):
                    del items[-count:]
                    self._withheld.append((items, len(items), added))

    def _amounts(self) -> dict[str, float]:
        values = [(name, value) for name, value in list(self._values.items()) if name[0] != "_"]
        return {name: len(it) if type(it) is list else it for name, it in values if type(it) in _GROWABLE}

    def _growth(self) -> dict[str, float]:
        before = self._head or {}
        return {name: it - before[name] for name, it in self._amounts().items() if before.get(name, it) != it}


def _names(edits: list[Edit]) -> set[str]:
    return {attribute_of(edit) for edit in edits if edit["kind"] != "hold"}


def _are_equal(one: list[Any], other: list[Any]) -> bool:
    with suppress(Exception):  # An array's comparison has no truth value.
        return one == other
    return False
