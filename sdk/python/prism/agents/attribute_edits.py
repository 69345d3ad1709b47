"""Tracks which of a turn's edits to the actor's attributes are recorded, repeated or undone.

As in `SharedMutations`, each result carries all edits that are not yet known to be recorded.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator, Set
from contextlib import contextmanager
from typing import Any

from .._json import dumps
from ..errors import ApiError, UsageError
from .attribute_fibers import FiberEdits
from .attribute_graphs import NodeChanges, recorded_changes
from .attribute_log import EditLog
from .attribute_records import UNRECORDABLE, Edit, attribute_of, lost_edit, split_record, with_record
from .attribute_replay import AttributeReplay
from .attribute_watcher import AttributeWatcher
from .attributes import Attributes
from .branches import pool_branch
from .history import ancestors
from .lost_changes import ChangeCheck, first_problem
from .mutations import Mutations
from .scope import Scope, known_scope, resolved
from .session import WRAPPED_BYTES_MAX, Json, Session

# Stashes hold this key, with the IDs of the changes that a rollback took from carried-over tool calls.
UNDONE_KEY = "_undone_edits"
_UNDONE_MAX = 10_000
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
        # The steps whose results carry changes, in order.
        self._carriers: dict[str, None] = {}
        self._attributes = attributes
        self._fibers: dict[str, FiberEdits] = {}
        # The stash number that each fiber has continued from, and the fibers that last used each attribute.
        self._resumed: dict[str, int] = {}
        self._users: dict[str, dict[str, int]] = {}
        self._graphs: list[NodeChanges] = []
        self.change_checks: list[ChangeCheck] = []

    @property
    def awaited(self) -> dict[str, Mutations]:
        """The steps that the program waits for. An edit may refer to their arguments and variables."""
        return self._replay.awaited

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

    def access(self, name: str, scope: Scope) -> None:
        """Note that code in a scope is about to read or assign an attribute."""
        if self._graphs:
            scope = resolved(scope)
        with self._lock:
            fibers = self._stashes_around(scope.path)
            is_handover = fibers != self._users.get(name, {})
            self._watcher.access(name, "step" if scope.attempt else "turn", is_handover=is_handover)
            self._users[name] = fibers
            self._report_access(
                name, scope.path, scope.memo.path if scope.memo and not scope.attempt else None
            )

    def _report_access(self, name: str, path: str, task: str | None = None) -> None:
        for graph in self._graphs:
            graph.access(name, task)
        for fiber, edits in list(self._fibers.items()):
            is_inside = f"{path}/".startswith(f"{fiber}/")
            # In a method, a pool's thread does not inherit the fiber that submitted its function.
            edits.log.access(
                name, "step" if is_inside else "unknown" if not path and pool_branch() else "turn"
            )

    def _stashes_around(self, path: str) -> dict[str, int]:
        """Return the stash number of each watched fiber that contains a scope or step."""
        paths = (path, *ancestors(path)) if self._fibers else ()
        return {it: self._fibers[it].scope.stash for it in paths if it in self._fibers}

    def begin_graph(self, scope: Scope) -> None:
        """Note an invocation, and refuse the changes of its nodes in an earlier process."""
        self.has_graph = True
        for name, cause in recorded_changes(scope):
            self.refuse(name, cause)

    def note_node_end(self) -> None:
        """Note that a graph is about to save a node's output, after which a replay skips the node."""
        with self._lock:
            for graph in self._graphs:
                graph.check()

    @contextmanager
    def watching_graph(self, scope: Scope) -> Iterator[None]:
        """Refuse the changes of the nodes that run during the block."""
        with self._lock:
            self._graphs.append(nodes := NodeChanges(self.actor, self._attributes, scope, self._note))
        try:
            yield
        finally:
            with self._lock:
                self._graphs.remove(nodes)
                nodes.check()

    def open_fiber(self, scope: Scope, record: Json | None, variables: Json) -> None:
        """Watch a block that may stash and that can reach `variables`. `record` comes from its last stash."""
        with self._lock:
            if scope.path in self._fibers:
                self._fibers[scope.path].scope = scope
            # A graph's task starts again with the recorded changes of its steps. See `stash`.
            elif scope.attempt or not scope.memo:
                self._end_heads(scope, scope.path)
                self._resumed[scope.path] = scope.stash
                block = Mutations(scope.session, scope.path, {})
                block.variables = variables
                log = EditLog(self.actor, self._attributes, block)
                self._fibers[scope.path] = edits = FiberEdits(self, log, scope, record)
                edits.begin()

    def close_fiber(self, scope: Scope, *, has_failed: bool) -> None:
        """Stop watching a block, unless the retry of an enclosing step may continue from its stash."""
        with self._lock:
            if edits := self._fibers.get(scope.path):
                if scope.stash and not (scope.attempt and has_failed):
                    edits.end_head(is_last=True)
                if not (scope.attempt and scope.stash):
                    del self._fibers[scope.path]

    def note_read(self, fiber: str, state: Any) -> None:
        """Note that the program reads a fiber's state."""
        with self._lock:
            if edits := self._fibers.get(fiber):
                edits.note_read(state)

    def note_call(self, scope: Scope, step: str) -> None:
        """Note that code in a scope begins a step or an action."""
        if self._fibers or self._graphs:
            with self._lock:
                if step:
                    self._end_heads(scope, step)
                if scope.memo:
                    for graph in self._graphs:
                        graph.check(scope.memo.path)

    def _end_heads(self, scope: Scope, step: str) -> None:
        for edits in self._fibers_around(scope):
            edits.end_head(step)

    def _fibers_around(self, scope: Scope) -> Iterator[FiberEdits]:
        return filter(None, map(self._fibers.get, (scope.path, *ancestors(scope.path))))

    def stash(self, scope: Scope, state: Any, state_bytes: int) -> tuple[Json, Callable[[], None]]:
        """Return the fields of a stash that keeps the fiber's changes, and a function to call after it."""
        with self._lock:
            if edits := self._fibers.get(scope.path):
                return edits.stash(state, state_bytes)
            # In a graph, each record has all earlier changes.
            carriers = [step for step in self._carriers if step.startswith(scope.prefix)]
            return {"state": state, "keep": carriers[-1:]}, lambda: None

    def note_lost(self, objects: Set[int], step: str) -> None:
        """Note the IDs of objects that have changed in a step's arguments, but that it cannot record."""
        cause = f"step {step} could not record a change to its argument; change the attribute through `self`"
        with self._lock:
            self._watcher.note_lost(objects, cause)

    def attach(self, step: str, result: Any) -> Any:
        """Return the value to record, which is usually the result itself."""
        if not (edits := dict(self._unconfirmed)):
            return result
        if len(dumps([result, [*edits.items()]])) > WRAPPED_BYTES_MAX:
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
            edits = {key: edit for key, edit in edits.items() if is_earlier or not self._is_stashed(edit)}
            if unseen := {key: edit for key, edit in edits.items() if key not in self._seen}:
                with self._watcher.paused():
                    self._repeat(unseen, step, is_earlier=is_earlier, is_nested=is_nested and not is_earlier)
            # A replay skips the steps inside a finished step or graph, whose end carries their changes.
            if is_skippable and not is_nested:
                self._carriers[step] = None
            elif not is_nested:
                # A stash of the step's fiber would drop the edits of steps outside that fiber.
                fibers = self._stashes_around(step).keys()
                for key in [key for key, edit in edits.items() if fibers <= edit.get("fibers", {}).keys()]:
                    self._unconfirmed.pop(key, None)

    def _is_stashed(self, edit: Edit) -> bool:
        """Return whether a fiber has got the change from a later stash."""
        return any(self._resumed.get(path, 0) > number for path, number in edit.get("fibers", {}).items())

    def _repeat(self, edits: dict[str, Edit], step: str, *, is_earlier: bool, is_nested: bool) -> None:
        # An outer step that runs again has repeated its own changes.
        present = {key for key, edit in edits.items() if is_nested and self._replay.is_present(edit)}
        if present:
            present.update(key for key, edit in edits.items() if edit["kind"] == "contents")
        is_disturbed = is_nested or any(edit["kind"] == "turn" for edit in edits.values())
        for key, edit in edits.items():
            self._seen.add(key)
            owner = step if is_earlier else max(edit.get("fibers", ()), key=len, default="")
            self._report_access(attribute_of(edit), owner)
            self._unconfirmed[key] = edit = self._replay.rebased(edit) if is_earlier else edit
            if key not in present and (cause := self._replay.apply(edit, is_disturbed=is_disturbed)):
                self.refuse(attribute_of(edit), cause)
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

    def has_unrecorded(self) -> bool:
        """Return whether a step may have made a change that no recorded result is known to carry."""
        return any(edit["kind"] != "turn" for edit in list(self._unconfirmed.values()))

    def refuse_unrecorded(self, cause: str) -> None:
        """Fail the turn, because Prism has refused a record."""
        name = next(map(attribute_of, list(self._unconfirmed.values())), "*")
        self.refuse(name, f"{UNRECORDABLE}: {cause}")

    def check(self) -> None:
        """Raise `UsageError` if a change was lost, or would be lost in a replay."""
        if missing := self._replay.first_missing():
            self.refuse(*missing)
        if self._error:
            raise self._error
        if problem := first_problem(self.change_checks, stops_agent=False):
            raise UsageError(problem)

    def _note(self, edit: Edit) -> None:
        self._seen.add(key := os.urandom(8).hex())
        step = edit.get("argument_of") or edit.get("variable_of")
        fibers = self._stashes_around(step) if step else self._users.get(attribute_of(edit))
        self._unconfirmed[key] = {**edit, "fibers": fibers} if fibers else edit
        self.check_recordable(edit)

    def check_recordable(self, edit: Edit) -> None:
        """Fail a strict turn if an edit stands for a change that a replay would lose."""
        if edit.get("is_certain") and self._is_strict:
            self.refuse(attribute_of(edit), edit["cause"])

    def refuse_in_fiber(self, scope: Scope, name: str, cause: str) -> None:
        """Fail the turn, and any replay that continues from a later stash of the fibers around a scope."""
        self.refuse(name, cause)
        for edits in self._fibers_around(scope):
            edits.log.add_loss(lost_edit(name, cause, is_certain=False))

    def refuse(self, name: str, cause: str) -> None:
        """Fail the turn at its end, because a framework would hand an exception to the model."""
        self._error = self._error or UsageError(f"cannot save {type(self.actor).__name__}.{name}: {cause}")


def _undoable(record: Json) -> list[str]:
    return [key for key, edit in record["edits"] if edit["kind"] in _UNDOABLE]


def note_access(actor: object, name: str) -> None:
    """Report that the calling code uses an attribute of an actor."""
    if name[:1] != "_" and (scope := known_scope()):
        edits = scope.session.attribute_edits
        if edits and edits.actor is actor:
            edits.access(name, scope)
