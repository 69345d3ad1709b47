"""The calling conventions of actions, the steps that Prism completes itself."""

from __future__ import annotations

import functools
import json
import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Generic, Union

from .._dual import Async, Operation, P, T, block
from .._json import dumps
from ..errors import ApiError, UsageError
from .scope import current
from .session import Json, Session, result_of

if TYPE_CHECKING:
    from datetime import timedelta

Duration = Union[str, float, "timedelta"]


def span(duration: Duration | None) -> str | float | None:
    """Return a duration as the API takes it: text such as `30s`, or seconds. Negative time is zero."""
    if duration is None or isinstance(duration, str):
        return duration
    return max(duration if isinstance(duration, (int, float)) else duration.total_seconds(), 0)


def unchanged(result: Any) -> Any:
    """Decode a result that stays a JSON value."""
    return result


async def _wait(session: Session, call: str, body: Json, names: list[str]) -> Json:
    """Return the first of the steps to finish, and track those that stay open."""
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


class Plan(Generic[T]):
    """An action's kind and fields, how to decode its result, and options for its step."""

    def __init__(
        self, kind: str, fields: Json, decode: Callable[[Any], T] = unchanged, **options: object
    ) -> None:
        # The copy keeps later changes to the arguments out of the request.
        self.fields = json.loads(dumps(fields))
        self.kind, self.decode, self.options = kind, decode, options


class Pending(Generic[T]):
    """An action that has started. `Pending(name)` finds one whose name was stashed."""

    def __init__(self, name: str, decode: Callable[[Any], T] = unchanged, *, suspend: bool = True) -> None:
        self.name, self.suspend, self._decode = name, suspend, decode
        self._session = current().session
        self.result = Operation(self._result)

    async def _result(self) -> T:
        """Wait for the action and return its result."""
        step = await _wait(
            self._session, "wait", {"steps": [self.name], "suspend": self.suspend}, [self.name]
        )
        return self._decode(result_of(step))


class Action(Generic[P, T]):
    """`f(...)` blocks, `await f.aio(...)` does not, and `f.start(...)` returns a `Pending`."""

    def __init__(self, plan: Callable[P, Plan[T]], name: str | None = None, suspend: bool = True) -> None:
        functools.update_wrapper(self, plan)
        self._plan, self._name, self._suspend = plan, name, suspend
        self.start: Operation[P, Pending[T]] = Operation(self._start)

    def options(self, *, name: str | None = None, suspend: bool = True) -> Action[P, T]:
        """Give the step a fixed name, or keep the process running during the wait."""
        return Action(self._plan, name, suspend)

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
        request = scope.request(plan.kind, plan.fields, self._name)
        request.update(plan.options, wait=wait, suspend=self._suspend, token=os.urandom(8).hex())
        request[plan.kind] = plan.fields

        async def perform() -> Any:
            # Cancelling the agent ends its open waits, so none is ahead of a cleanup step.
            if plan.kind == "receive" and not scope.cleanup:
                scope.session.receivers.add(request["name"], plan.fields["subject"])
            if wait:
                return plan.decode(result_of(await _wait(scope.session, "step", request, [request["name"]])))
            await scope.session.call("step", request)
            return Pending(request["name"], plan.decode, suspend=self._suspend)

        return perform()


@Operation
async def first(*actions: Pending[Any]) -> Pending[Any]:
    """Return the action that finished first. The others continue: a `receive` still takes a message."""
    by_name = {action.name: action for action in actions}
    body = {"steps": list(by_name), "suspend": all(action.suspend for action in actions)}
    return by_name[(await _wait(current().session, "wait", body, list(by_name)))["name"]]
