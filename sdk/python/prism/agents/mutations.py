"""Records a step's changes to its arguments with its result, because a replay skips its code."""

from __future__ import annotations

import sys
from collections.abc import Set
from contextlib import suppress
from typing import Any

from .._changes import (
    ABSENT,
    SCALARS,
    Change,
    Path,
    Snapshot,
    assign,
    dump,
    find,
    fingerprint,
    is_mutable,
    load,
    lookup,
)
from .._json import digest, dumps
from ..errors import describe
from .aliases import Alias, find_aliases, restore_aliases
from .attribute_records import split_record
from .connections import is_connection
from .interference import Interference
from .lost_changes import UNKNOWN, LostChange, summarize
from .session import WRAPPED_BYTES_MAX, Json, Session

CHANGES_KEY = "$prism.changes"
# Beyond this number, a record lists the objects that hold the entries instead.
_ENTRIES_MAX = 20
# In place of an entry's fingerprint, these mark an edit that holds a dictionary's keys or an `Alias`.
_ORDER, _ALIAS = "order", "alias"
_DIFFERS = "its contents differ from those that the step saw"
_UNCONFIRMED = "the process stopped before the step returned, while other code used the same entry"
_REPLACED = "it replaced a connection, and the older one may have other settings"
_MASKED = "an older version of Prism masked a secret in it"
_OVERWRITTEN = "other code changed the same entry before the step returned"


def split_changes(step: str, recorded: Any) -> tuple[Any, Json | None]:
    """Return a step's result, and the record of its changes to its arguments."""
    record = recorded.get(CHANGES_KEY) if isinstance(recorded, dict) else None
    # Older SDKs and operators wrap nothing, so the key alone proves nothing.
    if isinstance(record, dict) and record.get("step") == digest(step):
        return recorded["result"], record
    return recorded, None


def rename_step(recorded: Any, old: str, new: str) -> None:
    """Make the changes in the recorded result of the step `old` count for the step `new`."""
    result, attributes = split_record({"name": old, "result": recorded})
    for record in filter(None, (attributes, split_changes(old, result)[1])):
        record["step"] = digest(new)


def _covering(paths: list[Path]) -> list[Path]:
    """Shorten the longest paths until few are left. Every entry is then inside a listed one."""
    while len(paths) > _ENTRIES_MAX and (length := max(map(len, paths))) > 1:
        paths = list(dict.fromkeys(path[: length - 1] for path in paths))
    return paths


