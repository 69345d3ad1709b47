"""Records a step's changes to its arguments with its result, because a replay skips its code."""

from __future__ import annotations

import sys
from collections.abc import Set
from contextlib import suppress
from typing import Any

from .._changes import ABSENT, SCALARS, Change, Path, Snapshot, assign, dump, find, fingerprint, load, lookup
from .._json import digest, dumps
from ..errors import describe
from .attribute_records import split_record
from .interference import Interference
from .lost_changes import LostChange, is_connection, summarize
from .session import WRAPPED_BYTES_MAX, Json, Session

_CHANGES = "$prism.changes"
# One missing entry is enough to stop a replay.
_LOST_MAX = 20


def split_changes(step: str, recorded: Any) -> tuple[Any, Json | None]:
    """Return a step's result, and the record of its changes to its arguments."""
    record = recorded.get(_CHANGES) if isinstance(recorded, dict) else None
    # Older SDKs and operators wrap nothing, so the key alone proves nothing.
    if isinstance(record, dict) and record.get("step") == digest(step):
        return recorded["result"], record
    return recorded, None


def rename_step(recorded: Any, old: str, new: str) -> None:
    """Make the changes in the recorded result of the step `old` count for the step `new`."""
    result, attributes = split_record({"name": old, "result": recorded})
    for record in filter(None, (attributes, split_changes(old, result)[1])):
        record["step"] = digest(new)


