"""The calling conventions of actions, the steps that Prism completes itself."""

from __future__ import annotations

import functools
import json
import os
from collections.abc import Callable
from typing import Any, Generic

from .._dual import Async, Operation, P, T, block, is_task_cancellation
from .._json import dumps
from ..errors import ApiError, UsageError
from .attempt import detach
from .cancellations import is_cancelled
from .functions import declare
from .losers import cancel_dropped
from .policy import Duration as Duration, prepare, span as span
from .scope import Scope, current, is_entered
from .session import Json, Session, result_of
from .waits import Call, interrupt, perform

# The actions during which an idle process is stopped.
_SUSPENDING = ("sleep", "receive", "approval", "call", "join", "watch", "job", "sweep")
# The actions that only wait.
_PASSIVE = ("sleep", "receive", "approval", "join", "watch")
# The actions that could repeat the effect of a function that they replace.
_EFFECTS = ("command", "job", "sweep", "send", "publish", "call", "reply", "spawn", "cancel", "set")
# Inside a step, other actions outlive their task, so that the next attempt finds them.
_CANCELLED_IN_STEPS = ("receive", "approval", "command")


def unchanged(result: Any) -> Any:
    """Decode a result that stays a JSON value."""
    return result


async def _wait(session: Session, call: str, body: Json, names: list[str]) -> Json:
    """Return the first of the steps to finish, and track those that stay open."""
    if session.replays:
        return await session.poll(call, body)
    try:
        session.receivers.begin_wait(names)
        step = await session.poll(call, body)
        session.receivers.remove(step["name"])
        return step
    except (ApiError, UsageError):
        if call == "step":  # A refused step never started.
            session.receivers.remove(body["name"])
        raise
    finally:
        session.receivers.abandon(names)


async def _wait_in_step(session: Session, request: Json, attempt: int) -> Json:
    """Perform an action inside a step. If an earlier attempt cancelled it, start it again."""
    name = request["name"]
    try:
        for number in range(1, attempt + 1):
            request["name"] = name if number == 1 else f"{name}+{number}"
            step = await session.poll("step", request)
            if not is_cancelled(step):
                break
        return step
    except BaseException as error:
        if is_task_cancellation(error) and not (session.stopping or session.ended):
            detach(lambda: session.call("cancel_steps", {"steps": [request["name"]]}))
        raise


async def _wait_for_first(scope: Scope, actions: dict[str, Pending[Any]]) -> Json:
    names, suspend = list(actions), all(action.suspend for action in actions.values())
    session, history = scope.session, scope.session.history
    receives = [name for name in names if actions[name]._kind in ("receive", None)]

    async def wait() -> Json:
        step = await _wait(session, "wait", {"steps": names, "suspend": suspend}, names)
        for name in receives:
            if name != step["name"] and name in history.sequences and name not in history.cancelled:
                loser = await session.send("wait", {"steps": [name], "peek": True, "timeout": 0})
                if loser.get("sequence") != history.sequences[name]:
                    history.reopened.add(name)
        return step

    session.receivers.begin_wait(names)
    try:
        step = await perform(scope, Call("wait", names, wait, suspends=suspend))
    except BaseException:
        session.receivers.abandon(names)
        raise
    if session.replays:
        for name in receives:
            session.receivers.remove(name)
    actions[step["name"]]._settled = True
    return step


class Plan(Generic[T]):
    """An action's kind and fields, how to decode its result, and options for its step."""

    def __init__(
        self, kind: str, fields: Json, decode: Callable[[Any], T] = unchanged, **options: object
    ) -> None:
        # The copy keeps later changes to the arguments out of the request.
        self.fields = json.loads(dumps(fields))
        self.kind, self.decode, self.options = kind, decode, options
        self._encode: tuple[str, Callable[[], Any]] | None = None

    def carry(self, field: str, value: object, encode: Callable[[], Any]) -> Plan[T]:
        """Add a field that the receiver decodes by a hint. `encode` returns its verified, tagged form."""
        try:
            self.fields[field], plain = json.loads(dumps(value)), True
        except TypeError:
            self.fields[field], plain = encode(), False
        self._encode = (field, encode) if plain else None
        return self

    def add_tags(self, scope: Scope, name: str | None) -> str | None:
        """Use the tagged form, unless the journal has the plain one. Return the step's fixed name."""
        if not self._encode or not scope.session.replays:
            return name
        (field, encode), recorded = self._encode, scope.recorded_at(self.kind, self.fields, name)
        try:
            tagged, renamed = {**self.fields, field: json.loads(dumps(encode()))}, name and f"{name}.tagged"
        except TypeError:
            if recorded:
                return name
            raise
        if tagged == self.fields:
            return name
        if recorded and recorded <= (scope.recorded_at(self.kind, tagged, renamed) or recorded):
            return name
        self.fields = tagged
        return renamed