class Mutations:
    """The changes that one step makes to `arguments`. A path starts with an argument's name."""

    _FIELD = "edits"
    # Whether the step itself has made every recorded change.
    _OWNS_CHANGES = True

    def __init__(self, session: Session, step: str, arguments: Json) -> None:
        self._session, self.step = session, step
        self.arguments = {name: value for name, value in arguments.items() if type(value) not in SCALARS}
        self._snapshot: Snapshot | None = None
        self._executed = False
        # The old value and the cause of each change that cannot be recorded.
        self._lost: dict[Path, tuple[Any, str]] = {}
        # The paths of the connections that the step has replaced.
        self._replaced: list[Any] = []
        # The lost entries that a replay accepts only if the record of the step's return lists them.
        self._ambiguous: list[Path] = []
        self._confirmable: dict[Path, LostChange] = {}
        # Whether the replayed record promises a second one if other code changed the same entries.
        self._is_checked = False
        # The contents of the changed entries when the last attempt ended.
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
        self._executed, self._lost, self._replaced = True, {}, []
        edits = self._edits()
        # A result with the reserved key is wrapped too, so that outside data never counts as changes.
        is_reserved = isinstance(result, dict) and CHANGES_KEY in result
        if edits and len(dumps([result, edits])) > WRAPPED_BYTES_MAX:
            self._lose(self._changes(), "it exceeds 16 MiB")
            edits = []
        facts = {"checked": bool(edits), "lost": self._encode_lost(), "replaced": self._replaced}
        facts["ambiguous"] = self._encode_ambiguous()
        facts = {name: fact for name, fact in facts.items() if fact}
        if not (facts or is_reserved):
            return result
        return {"result": result, CHANGES_KEY: {"step": digest(self.step), self._FIELD: edits, **facts}}

    def _changes(self) -> list[Change]:
        return list(self._snapshot.changes(with_order=True)) if self._snapshot else []

    def _edits(self) -> list[Any]:
        changes = self._changes()
        self._outcomes = {path: summarize(new) for path, _, new in changes if not is_connection(new)}
        if changes and self._interference.is_possible():
            others = [change for change in changes if not self._note_connection(*change)]
            self._lose(others, "other tasks or threads were running")
            return []
        return self._encode(self._snapshot, changes) if self._snapshot else []

    def _encode(self, before: Snapshot, changes: list[Change]) -> list[Any]:
        edits, stored = [], []
        for path, old, new in changes:
            try:
                edit = [dump(path)] if new is ABSENT else [dump(path), dump(list(new) if old is new else new)]
                dumps(edit)
                edits.append([digest(edit)[:8], _ORDER if old is new else self._fingerprint(old), *edit])
                stored.append((path, old, new))
            except Exception as error:  # The effect has happened, so the step must complete.
                if not self._note_connection(path, old, new):
                    self._lose([(path, old, new)], f"it cannot be stored ({describe(error)[:200]})")
        for alias in find_aliases(before, stored):
            if alias.contents and self._snapshot and not self._interference.has_others():
                alias = alias._replace(contents=UNKNOWN)  # An upgrade may add fields.
            with suppress(Exception):  # A key that cannot be stored cannot identify a later step either.
                edit = [dump(alias.path), dump(alias[1:])]
                edits.append([digest(edit)[:8], _ALIAS, *edit])
        return edits

    def _fingerprint(self, old: Any) -> str:
        """Include an object's contents if another task may change them before the step returns."""
        if self._snapshot and is_mutable(old) and self._interference.has_others():
            return f"object:{self._snapshot.summarize(old)}"
        return fingerprint(old)

    def _note_connection(self, path: Path, old: Any, new: Any) -> bool:
        """Return whether the change only caches a connection, and note it if it replaces another."""
        is_first = old is ABSENT or old is None
        # Closing an object can hide that it was a connection.
        if not (is_connection(new) and (is_first or type(old) is type(new) or is_connection(old))):
            return False
        # A library or its server can hide settings, so no comparison shows that two connections are equal.
        if self._replaces_connection(path, is_first=is_first):
            with suppress(Exception):  # A key that cannot be stored cannot identify a later step either.
                self._replaced.append(dump(path))
        self._report_lost([(path, old, new)])
        return True

    def _replaces_connection(self, path: Path, *, is_first: bool) -> bool:
        return not is_first

    def _encode_lost(self) -> list[Any]:
        """Return the path, the old and new contents, and the cause of each lost change."""
        lost = []
        for path in _covering(list(self._lost)):
            new = find(self.arguments, path)
            old, cause = self._lost.get(path) or (new, next(iter(self._lost.values()))[1])
            with suppress(Exception):  # A key that cannot be stored cannot identify a later step either.
                lost.append([dump(path), summarize(old), summarize(new), cause])
            if path not in self._lost and self._outcomes:
                self._outcomes[path] = summarize(new)
        return lost

    def _encode_ambiguous(self) -> list[Any]:
        """Return the lost entries that another task can give the same value, as when both add one."""
        paths = [path for path in _covering(list(self._lost)) if path in self._outcomes]
        self._ambiguous = [
            it for it in paths if type(find(self.arguments, it)) in (int, float) or type(it[-1]) is int
        ]
        with suppress(Exception):  # A key that cannot be stored cannot identify a later step either.
            return list(map(dump, self._ambiguous))
        return []

    def overwritten(self) -> list[Any]:
        """Return the path and contents of each entry that is ambiguous, or changed since the attempt."""
        found = []
        for path, outcome in self._outcomes.items():
            if (new := summarize(find(self.arguments, path))) != outcome or path in self._ambiguous:
                with suppress(Exception):  # A key that cannot be stored cannot identify a later step either.
                    found.append([dump(path), new])
        return found

    def expect_overwritten(self, entries: list[Any]) -> None:
        """Require the contents that `overwritten` gave in the first run, instead of the step's own."""
        for path, new in entries:
            lost = self._confirmable.get(path := load(path))
            if lost and lost.new == new:
                self.missing[path] = lost
            else:
                self._expect(path, new, _OVERWRITTEN)

    def restore(self, recorded: Any) -> Any:
        """Return the step's result. In a replay, also repeat its changes."""
        result, record = split_changes(self.step, recorded)
        if record and self.arguments and not self._executed:
            try:
                self._is_checked = bool(record.get("checked"))
                self._replay(record)
                for path in record.get("replaced", ()):
                    self._expect(load(path), UNKNOWN, _REPLACED, UNKNOWN)
                for path, old, new, cause in record.get("lost", ()):
                    self._expect(load(path), new, cause, old)
                self._confirmable = dict(self.missing)
                for path in record.get("ambiguous", ()):
                    self._expect(load(path), UNKNOWN, _UNCONFIRMED, UNKNOWN)
            except Exception as error:  # An upgrade has changed a class.
                self._expect((min(self.arguments),), "", f"its record does not fit ({describe(error)})")
        return result

    def _replay(self, record: Json) -> None:
        self._apply(record["edits"])

    def _apply(self, edits: list[Any]) -> None:
        checked, orders, aliases, is_masked = [], [], [], False
        for checksum, old, *edit in edits:
            path, *value = map(load, edit)
            # A masked token must not replace a real one. A list needs the item to keep its positions.
            if digest(edit)[:8] != checksum:
                self._expect(path, UNKNOWN, _MASKED, UNKNOWN, checksum)
                is_masked = True
                if old in (_ORDER, _ALIAS) or not isinstance(path[-1], int):
                    continue
            if old == _ALIAS:
                aliases.append(Alias(path, *value[0]))
                continue
            if old == _ORDER:
                orders.append((path, value[0]))
                continue
            entry, (old, _, contents) = lookup(self.arguments, path), old.partition(":")
            found, new = fingerprint(entry), value[0] if value else ABSENT
            if found != old or (contents and contents != Snapshot(entry).summarize(entry)):
                self._warn(path[0], _DIFFERS)
                # Code outside steps may have repeated this change, which leaves the others valid.
                if found == "object" or found != fingerprint(new):
                    return self._expect_edits(edits, path)
                # The first run may have had both changes, as when two tasks each add one.
                is_removal = (new is ABSENT or new is None) and not isinstance(path[-1], int)
                if self._is_checked and self._OWNS_CHANGES and not is_removal:
                    self._expect(path, UNKNOWN, _OVERWRITTEN, UNKNOWN)
            checked.append((path, value))
        while is_masked and aliases:
            self._expect(aliases.pop().path, UNKNOWN, _MASKED, UNKNOWN)
        originals = self._originals(aliases)
        for path, value in checked:
            assign(self.arguments, path, *value, exact=bool(aliases))
        restore_aliases(self.arguments, aliases, originals)
        for path, keys in orders:
            if (entries := lookup(self.arguments, path)).keys() != set(keys):
                self._expect(path, UNKNOWN, _DIFFERS, UNKNOWN)
            for key in filter(entries.__contains__, keys):
                entries[key] = entries.pop(key)

    def _originals(self, aliases: list[Alias]) -> dict[Path, Any]:
        """Return the objects that the step moved, by their new paths."""
        originals = {}
        for alias in aliases:
            if alias.contents:
                original = find(self.arguments, alias.source)
                if alias.contents in (UNKNOWN, Snapshot(original).summarize(original)):
                    originals[alias.path] = original
                elif self._OWNS_CHANGES:
                    self._expect(alias.path, UNKNOWN, _DIFFERS, UNKNOWN)
        return originals

    def _expect_edits(self, edits: list[Any], newer: Path) -> None:
        """Require the step's own values, unless the record of its return gives others."""
        for _, old, *edit in edits:
            path, value, *_ = *map(load, edit), ABSENT
            if old == _ORDER:
                self._expect(path, UNKNOWN, _DIFFERS)
            elif old != _ALIAS and (path != newer or self._is_checked):  # Older SDKs wrote no such record.
                self._expect(path, summarize(value), _DIFFERS)

    def _expect(
        self, path: Path, new: str, cause: str, old: str | None = None, checksum: str | None = None
    ) -> None:
        found = find(self.arguments, path)
        self.missing[path] = LostChange(
            self.step, self.arguments, path, old or summarize(found), new, cause, found, checksum
        )

    def close(self) -> None:
        """Note the end of the step, whatever its outcome."""

    def _lose(self, changes: list[Change], cause: str) -> None:
        for path, old, _ in changes:
            self._warn(path[0], cause)
            self._lost[path] = old, cause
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
