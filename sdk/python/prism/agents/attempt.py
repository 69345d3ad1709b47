"""Runs a local step: begins it, calls the function and records the outcome."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._dual import Async, call_user
from .._json import dumps
from ..errors import (
    ApiError,
    Cancelled,
    PermanentError,
    StepFailed,
    Stopped,
    UsageError,
    describe,
    print_traceback,
)
from .scope import Scope
from .session import FINISHED, VALUE_BYTES_MAX, Json, Session, result_of

_BEGUN = ("RUNNING", *FINISHED)
# A nested step's failure is recorded, so another attempt would only replay it.
_PERMANENT = (PermanentError, UsageError, StepFailed)
_background: set[object] = set()


class Attempt:
    """One execution of a step. Pass `effect_key` to outside services as an idempotency key."""

    def __init__(self, step: Json) -> None:
        self.name: str = step["name"]
        self.number: int = step["attempt"]
        self.effect_key: str = step["effect_key"]
        self.tokens, self.cost, self.streamed_bytes = 0, 0.0, 0
        self._effects: Json = {}

    def send(self, to: object, body: object, *, subject: str | None = None) -> None:
        """Send a message in the commit that records the step's result."""
        self._add("send", {"to": str(to), "subject": subject, "body": body})

    def set_key(self, key: str, value: object, *, if_version: int | None = None) -> None:
        """Write a shared key in the commit that records the result. A version conflict fails the step."""
        self._add("set", {"key": key, "value": value, "if_version": if_version})

    def delete_key(self, key: str, *, if_version: int | None = None) -> None:
        """Delete a shared key in the commit that records the result."""
        self._add("set", {"key": key, "delete": True, "if_version": if_version})

    def _add(self, kind: str, effect: Json) -> None:
        self._effects.setdefault(kind, []).append(_recordable(effect))

    def _outcome(self, **fields: object) -> Json:
        if self.tokens or self.cost:
            fields["usage"] = {"tokens": self.tokens, "cost": self.cost}
        return {"name": self.name, "attempt": self.number, "effect_key": self.effect_key, **fields}

    def _failure(self, error: BaseException, *, retry: bool) -> Json:
        return self._outcome(error={"message": describe(error), "retry": retry})


def _recordable(value: object) -> Any:
    """Return a value as a replay would see it."""
    try:
        text = dumps(value)
    except (TypeError, ValueError) as error:
        raise PermanentError(f"cannot record the value: {error}") from error
    if len(text) > VALUE_BYTES_MAX:
        raise PermanentError(f"the value has {len(text)} bytes; keep data above 16 MiB in a file")
    return json.loads(text.decode())


async def run_step(
    scope: Scope, request: Json, function: Callable[[], Any], retries: Callable[[Exception], bool]
) -> Any:
    """Return the step's recorded result as a JSON value, calling `function` if there is none."""
    session = scope.session
    if request.get("writes"):
        scope.check_can_save(f"step {request['name']}")
    while True:
        request["token"] = os.urandom(8).hex()
        attempt = outcome = None
        try:
            step = await session.poll("step", request, _BEGUN)
            if step["state"] != "RUNNING":
                return result_of(step)
            with scope.child(step["name"]) as inner:
                attempt = inner.attempt = Attempt(step)
                if request.get("writes"):
                    inner.writer = attempt.name
                outcome = await _execute(session, attempt, function, retries)
            step = await _finish(session, attempt, outcome)
        except BaseException as error:
            asyncio = sys.modules.get("asyncio")
            if asyncio and isinstance(error, asyncio.CancelledError) and not session.ended:
                if attempt and not outcome:
                    outcome = attempt._failure(error, retry=True)
                _detach(_close_abandoned(session, request, outcome, error))
            raise
        if step["state"] == "COMPLETED":
            # The reply has a result if Prism masked a secret in it.
            return step.get("result", outcome.get("result"))
        # After a failure, `step` waits for the backoff or the operator, or returns the recorded error.


async def _execute(
    session: Session, attempt: Attempt, function: Callable[[], Any], retries: Callable[[Exception], bool]
) -> Json:
    try:
        result = _recordable(await call_user(function))
    except Cancelled as error:
        await session.call("finish", attempt._failure(error, retry=True))
        raise
    except Exception as error:
        print(f"prism: attempt {attempt.number} of step {attempt.name} failed", file=sys.stderr)
        print_traceback(error)
        return attempt._failure(error, retry=not isinstance(error, _PERMANENT) and retries(error))
    return attempt._outcome(result=result, **attempt._effects)


async def _finish(session: Session, attempt: Attempt, outcome: Json) -> Json:
    try:
        return await session.call("finish", outcome)
    except ApiError as error:
        # A refused outcome leaves the step open. Its effect has happened, so it must not be retried.
        return await session.call("finish", attempt._failure(error, retry=False))


async def _close_abandoned(
    session: Session, request: Json, outcome: Json | None, error: BaseException
) -> None:
    """Finish the step of a cancelled task. An open step would block saves and suspension."""
    with suppress(ApiError, Cancelled, Stopped):
        if outcome is None:
            step = await session.call("step", {**request, "wait": False})
            if step["state"] != "RUNNING":
                return
            outcome = Attempt(step)._failure(error, retry=True)
        await session.call("finish", outcome)


def _detach(work: Async[None]) -> None:
    import asyncio

    task = asyncio.create_task(work)
    _background.add(task)
    task.add_done_callback(_background.discard)