class Pending(Generic[T]):
    """An action that has started. `Pending(name)` finds one whose name was stashed."""

    def __init__(self, name: str, decode: Callable[[Any], T] = unchanged, *, suspend: bool = True) -> None:
        self._settled = self._lost = self._disposable = False
        self._name, self.suspend, self._decode = name, suspend, decode
        self._kind: str | None = None
        self._origin = current()
        self._origin.session.history.reach([name])

    def __del__(self) -> None:
        if self._disposable and self._lost and not self._settled:
            self._origin.session.dropped.append(self._name)

    @property
    def name(self) -> str:
        """The name of the action's step."""
        self._disposable = False
        return self._name

    @property
    def result(self) -> Operation[[], T]:
        """Wait for the action and return its result. Cancelling the wait does not cancel the action."""
        return Operation(self._result)

    @property
    def cancel(self) -> Operation[[], bool]:
        """Cancel the action. Returns false if `result`, `first` or `cancel` has already settled it."""
        return Operation(self._cancel)

    def _scope(self) -> Scope:
        return current() if is_entered() else self._origin

    async def _result(self) -> T:
        return self._decode(result_of(await _wait_for_first(self._scope(), {self._name: self})))

    async def _cancel(self) -> bool:
        scope, session, body = self._scope(), self._origin.session, {"steps": [self._name]}
        session.require_replay("cancelling an action")
        if self._settled:
            return False
        self._settled = True
        session.cancellations.names.add(self._name)
        session.receivers.remove(self._name)
        interrupt(session, self._name)
        await perform(scope, Call("other", (), lambda: session.call("cancel_steps", body)))
        return True


class Action(Generic[P, T]):
    """`f(...)` blocks, `await f.aio(...)` does not, and `f.start(...)` returns a `Pending`."""

    def __init__(
        self,
        plan: Callable[P, Plan[T]],
        name: str | None = None,
        suspend: bool = True,
        timeout: Duration | None = None,
    ) -> None:
        functools.update_wrapper(self, plan)
        self._plan, self._name, self._suspend, self._timeout = plan, name, suspend, timeout
        self.start: Operation[P, Pending[T]] = Operation(self._start)

    def options(
        self, *, name: str | None = None, suspend: bool = True, timeout: Duration | None = None
    ) -> Action[P, T]:
        """Give the step a fixed name or a timeout, or keep the process running during the wait."""
        return Action(self._plan, name, suspend, timeout)

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return block(self.aio(*args, **kwargs))

    def aio(self, /, *args: P.args, **kwargs: P.kwargs) -> Async[T]:
        """Return a coroutine that performs the action."""
        return self._submit(self._plan(*args, **kwargs), wait=True)

    def _start(self, /, *args: P.args, **kwargs: P.kwargs) -> Async[Pending[T]]:
        """Start the action without waiting for its result."""
        return self._submit(self._plan(*args, **kwargs), wait=False)

    def _submit(self, plan: Plan[T], *, wait: bool) -> Async[Any]:
        scope = current()
        if plan.options.get("writes"):
            scope.check_can_save(f"a {plan.kind}")
        name = plan.add_tags(scope, self._name)
        request = scope.request(plan.kind, plan.fields, name)
        request.update(plan.options, wait=wait, suspend=self._suspend, token=os.urandom(8).hex())
        request[plan.kind], request["timeout"] = plan.fields, self._timeout
        session, names = scope.session, [request["name"]]
        prepare(session, request)
        if plan.kind in _EFFECTS:
            declare(session, request)

        async def run() -> Any:
            if plan.kind == "receive" and scope.attempt:
                await session.cancellations.flush()  # A cancelled receive would take the message.
            # Cancelling the agent ends its open waits, so none is ahead of a cleanup step.
            if plan.kind == "receive" and not scope.cleanup:
                session.receivers.add(request["name"], plan.fields["subject"])
            if not wait:
                return await start()
            if session.replays and plan.kind == "receive":
                try:
                    session.receivers.begin_wait(names)
                finally:
                    session.receivers.remove(names[0])  # Cancelling this wait cancels its step.
            if session.replays and scope.attempt and plan.kind in _CANCELLED_IN_STEPS:
                if session.attribute_edits:
                    await session.attribute_edits.admit_step(scope, request["name"])
                step = await _wait_in_step(session, request, scope.attempt.number)
            else:
                work = functools.partial(_wait, session, "step", request, names)
                call = Call("step", names, work, suspends=self._suspend and plan.kind in _SUSPENDING)
                call.passive = plan.kind in _PASSIVE
                step = await perform(scope, call)
            return plan.decode(result_of(step))

        async def start() -> Pending[T]:
            if plan.kind == "receive" and session.replays:
                request["peek"] = True
                cancel_dropped(session)
            await perform(scope, Call("start", names, lambda: session.call("step", request)))
            pending = Pending(request["name"], plan.decode, suspend=self._suspend)
            pending._kind = plan.kind
            pending._disposable = plan.kind == "receive" and scope.is_ordered() and not scope.skippable
            return pending

        return run()


@Operation
async def first(*actions: Pending[Any]) -> Pending[Any]:
    """Return the action that finished first. The others continue, but a `receive` pauses until awaited."""
    by_name = {action._name: action for action in actions}
    winner = by_name[(await _wait_for_first(current(), by_name))["name"]]
    for action in actions:
        action._lost = action is not winner
    return winner
