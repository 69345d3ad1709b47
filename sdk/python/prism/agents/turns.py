"""Serves an actor's messages and calls. Each is a turn, whose end commits the reply and the state."""

from __future__ import annotations

import copy
import functools
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from .._dual import BLOCKING, call_user
from .._json import untagged
from ..errors import ApiError, UsageError, describe, leaves, print_traceback
from .actions import Action, Plan
from .attribute_edits import UNDONE_KEY, AttributeEdits
from .attributes import Attributes
from .carried_calls import STATE_KEY, CarriedCalls
from .fibers import commit_stash
from .journal_usage import JournalUsage
from .messages import Message, receive, reply
from .pending_calls import PENDING_KEY, PendingCalls
from .queries import queries_of
from .read_only import call_on_copy
from .scope import Scope, current, reading_scope
from .session import Json
from .state_changes import apply_changes, assignment

if TYPE_CHECKING:
    from .actors import Method

# Journals hold this name.
TURN_FIBER = "calls"


class Turn(NamedTuple):
    """A turn in progress. `number` counts an actor's turns from 1."""

    number: int
    message: Message


def current_turn() -> Turn:
    """Return the turn that the calling code runs in. Its message has the subject and the sender."""
    if turn := reading_scope().turn:
        return turn
    raise UsageError("no turn is in progress; call this from a method of a prism.Actor")


@Action
def _begin_turn() -> Plan[tuple[Message, bool]]:
    """Take the next message, and return whether it is the task of an A2A caller."""
    plain = receive._plan()
    plan = Plan(
        plain.kind, plain.fields, lambda result: (plain.decode(result), "task" in result), **plain.options
    )
    if current().session.has_turns:
        plan.options["turn"] = True
    return plan


