"""Tracks which of a turn's edits to the actor's attributes are recorded, repeated or undone.

As in `SharedMutations`, each result carries all edits that are not yet known to be recorded.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator, Set
from contextlib import contextmanager
from typing import Any

from .._dual import Async, pause
from .._json import dumps
from ..errors import ApiError, UsageError
from .attribute_fibers import FiberChanges
from .attribute_graphs import NodeChanges, recorded_changes
from .attribute_records import UNRECORDABLE, Edit, attribute_of, lost_edit, split_record, with_record
from .attribute_replay import AttributeReplay
from .attribute_watcher import AttributeWatcher
from .attributes import Attributes
from .history import ancestors
from .lost_changes import ChangeCheck, first_problem
from .mutations import Mutations
from .replay_refusal import ReplayRefusal
from .scope import Scope, known_scope, resolved
from .session import WRAPPED_BYTES_MAX, Json, Session

# Stashes hold this key, with the IDs of the changes that a rollback took from carried-over tool calls.
UNDONE_KEY = "_undone_edits"
_UNDONE_MAX = 10_000
# The kinds of edits that a rollback can take from a step.
_UNDOABLE = ("step", "unknown")
# From this part of the journal's limits on, the fibers that have ended drop their kept steps.
_OVERDUE_FRACTION = 0.75
# A new step waits up to five seconds for another thread or task to repeat its change.
_CATCH_UP_POLLS, _CATCH_UP_POLL_SECONDS = 250, 0.02


class AttributeEdits:
    """The edits of one turn.

    With `is_strict`, a change that a replay would lose fails the first run too. Released methods
    have always been free to make such changes.
    """

    def __init__(
        self, actor: object, attributes: Attributes, scope: Scope, undone: list[str], *, is_strict: bool
    ) -> None:
        self.actor, self.turn, self._is_strict = actor, scope.stash + 1, is_strict
        self._scope = scope
        self._lock = threading.RLock()
        self._watcher = AttributeWatcher(actor, attributes, self._note)
        self._replay = AttributeReplay(vars(actor))
        self._unconfirmed: dict[str, Edit] = {}
        self._seen: set[str] = set()
        self._error: UsageError | None = None
        # Set if this process cannot repeat a change, so that the turn's values are wrong.
        self.refusal: ReplayRefusal | None = None
        self._undone, self._carried = dict.fromkeys(undone), dict[str, None]()
        # A replay skips a finished graph, so any later record may hold the changes of its tool calls.
        self.has_graph = False
        # The steps whose results carry changes, in order.
        self._carriers: dict[str, None] = {}
        self.attributes = attributes
        self._fibers: dict[str, FiberChanges] = {}
        # A value may refer to the actor, so that comparing it reports an access.
        self._is_comparing = False
        # The fibers that last used each attribute.
        self._users: dict[str, list[str]] = {}
        # For each fiber that has ended with kept steps, a function that drops them.
        self.droppable: dict[str, Callable[[], Async[None]]] = {}
        # An attribute for each fiber whose change a result has restored before the fiber's code ran again.
        self.restored_early: dict[str, str] = {}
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
            if self._is_comparing:
                return
            fibers = self._fibers_around(scope.path)
            is_handover = fibers != self._users.get(name, [])
            self._watcher.access(name, "step" if scope.attempt else "turn", is_handover=is_handover)
            self._users[name] = fibers
            self._report_access(name, scope.memo.path if scope.memo and not scope.attempt else None)

    def _report_access(self, name: str, task: str | None = None) -> None:
        for graph in self._graphs:
            graph.access(name, task)

    @contextmanager
    def _comparing(self) -> Iterator[None]:
        with self._lock:
            self._is_comparing = True
            try:
                yield
            finally:
                self._is_comparing = False

    def _fibers_around(self, path: str) -> list[str]:
        """Return the watched fibers that contain a scope or step."""
        return [it for it in (path, *ancestors(path)) if it in self._fibers] if self._fibers else []

    def begin_graph(self, scope: Scope) -> None:
        """Note an invocation, and refuse the changes of its nodes in an earlier process."""
        self.has_graph = True
        for name, cause in recorded_changes(scope):
            self.refuse_replay(name, cause)

    def note_node_end(self) -> None:
        """Note that a graph is about to save a node's output, after which a replay skips the node."""
        with self._lock:
            for graph in self._graphs:
                graph.check()

    @contextmanager
    def watching_graph(self, scope: Scope) -> Iterator[None]:
        """Refuse the changes of the nodes that run during the block."""
        with self._lock:
            self._graphs.append(nodes := NodeChanges(self.actor, self.attributes, scope, self._note))
        try:
            yield
        finally:
            with self._lock:
                self._graphs.remove(nodes)
                nodes.check()

    def open_fiber(self, scope: Scope) -> FiberChanges | None:
        """Watch a block that may stash. A graph's task needs no watch: see `steps_to_keep`."""
        with self._comparing():
            if scope.path not in self._fibers and (scope.attempt or not scope.memo):
                self._fibers[scope.path] = FiberChanges(self.actor, self.attributes)
            return self._fibers.get(scope.path)

    def close_fiber(self, scope: Scope) -> None:
        """Stop watching a block, unless the retry of an enclosing step may continue from its stash."""
        if not (scope.attempt and scope.generation):
            with self._lock:
                self._fibers.pop(scope.path, None)

    def compare(self, changes: FiberChanges) -> None:
        """Bring a fiber's changes up to date."""
        with self._comparing():
            changes.compare()

    async def admit_step(self, scope: Scope, name: str) -> None:
        """Keep a replay that lacks a change from sending a step, except to clean up."""
        history = scope.session.history
        if name in history.sequences:
            return
        # The retry of an interrupted step may itself supply a missing value.
        if not (scope.cleanup or name in history.open):
            for _ in range(_CATCH_UP_POLLS):
                with self._lock:
                    if self.refusal or self._replay.has_caught_up():
                        break
                await pause(_CATCH_UP_POLL_SECONDS)
            else:
                self._check_attributes()
            self._check_arguments()
        if self.refusal:
            self.refusal.check_step(scope, name)

    def admit_stash(self, scope: Scope) -> None:
        """Keep a fiber from dropping the steps by which a later replay would notice a missing change."""
        if not scope.cleanup:
            self._check_arguments()
            if self.refusal:
                raise self.refusal.error

    def note_call(self, scope: Scope) -> None:
        """Note that code in a scope begins a call of Prism."""
        if self._graphs and scope.memo:
            with self._lock:
                for graph in self._graphs:
                    graph.check(scope.memo.path)

    def steps_to_keep(self, scope: Scope) -> list[str]:
        """Return the step from which a graph's task gets all earlier changes when it starts again."""
        with self._lock:
            return [step for step in self._carriers if step.startswith(scope.prefix)][-1:]

    def take_overdue(self, session: Session) -> Iterator[Callable[[], Async[None]]]:
        """Yield the functions of `droppable` for as long as the journal is nearly full."""
        while self.droppable and session.journal and session.journal.fraction() >= _OVERDUE_FRACTION:
            with self._lock:
                # The retry of an enclosing step would need the fiber's last steps.
                paths = (
                    it for it in self.droppable if not any(map(self.awaited.__contains__, ancestors(it)))
                )
                if session.stopping or session.history.is_catching_up() or not (path := next(paths, None)):
                    return
                drop_steps = self.droppable.pop(path)
            yield drop_steps

    def add_droppable(self, path: str, drop_steps: Callable[[], Async[None]]) -> None:
        """Note a fiber that has ended with kept steps."""
        with self._lock:
            self.droppable[path] = drop_steps

    def forget_fibers(self, prefix: str) -> None:
        """Forget the ended fibers whose steps a stash has dropped or taken over."""
        with self._lock:
            for path in [it for it in self.droppable if f"{it}/".startswith(prefix)]:
                del self.droppable[path]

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
        return with_record(step, result, {"turn": self.turn, "edits": [*edits.items()]})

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
            is_earlier = record["turn"] != self.turn
            edits = {key: edit for key, edit in record["edits"] if not is_earlier or key in self._undone}
            if unseen := {key: edit for key, edit in edits.items() if key not in self._seen}:
                with self._watcher.paused():
                    self._repeat(unseen, is_earlier=is_earlier, is_nested=is_nested and not is_earlier)
            # A replay skips the steps inside a finished step or graph, whose end carries their changes.
            if is_skippable and not is_nested:
                self._carriers[step] = None
            elif not is_nested:
                # A stash of the step's fiber would drop the edits of steps outside that fiber.
                fibers = set(self._fibers_around(step))
                for key in [key for key, edit in edits.items() if fibers.issubset(edit.get("fibers", ()))]:
                    self._unconfirmed.pop(key, None)

    def _note_in_fibers(self, edit: Edit) -> None:
        """Make the edit's fibers keep its record, even if later changes cancel it out."""
        for path in edit.get("fibers", ()):
            if edit["kind"] != "hold" and path in self._fibers:
                self._fibers[path].note(attribute_of(edit))

    def _repeat(self, edits: dict[str, Edit], *, is_earlier: bool, is_nested: bool) -> None:
        # An outer step that runs again has repeated its own changes.
        present = {key for key, edit in edits.items() if is_nested and self._replay.is_present(edit)}
        if present:
            present.update(key for key, edit in edits.items() if edit["kind"] == "contents")
        is_disturbed = is_nested or any(edit["kind"] == "turn" for edit in edits.values())
        for key, edit in edits.items():
            self._seen.add(key)
            self._report_access(attribute_of(edit))
            self._note_in_fibers(edit)
            if key in present:
                continue  # The watcher has noted it again.
            if edit["kind"] == "step" and not is_earlier:
                unopened = (path for path in edit.get("fibers", ()) if path not in self._fibers)
                self.restored_early.update(dict.fromkeys(unopened, attribute_of(edit)))
            self._unconfirmed[key] = edit = self._replay.rebased(edit) if is_earlier else edit
            if cause := self._replay.apply(edit, is_disturbed=is_disturbed):
                if is_earlier:
                    self._fail_at_end(attribute_of(edit), cause)
                    # The turn reports the loss. Otherwise the call could never succeed.
                    del self._undone[key]
                else:
                    self.refuse_replay(attribute_of(edit), cause)

    def note_carried(self, record: Json) -> None:
        """Note changes whose step a later turn may recall instead of running it."""
        if record["turn"] == self.turn:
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
        self._fail_at_end(name, f"{UNRECORDABLE}: {cause}")

    def check_replay(self) -> None:
        """Refuse a replay whose own code has not supplied the missing changes by the end of the turn."""
        self._check_attributes()
        self._check_arguments()

    def _check_attributes(self) -> None:
        if missing := self._replay.first_missing():
            self.refuse_replay(*missing)

    def _check_arguments(self) -> None:
        with self._lock:
            if problem := first_problem(self.change_checks, stops_agent=False):
                self.refuse_replay(None, problem)

    def check(self) -> None:
        """Raise `UsageError` if a change was lost, or would be lost in a replay."""
        self.check_replay()
        if error := self.refusal.error if self.refusal else self._error:
            raise error

    def _note(self, edit: Edit) -> None:
        self._seen.add(key := os.urandom(8).hex())
        step = edit.get("argument_of") or edit.get("variable_of")
        fibers = self._fibers_around(step) if step else self._users.get(attribute_of(edit))
        self._unconfirmed[key] = edit = {**edit, "fibers": fibers} if fibers else edit
        self._note_in_fibers(edit)
        if edit.get("is_certain") and self._is_strict:
            self._fail_at_end(attribute_of(edit), edit["cause"])

    def refuse_replay(self, name: str | None, cause: str) -> UsageError:
        """Stop and roll back a replay that lacks a change to an attribute, or else to an argument."""
        with self._lock:
            if not self.refusal:
                self.refusal = ReplayRefusal(self._scope, self._describe(name, cause) if name else cause)
                # A later replay skips the code of a step that is running now, and must fail too.
                self._note(lost_edit(name or "*", cause, is_certain=True))
            return self.refusal.error

    def _describe(self, name: str, cause: str) -> str:
        return f"cannot save {type(self.actor).__name__}.{name}: {cause}"

    def _fail_at_end(self, name: str, cause: str) -> None:
        """Fail a first run at its end, because a framework would hand an exception to the model."""
        self._error = self._error or UsageError(self._describe(name, cause))


def _undoable(record: Json) -> list[str]:
    return [key for key, edit in record["edits"] if edit["kind"] in _UNDOABLE]


def note_access(actor: object, name: str, *, assigns: bool = False) -> None:
    """Report that the calling code uses an attribute of an actor."""
    if name[:1] != "_" and (scope := known_scope()):
        edits = scope.session.attribute_edits
        if edits and edits.actor is actor:
            edits.access(name, scope)
            if assigns:
                edits.attributes.note_assignment(name)
