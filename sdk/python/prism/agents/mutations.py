"""Records a step's changes to its arguments with its result, because a replay skips its code."""

from __future__ import annotations

import os
import sys
import threading
from typing import Any

from .._changes import ABSENT, SCALARS, Snapshot, assign, dump, load
from .._json import digest, dumps
from ..errors import describe
from .session import VALUE_BYTES_MAX, Json, Session

_CHANGES = "$prism.changes"
_lock = threading.RLock()


class _Watch:
    """Steps that use an object at the same time share this, so the highest version has all changes."""

    def __init__(self, value: Any) -> None:
        self.snapshot, self.id = Snapshot(value), os.urandom(6).hex()
        self.steps = self.version = 0


_watches: dict[int, _Watch] = {}


class Mutations:
    """The changes that one step makes to `arguments`."""

    def __init__(self, session: Session, step: str, arguments: Json) -> None:
        self._session, self._step = session, step
        self._arguments = {name: value for name, value in arguments.items() if type(value) not in SCALARS}
        self._watches: dict[str, _Watch] = {}
        self._recorded = False

    def watch(self) -> None:
        """Note the state before the first attempt."""
        if self._watches or not self._session.replays:
            return
        with _lock:
            for name, value in self._arguments.items():
                watch = self._watches[name] = _watches[id(value)] = _watches.get(id(value)) or _Watch(value)
                watch.steps += 1

    def attach(self, result: Any) -> Any:
        """Return the value to record. Without changes it is the result itself."""
        records, self._recorded = {}, True
        with _lock:
            for name, watch in self._watches.items():
                if edits := self._edits(name, watch):
                    watch.version += 1
                    records[name] = {"watch": watch.id, "version": watch.version, "edits": edits}
        if not records:
            return result
        if len(dumps(whole := {"result": result, _CHANGES: records})) <= VALUE_BYTES_MAX:
            return whole
        self._warn(min(records), "it exceeds 16 MiB")
        return result

    def _edits(self, name: str, watch: _Watch) -> list[Any]:
        edits = []
        for path, value in watch.snapshot.changes():
            try:
                dumps(edit := [dump(path)] if value is ABSENT else [dump(path), dump(value)])
                edits.append([digest(edit)[:8], *edit])
            except Exception as error:  # The effect has happened, and a cached client does no harm.
                self._warn(name, describe(error))
        return edits

    def restore(self, recorded: Any) -> Any:
        """Return the step's result. In a replay, also repeat its changes."""
        if not isinstance(recorded, dict) or _CHANGES not in recorded:
            return recorded
        versions = self._session.history.outdated
        with _lock:
            for name, record in recorded[_CHANGES].items():
                is_newer = record["version"] > versions.get(record["watch"], 0)
                if is_newer and not self._recorded and name in self._arguments:
                    self._apply(name, record["edits"])
                    versions[record["watch"]] = record["version"] - 1
        return recorded["result"]

    def _apply(self, name: str, edits: list[Any]) -> None:
        for checksum, *edit in edits:
            try:
                path, *value = map(load, edit)
                # A masked token must not replace a real one. A list needs the item to keep its positions.
                if digest(edit)[:8] != checksum:
                    self._warn(name, "Prism masked a secret in it")
                    if not isinstance(path[-1], int):
                        continue
                assign(self._arguments[name], path, *value)
            except Exception as error:
                self._session.halt(
                    f"cannot repeat the change that step {self._step} made to `{name}` ({describe(error)}); "
                    "restore its earlier classes and contents"
                )

    def close(self) -> None:
        """Stop watching."""
        with _lock:
            for name, watch in self._watches.items():
                watch.steps -= 1
                if not watch.steps:
                    del _watches[id(self._arguments[name])]
                if not self._recorded and any(watch.snapshot.changes()):
                    self._warn(name, "the step did not complete")

    def _warn(self, name: str, cause: str) -> None:
        print(f"prism: a replay may lose a change to `{name}` in step {self._step}: {cause}", file=sys.stderr)
