"""Saves a block's edits to the actor's attributes in its stash, because a replay skips the code before that.

The code that precedes the first read of the fiber's `state` runs again in a replay. Its edits are
therefore left out, and the others are repeated at that read. Without such a read, they are repeated
when the block begins. `attribute_heads` and `attribute_setup` check the one-time code that follows.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from .._changes import ABSENT, children, dump
from .._json import digest, dumps
from .attribute_heads import Head, recorded_head, summarize_call, summarize_edits, summarize_step
from .attribute_log import EditLog
from .attribute_records import RECORD_KEY, UNRECORDABLE, Edit, attribute_of, with_record
from .attribute_replay import AttributeReplay
from .attribute_setup import SetupCheck
from .session import VALUE_BYTES_MAX, Json
from .state_changes import assignment

if TYPE_CHECKING:
    from .attribute_edits import AttributeEdits
    from .scope import Scope

# The stashes of an agent share 24 MiB, and the actor's state may need 16.
_RECORD_BYTES_MAX = 4 << 20
_STASH = "prism.stash"
# A marker's name has one bit for each.
_ONCE_MAX = 64
_AMBIGUOUS = (
    "a replay runs the start of its fiber again, and cannot tell whether the stash has that change; "
    "change it before the fiber, or after the loop's first step"
)


class FiberEdits:
    """The edits of the code in one fiber, including its steps and inner fibers."""

    def __init__(self, turn: AttributeEdits, log: EditLog, scope: Scope, record: Json | None) -> None:
        self._turn, self.log, self.scope, self._values = turn, log, scope, vars(turn.actor)
        self._unrestored, self._has_record = record, record is not None
        header = record or {}
        self._is_at_read: bool = header.get("at_read", False)
        self._awaits_first_read = self._is_at_read or not record
        self._preamble: list[Edit] = []
        # The attributes that the block had changed at the last stash, and those that only its first head did.
        self._owned: set[str] = set(header.get("owned", ()))
        self._once: list[str] = header.get("once", [])
        # The call that ended the first head.
        self._opening: str | None = header.get("opening")
        # Whether only the head after the stash can show that the preamble is no part of the loop.
        self._needs_marker: bool = header.get("needs_marker", False)
        self._setup, self._first_calls = SetupCheck(**header.get("setup", {})), set[str]()
        self._is_resuming, self._expected = bool(record), recorded_head(scope) if record else None
        self._head: list[Edit] | None = []
        self._head_has_read = self._is_in_setup = self._has_stashed = self._is_first_stash = False
        self._unstashed: list[Edit] = []
        # The contents of the restored attributes, and the number of items that the stash added to lists.
        self._restored: dict[str, object] = {}
        self._added: dict[str, int] = {}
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
            self._end_preamble()
            self._withhold(state)
        elif self._preamble and _names(self._flush()) & _names(self._preamble):
            # The loop changes these before it reads the state, so they were no preamble.
            self.log.prepend(self._preamble)
            self._preamble, self._is_at_read = [], False

    def _end_preamble(self) -> None:
        self._awaits_first_read, self._is_at_read, self._preamble = False, True, self.log.take()
        self._restore()

    def end_head(self, step: str = "", *, is_last: bool = False) -> None:
        """Note a step, action, stash or inner fiber. `is_last` stands for the end of the block."""
        if self._head is not None:
            self._end_head(step, is_last=is_last)
        elif not (self._has_record or self._has_stashed or is_last):
            self._note_first_call(self._setup.summarize(step))
        if is_last and self._setup.assumed:
            self._note_loop_call(summarize_call(step))

    def _note_first_call(self, call: str) -> None:
        # Each check scans the attributes, and a block may have thousands of steps.
        if call not in self._first_calls and not _names(self.log.peek()):
            self._setup.safe_calls.append(call)
        self._first_calls.add(call)

    def _note_loop_call(self, call: str) -> None:
        if miscounted := self._setup.note_loop_call(call):
            self._lose(miscounted, _AMBIGUOUS)

    def _end_head(self, step: str, *, is_last: bool) -> None:
        if self._unrestored:
            self._end_preamble()
        while self._withheld:
            items, start, added = self._withheld.pop()
            if not _are_equal(items[start : start + len(added)], added):
                items[start:start] = added
        call, expected = self._setup.summarize(step), self._expected
        is_opening = summarize_call(step) == self._opening
        if self._is_resuming and expected and expected.call != call and not is_last and step != _STASH:
            # The steps before the loop run again too, so the head lasts until the loop's first step.
            self._is_in_setup |= is_opening
            if self._is_in_setup:
                return
        self._flush()
        head, self._head, self._awaits_first_read = self._head or [], None, False
        if self._opening is None:
            self._opening, self._once = call, sorted(_names(head))[:_ONCE_MAX]
            self._setup.first_step = summarize_step(step)
        elif self._is_resuming:
            self._check_head(head)
            if expected:
                self._note_loop_call(expected.call)
            elif is_opening and self._setup.is_unproven(call):
                self._setup.assumed = call
        else:
            may_have_setup = not is_opening or self._setup.is_unproven(call)
            self._record_head(head, call, is_last=is_last, may_have_setup=may_have_setup)
            self._note_loop_call(call)

    def _record_head(self, head: list[Edit], call: str, *, is_last: bool, may_have_setup: bool) -> None:
        # After a single iteration, nothing shows whether the first head belonged to the loop.
        is_unproven = is_last and self._is_first_stash
        changed = _names(head)
        skipped = sum(
            1 << at for at, name in enumerate(self._once) if name not in changed and not is_unproven
        )
        if skipped or changed & self._owned or self._needs_marker or (self._owned and may_have_setup):
            Head(skipped, call, summarize_edits(head, self._owned)).record(self.scope)
        self._once = [name for name in self._once if name not in changed]

    def _check_head(self, head: list[Edit]) -> None:
        skipped, self._is_resuming = self._skipped(), False
        touched = _names(head) & self._owned - skipped
        changed = {name for name in touched if self._contents(name) != self._restored.get(name)}
        if self._expected:
            is_right = self._expected.edits in (summarize_edits(head, it) for it in (touched, changed))
        else:
            is_right = not (changed or self._needs_marker)
        missing = skipped - _names(head)
        if missing or not is_right:
            self._lose(min(missing or changed or _names(self._preamble) or self._owned), _AMBIGUOUS)
        self._once = [name for name in self._once if name in skipped or name not in changed]

    def _skipped(self) -> set[str]:
        """Return the attributes that only one-time code has changed. A replay leaves them to that code."""
        bits = self._expected.skipped if self._expected else 0
        return {name for at, name in enumerate(self._once) if bits >> at & 1}

    def _flush(self) -> list[Edit]:
        new = self.log.flush()
        self._unstashed += new
        if self._head is not None:
            self._head += new
        else:
            changed = _names(new)
            self._once = [name for name in self._once if name not in changed]
        return new

    def stash(self, state: Any, state_bytes: int) -> tuple[Json, Callable[[], None]]:
        """Return the fields of a `stash` call, and the function to call once Prism has stored them."""
        self.end_head(_STASH)
        after_head = _names(self._flush())
        new, self._unstashed = self._unstashed, []
        limit = min(_RECORD_BYTES_MAX, VALUE_BYTES_MAX - state_bytes - 2 * len(dumps([*self._values])) - 1000)
        self.log.compact(limit, f"{UNRECORDABLE}: the changes in a fiber exceed 4 MiB")
        for edit in (*new, *self.log.edits[:1]):
            self._turn.check_recordable(edit)
        kept, count = self.log.stored, len(self.log.edits)
        self._owned |= _names([*self._preamble, *new])
        self._is_first_stash = not (self._has_record or self._has_stashed)
        self._needs_marker = self._is_first_stash and bool(_names(self._preamble))
        if self._is_first_stash:
            self._setup.attribute = min(after_head, default=None)
        is_needed = bool(count or self._preamble)
        header = {
            "at_read": self._is_at_read,
            "owned": sorted(self._owned),
            "once": self._once,
            "opening": self._opening,
            "needs_marker": self._needs_marker,
            "setup": asdict(self._setup),
        }

        def committed() -> None:
            self.log.stored, self._has_record, self._has_stashed = count, is_needed, True
            self._head, self._head_has_read = [], False

        if not is_needed:
            return {"state": state}, committed
        if not (self._has_record and self.scope.session.has_turns):
            record = {**header, "edits": self.log.edits}
            return {"state": with_record(self.scope.path, state, record)}, committed
        changes = [
            assignment(["result"], state),
            *(assignment([RECORD_KEY, key], it) for key, it in header.items()),
        ]
        changes.append({"path": [RECORD_KEY, "edits"], "keep": kept, "append": self.log.edits[kept:]})
        return {"changes": changes}, committed

    def _restore(self) -> None:
        """Repeat the stash's edits. The log notices them, so the next stash has them too."""
        if not (record := self._unrestored):
            return
        self._unrestored, replay, skipped = None, AttributeReplay(self._values), self._skipped()
        replay.awaited[self.scope.path], lengths = self.log.block, self._lengths()
        for edit in record["edits"]:
            if edit["kind"] in ("hold", "lost") or attribute_of(edit) not in skipped:
                self._turn.access(attribute_of(edit), self.scope)
                if cause := replay.apply(edit, is_disturbed=True):
                    self._lose(attribute_of(edit), cause)
        self._added = {name: it - lengths.get(name, it) for name, it in self._lengths().items()}
        self._restored = {name: self._contents(name) for name in self._owned}
        self.log.flush()

    def _lose(self, name: str, cause: str) -> None:
        self._turn.refuse_in_fiber(self.scope, name, cause)

    def _withhold(self, state: Any) -> None:
        """Take out the restored items that `state` has too, until the head shows whether it adds them itself.

        Released programs had no other way to keep them.
        """
        lists = [it for it in (state, *(it for _, it in children(state))) if isinstance(it, list)]
        for name, count in self._added.items():
            if count > 0:
                items = self._values[name]
                added = items[-count:]
                if any(it is not items and _are_equal(it[-count:], added) for it in lists):
                    del items[-count:]
                    self._withheld.append((items, len(items), added))

    def _lengths(self) -> dict[str, int]:
        return {name: len(it) for name, it in list(self._values.items()) if type(it) is list}

    def _contents(self, name: str) -> object:
        with suppress(Exception):  # Serializers are the program's code.
            value = self._values.get(name, ABSENT)
            return digest([] if value is ABSENT else [dump(value)])
        return object()


def _names(edits: list[Edit]) -> set[str]:
    return {attribute_of(edit) for edit in edits if edit["kind"] != "hold"}


def _are_equal(one: list[Any], other: list[Any]) -> bool:
    with suppress(Exception):  # An array's comparison has no truth value.
        return one == other
    return False