class Mutations:
    """The changes that one step makes to `arguments`. A path starts with an argument's name."""

    _FIELD = "edits"

    def __init__(self, session: Session, step: str, arguments: Json) -> None:
        self._session, self.step = session, step
        self.arguments = {name: value for name, value in arguments.items() if type(value) not in SCALARS}
        self._snapshot: Snapshot | None = None
        self._executed = False
        # The path, the old and new contents, and the cause of each change that cannot be recorded.
        self._lost: list[list[Any]] = []
        # The contents of the first changed entries when the last attempt ended.
        self._outcomes: dict[Path, str] = {}
        # The changes that a replay of the step has not repeated.
        self.missing: dict[Path, LostChange] = {}
        # In an actor's turn, the values that the function reaches as free variables and globals.
        self.variables: Json = {}
        # Whether a replay may skip the step, but run the code around its graph.
        self.is_skippable = False

    def watch(self) -> None:
        """Note the state before the first attempt."""
        if self.arguments and self._session.replays and not self._snapshot:
            self._interference = Interference()
            self._snapshot = Snapshot(self.arguments)

    def argument_ids(self) -> Set[int]:
        """Return the IDs of the objects that are part of the arguments."""
        return self._snapshot.ids() if self._snapshot else frozenset()

    def attach(self, result: Any) -> Any:
        """Return the value to record, which is usually the result itself."""
        self._executed, self._lost = True, []
        edits = self._edits()
        # A result with the reserved key is wrapped too, so that outside data never counts as changes.
        is_reserved = isinstance(result, dict) and _CHANGES in result
        if edits and len(dumps([result, edits])) > WRAPPED_BYTES_MAX:
            self._lose(self._changes(), "it exceeds 16 MiB")
            edits = []
        if not (edits or is_reserved or self._lost):
            return result
        lost = {"lost": self._lost} if self._lost else {}
        return {"result": result, _CHANGES: {"step": digest(self.step), self._FIELD: edits, **lost}}

    def _changes(self) -> list[Change]:
        return list(self._snapshot.changes()) if self._snapshot else []

    def _edits(self) -> list[Any]:
        changes = self._changes()
        self._outcomes = {
            path: summarize(new) for path, _, new in changes[:_LOST_MAX] if not is_connection(new)
        }
        if changes and self._interference.is_possible():
            self._lose(changes, "other tasks or threads were running")
            return []
        return self._encode(changes)

    def _encode(self, changes: list[Change]) -> list[Any]:
        edits = []
        for path, old, new in changes:
            try:
                edit = [dump(path)] if new is ABSENT else [dump(path), dump(new)]
                dumps(edit)
                edits.append([digest(edit)[:8], fingerprint(old), *edit])
            except Exception as error:  # The effect has happened, so the step must complete.
                if is_connection(new) and (old is ABSENT or old is None or is_connection(old)):
                    self._report_lost([(path, old, new)])
                else:
                    self._lose([(path, old, new)], f"it cannot be stored ({describe(error)[:200]})")
        return edits

    def overwritten(self) -> list[Any]:
        """Return the path and contents of each entry that other code has changed since the attempt."""
        found = []
        for path, outcome in self._outcomes.items():
            if (new := summarize(find(self.arguments, path))) != outcome:
                with suppress(Exception):  # A key that cannot be stored cannot identify a later step either.
                    found.append([dump(path), new])
        return found

    def expect_overwritten(self, entries: list[Any]) -> None:
        """Require the contents that `overwritten` gave in the first run, instead of the step's own."""
        for path, new in entries:
            self._expect(load(path), new, "other code changed the same entry before the step returned")

    def restore(self, recorded: Any) -> Any:
        """Return the step's result. In a replay, also repeat its changes."""
        result, record = split_changes(self.step, recorded)
        if record and self.arguments and not self._executed:
            try:
                self._replay(record)
                for path, old, new, cause in record.get("lost", ()):
                    self._expect(load(path), new, cause, old)
            except Exception as error:  # An upgrade has changed a class.
                self._expect((min(self.arguments),), "", f"its record does not fit ({describe(error)})")
        return result

    def _replay(self, record: Json) -> None:
        self._apply(record["edits"])

    def _apply(self, edits: list[Any]) -> None:
        checked = []
        for checksum, old, *edit in edits:
            path, *value = map(load, edit)
            # A masked token must not replace a real one. A list needs the item to keep its positions.
            if digest(edit)[:8] != checksum:
                self._warn(path[0], "Prism masked a secret in it")
                if not isinstance(path[-1], int):
                    continue
            if (found := fingerprint(lookup(self.arguments, path))) != old:
                self._warn(path[0], "its contents differ from those that the step saw")
                # Code outside steps may have repeated this change, which leaves the others valid.
                if found == "object" or found != fingerprint(value[0] if value else ABSENT):
                    return self._expect_others(edits, path)
            checked.append((path, value))
        for path, value in checked:
            assign(self.arguments, path, *value)

    def _expect_others(self, edits: list[Any], newer: Path) -> None:
        for _, _, *edit in edits:
            path, value, *_ = *map(load, edit), ABSENT
            if path != newer:
                self._expect(path, summarize(value), "its contents differ from those that the step saw")

    def _expect(self, path: Path, new: str, cause: str, old: str | None = None) -> None:
        old = old or summarize(find(self.arguments, path))
        self.missing[path] = LostChange(self.step, self.arguments, path, old, new, cause)

    def close(self) -> None:
        """Note the end of the step, whatever its outcome."""

    def _lose(self, changes: list[Change], cause: str) -> None:
        for path, old, new in changes[: _LOST_MAX - len(self._lost)]:
            self._warn(path[0], cause)
            with suppress(Exception):  # A key that cannot be stored cannot identify a later step either.
                self._lost.append([dump(path), summarize(old), summarize(new), cause])
        self._report_lost(changes)

    def _report_lost(self, changes: list[Change]) -> None:
        """An argument may be part of an actor's state, which must not be saved without the change."""
        if edits := self._session.attribute_edits:
            with suppress(LookupError, TypeError):  # A parallel tool may have replaced the object since.
                edits.note_lost({id(lookup(self.arguments, path[:-1])) for path, _, _ in changes}, self.step)

    def _warn(self, name: str, cause: str) -> None:
        key = self.step.rpartition("/")[2].partition(":")[0], name, cause
        if key not in self._session.warnings:
            self._session.warnings.add(key)
            message = f"a replay may not repeat a change to `{name}` in step {self.step}: {cause}"
            print(f"prism: {message}", file=sys.stderr)
