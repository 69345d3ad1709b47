"""Records a step's changes to its arguments with its result, because a replay skips its code."""

from __future__ import annotations

import sys
from collections.abc import Set
from contextlib import suppress
from typing import Any

from .._changes import ABSENT, SCALARS, Change, Snapshot, assign, dump, fingerprint, load, lookup
from .._json import digest, dumps
from ..errors import describe
from .attribute_records import split_record
from .interference import Interference
from .session import VALUE_BYTES_MAX, Json, Session

_CHANGES = "$prism.changes"


def rename_step(recorded: Any, old: str, new: str) -> None:
    """Make the changes in the recorded result of the step `old` count for the step `new`."""
    result, attributes = split_record({"name": old, "result": recorded})
    for record in attributes, result.get(_CHANGES) if isinstance(result, dict) else None:
        if isinstance(record, dict) and record.get("step") == digest(old):
            record["step"] = digest(new)


class Mutations:
    """The changes that one step makes to `arguments`. A path starts with an argument's name."""

    _FIELD = "edits"

    def __init__(self, session: Session, step: str, arguments: Json) -> None:
        self._session, self.step = session, step
        self.arguments = {name: value for name, value in arguments.items() if type(value) not in SCALARS}
        self._snapshot: Snapshot | None = None
        self._executed = False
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
        self._executed = True
        edits = self._edits()
        # A result with the reserved key is wrapped too, so that outside data never counts as changes.
        is_reserved = isinstance(result, dict) and _CHANGES in result
        if not edits and not is_reserved:
            return result
        whole = {"result": result, _CHANGES: {"step": digest(self.step), self._FIELD: edits}}
        if edits and len(dumps(whole)) > VALUE_BYTES_MAX:
            self._warn(", ".join(self.arguments), "it exceeds 16 MiB")
            edits.clear()
            self._report_lost(list(self._snapshot.changes()) if self._snapshot else [])
        return whole if edits or is_reserved else result

    def _edits(self) -> list[Any]:
        changes = list(self._snapshot.changes()) if self._snapshot else []
        if changes and self._interference.is_possible():
            cause = "other tasks or threads were running; if the step made the change, return it instead"
            self._warn(changes[0][0][0], cause)
            self._report_lost(changes)
            return []
        return self._encode(changes)

    def _encode(self, changes: list[Change]) -> list[Any]:
        edits = []
        for path, old, new in changes:
            try:
                edit = [dump(path)] if new is ABSENT else [dump(path), dump(new)]
                dumps(edit)
                edits.append([digest(edit)[:8], fingerprint(old), *edit])
            except Exception as error:  # The effect has happened, and a cached client does no harm.
                self._warn(path[0], describe(error))
                self._report_lost([(path, old, new)])
        return edits

    def restore(self, recorded: Any) -> Any:
        """Return the step's result. In a replay, also repeat its changes."""
        record = recorded.get(_CHANGES) if isinstance(recorded, dict) else None
        # Older SDKs and operators wrap nothing, so the key alone proves nothing.
        if not isinstance(record, dict) or record.get("step") != digest(self.step):
            return recorded
        if self.arguments and not self._executed:
            try:
                self._replay(record)
            except Exception as error:
                self._warn(", ".join(self.arguments), describe(error))
        return recorded["result"]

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
                    return
            checked.append((path, value))
        for path, value in checked:
            assign(self.arguments, path, *value)

    def close(self) -> None:
        """Warn about the changes of a step without a result."""
        if self._snapshot and not self._executed and (changes := list(self._snapshot.changes())):
            self._warn(changes[0][0][0], "the step did not complete")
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
            message = f"a replay may lose a change to `{name}` in step {self.step}: {cause}"
            print(f"prism: {message}", file=sys.stderr)