class TurnLoop:
    """Runs the turns of one actor."""

    def __init__(self, actor: object, methods: Mapping[str, Method[Any, Any]]) -> None:
        parent = current()
        self._actor, self._methods = actor, methods
        self._handler = next((exposed for exposed in methods.values() if exposed.takes_messages), None)
        self._scope: Scope = parent.child(parent.claim(TURN_FIBER))
        saved = parent.session.started["stashes"].get(self._scope.path) or {"number": 0, "state": {}}
        self._scope.stash = self._scope.generation = saved["number"]
        session = parent.session
        session.has_handler = self._handler is not None
        steps = (*session.history.sequences, *session.history.open)
        session.journal = JournalUsage(steps, session.started["stashes"])
        state = dict(saved["state"])
        pending = PendingCalls(state.pop(PENDING_KEY, None), saved["number"])
        self._carried = CarriedCalls(state.pop(STATE_KEY, []), pending)
        self._undone: list[str] = state.pop(UNDONE_KEY, [])
        self._edits: AttributeEdits | None = None
        self._attributes = Attributes(actor, state, has_handler=self._handler is not None)

    async def run(self) -> None:
        """Serve messages until the agent is cancelled."""
        with self._scope as scope:
            for name, exposed in self._methods.items():
                if exposed.read_only:
                    handler = functools.partial(call_on_copy, self._actor, exposed.function)
                    queries_of(scope.session).register(name, exposed.signature, handler)
            while True:
                await self._turn(*await _begin_turn.aio())

    async def _turn(self, message: Message, is_task: bool) -> None:
        exposed = self._methods.get(message.subject or "", self._handler)
        self._scope.session.turn_listeners = [] if exposed and exposed.takes_messages else None
        self._scope.session.carried_calls = self._carried
        try:
            outcome = {"result": await self._call(exposed, message, is_task)}
        except Exception as error:
            outcome = _failure(self._refusal() or error)
            self._carried.note_failure(error)
            if self._is_atomic():
                self._attributes.roll_back()
        # If the result or the state cannot be saved, the turn must not look like a success.
        if not (refusal := await self._try_end(message, outcome)):
            return
        # A method keeps its changes if only its result was refused.
        if self._is_atomic() or await self._try_end(message, refusal):
            self._attributes.roll_back()
            await self._end(message, refusal)

    def _refusal(self) -> UsageError | None:
        return self._edits.refusal.error if self._edits and self._edits.refusal else None

    def _is_atomic(self) -> bool:
        """Return whether a failure rolls the turn back. A refused replay has only some of its changes."""
        return self._scope.session.turn_listeners is not None or self._refusal() is not None

    async def _call(self, exposed: Method[Any, Any] | None, message: Message, is_task: bool) -> Any:
        """Return the result in the form that the sender decodes."""
        if exposed is None:
            raise LookupError(f"no method {message.subject!r}; use one of: {', '.join(self._methods)}")
        scope, defaults = self._scope, self._scope.step_defaults
        scope.turn, scope.enters_pools = Turn(scope.stash + 1, message), exposed.takes_messages
        if scope.session.replays:
            if exposed.takes_messages:
                # A step that keeps failing ends this turn, instead of holding up the next messages.
                scope.step_defaults = {**defaults, "on_exhausted": "raise"}
            self._edits = AttributeEdits(
                self._actor, self._attributes, scope, self._undone, is_strict=exposed.takes_messages
            )
            scope.session.attribute_edits = self._edits
        try:
            result = await self._invoke(exposed, message)
            if scope.session.attribute_edits:
                scope.session.attribute_edits.check()
        finally:
            if self._edits and self._edits.refusal:
                self._edits.refusal.end_turn()
            scope.session.attribute_edits = None
            scope.turn, scope.step_defaults, scope.enters_pools = None, defaults, False
        if message.call and message.sender:
            return exposed.signature.encode("return", result)
        try:
            return untagged(result)
        except (TypeError, ValueError):
            if message.call or is_task:
                raise
            return None  # Nobody waits for it.

    async def _invoke(self, exposed: Method[Any, Any], message: Message) -> Any:
        function = functools.partial(exposed.function, self._actor, **exposed.arguments(message.body))
        try:
            result = await call_user(function)
        except Exception:
            await self._leave_method()
            raise
        await self._leave_method()
        return result

    async def _leave_method(self) -> None:
        # A method that raises keeps its changes, which must then be complete.
        if self._edits and not self._is_atomic():
            self._edits.check_replay()
        # A task that outlived its turn would change the next one, but only until a restart.
        if self._is_atomic() and not BLOCKING.get():
            from .event_loop import stop_tasks_of

            await stop_tasks_of(self._scope.turn)

    async def _try_end(self, message: Message, outcome: Json) -> Json | None:
        """End the turn, or return the failure that prevents it."""
        try:
            await self._end(message, outcome)
        except (TypeError, ValueError, ApiError) as error:
            return _failure(error)
        return None

    async def _end(self, message: Message, outcome: Json) -> None:
        update = self._attributes.update()
        for listener in self._scope.session.turn_listeners or ():
            listener("error" not in outcome)
        rolled_back = self._is_atomic() and "error" in outcome
        kept = self._carried.after_turn(has_failed="error" in outcome)
        pending = self._carried.pending.after_turn(rolled_back=rolled_back)
        undone = self._edits.undone_after_turn(rolled_back=rolled_back) if self._edits else self._undone
        reserved: Json = {STATE_KEY: kept, UNDONE_KEY: undone}
        if self._scope.session.has_turns:
            changes = [*update.changes, *self._carried.pending.changes(pending)]
            for (key, new), old in zip(reserved.items(), (self._carried.kept, self._undone)):
                if new != old:
                    changes.append(assignment([key], new) if new else {"path": [key], "delete": True})
            if "error" not in outcome and self._attributes.has_changed(update):
                # Prism then refuses to replace the state with a fork's.
                outcome = {**outcome, "changed_state": True}
            await commit_stash(self._scope, {"changes": changes, "turn": outcome})
        else:
            # An older cluster takes the reply as a step, and the state only whole.
            if message.call:
                await reply.aio(message, outcome.get("result"), error=outcome.get("error", {}).get("message"))
            state = copy.deepcopy(self._attributes.saved)
            apply_changes(state, copy.deepcopy(update.changes))
            state.update({key: value for key, value in {**reserved, PENDING_KEY: pending}.items() if value})
            await commit_stash(self._scope, {"state": state})
        self._attributes.commit(update)
        self._carried = CarriedCalls(kept, PendingCalls(pending, self._scope.stash))
        self._undone, self._edits = undone, None


def _failure(error: Exception) -> Json:
    print_traceback(error)
    cause = leaves(error)[0]
    return {"error": {"message": describe(cause), "kind": type(cause).__name__}}
