"""Runs a local step: begins it, calls the function and records the outcome."""

from __future__ import annotations

import json
import os
import sys
import threading
from collections.abc import Callable
from contextlib import nullcontext, suppress
from typing import Any, Optional

from .._dual import BLOCKING, Async, block, call_user, is_task_cancellation
from .._json import dumps
from ..errors import (
    ApiError,
    Cancelled,
    PermanentError,
    StepCancelled,
    StepFailed,
    Stopped,
    UnrecordableResult,
    UsageError,
    describe,
    print_traceback,
)
from .argument_steps import ArgumentRecords
from .attribute_records import SKIPPED, split_record
from .attribute_steps import record_cancelled, record_failed
from .carried_calls import CALL_MEMO
from .closures import variables_of
from .mutations import Mutations
from .policy import Duration, prepare, seconds, span
from .scope import Scope
from .session import FINISHED, VALUE_BYTES_MAX, Json, result_of
from .shared_mutations import SharedMutations
from .waits import Call, perform

Encoder = Optional[Callable[[Any], Any]]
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
        # The start of the step's first attempt, in Unix milliseconds.
        self._started: int | None = step.get("started")
        self.tokens, self.cost, self.streamed_bytes = 0, 0.0, 0
        # The usage that an adapter has seen. It counts unless the step reports its own.
        self.metered_tokens, self.metered_cost = 0, 0.0
        # If the attempt fails, the next one waits at least this long, as for a `Retry-After` header.
        self.retry_after: Duration | None = None
        # Whether adapters stream the model's tokens, and the text that they have streamed.
        self.relays, self.relayed, self.relaying = True, "", threading.Lock()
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

    def _usage(self) -> Json:
        return {"tokens": self.tokens or self.metered_tokens, "cost": self.cost or self.metered_cost}

    def _outcome(self, **fields: object) -> Json:
        if any((usage := self._usage()).values()):
            fields["usage"] = usage
        return {"name": self.name, "attempt": self.number, "effect_key": self.effect_key, **fields}


class StepProgress:
    """A step that the short path has requested. With an `attempt`, its function has also run."""

    value: Any = None
    is_encoded = False
    error: BaseException | None = None

    def __init__(self, token: str, attempt: Attempt | None) -> None:
        self.token, self.attempt = token, attempt

    def outcome(self) -> Any:
        """Repeat the function's return or exception."""
        if self.error is not None:
            raise self.error
        return self.value


def encode_value(value: object, encode: Encoder = None) -> tuple[Any, bytes]:
    """Return the JSON value to record, and its text."""
    try:
        encoded = encode(value) if encode else value
        text = b"null" if encoded is None else dumps(encoded)
    except (TypeError, ValueError) as error:
        raise UnrecordableResult(f"cannot record the value: {error}") from error
    if len(text) > VALUE_BYTES_MAX:
        raise UnrecordableResult(f"the value has {len(text)} bytes; keep data above 16 MiB in a file")
    return encoded, text


def _recordable(value: object, encode: Encoder = None) -> Any:
    """Return a value as a replay would see it."""
    encoded, text = encode_value(value, encode)
    return encoded if encoded is None or type(encoded) in (str, bool) else json.loads(text.decode())


async def run_step(
    scope: Scope,
    request: Json,
    function: Callable[[], Any],
    retries: Callable[[Exception], bool],
    encode: Encoder = None,
    arguments: Json | None = None,
    *,
    shared: bool = False,
    code: object = None,
    progress: StepProgress | None = None,
) -> Any:
    """Return the step's recorded result as a JSON value, calling `function` if there is none.

    With `shared`, parallel steps are expected to change the same `arguments`. `code` is the program's
    function that `function` calls.
    """
    if request.get("writes"):
        scope.check_can_save(f"step {request['name']}")
    prepare(scope.session, request)
    name = request["name"]
    if shared and arguments:
        mutations: Mutations = SharedMutations(scope, name, arguments)
    else:
        mutations = Mutations(scope.session, name, arguments or {})
    local = LocalStep(scope, request, function, retries, encode, mutations)
    local.progress = progress
    call = Call("step", [name], local.run, suspends="backoff" in request, local=local)
    call.passive = not local.writes and "timeout" not in request
    if edits := scope.session.attribute_edits:
        mutations.variables = variables_of(code, edits.actor)
        mutations.is_skippable = bool(scope.memo and not scope.attempt)
        edits.awaited[name] = mutations
    try:
        step = {**await perform(scope, call), "name": name}
        result = mutations.restore(result_of(step))
        local.note_return()
        if edits and (record := split_record(step)[1]):
            if SKIPPED in step:
                edits.note_skipped(record)
            edits.restore(step["name"], record, is_nested=bool(scope.attempt), is_skippable=bool(scope.memo))
            if CALL_MEMO.get() or edits.has_graph:
                edits.note_carried(record)
    except BaseException as error:
        is_cancelled = isinstance(error, StepCancelled) or is_task_cancellation(error)
        if (is_cancelled or isinstance(error, StepFailed)) and not scope.session.stopping:
            if not local.has_run:
                local.records.restore_unfinished()
            elif is_cancelled:
                block(local.record_changes())
            local.note_return()
        mutations.close()
        if is_cancelled:
            record_cancelled(scope, name, has_run=local.has_run)
        elif isinstance(error, StepFailed):
            await record_failed(scope, name)
        raise
    finally:
        if edits:
            edits.awaited.pop(name, None)
    mutations.close()
    return result


class AttemptEnd(Exception):
    """Ends an attempt of the SDK's own step with these fields as its `error`, and logs nothing."""

    def __init__(self, **fields: object) -> None:
        self.fields = fields


class _TimedOut(Exception):
    """An attempt was stopped at its timeout."""


class LocalStep:
    """Runs attempts until a step has an outcome."""

    def __init__(
        self,
        scope: Scope,
        request: Json,
        function: Callable[[], Any],
        retries: Callable[[Exception], bool],
        encode: Encoder = None,
        mutations: Mutations | None = None,
    ) -> None:
        self.mutations = mutations or Mutations(scope.session, request["name"], {})
        self.records = ArgumentRecords(scope, self.mutations)
        self._scope, self._session, self._request = scope, scope.session, request
        self._function, self._retries, self._encode = function, retries, encode
        self.writes = bool(request.get("writes"))
        self.attempt: Attempt | None = None
        self.outcome: Json | None = None
        # Whether the step's cancellation is queued, which then closes it.
        self.abandoned = False
        # Whether this process has called the function.
        self.has_run = False
        # The start of the first attempt, if the short path has made it.
        self.progress: StepProgress | None = None

    async def run(self) -> Json:
        """Return the finished step."""
        while True:
            progress, self.progress = self.progress, None
            self._request["token"] = progress.token if progress else os.urandom(8).hex()
            self.attempt = self.outcome = None
            try:
                if not (attempt := progress.attempt if progress else None):
                    step = await self._session.poll("step", self._request, _BEGUN)
                    if step["state"] != "RUNNING":
                        return step
                    attempt, progress = Attempt(step), None
                with self._scope.child(attempt.name) as inner:
                    self.attempt = inner.attempt = attempt
                    if self.writes:
                        inner.writer = attempt.name
                    outcome = self.outcome = await self._execute(attempt, progress)
                if "error" in outcome:
                    await self.record_changes()
                step = await self._finish(attempt, outcome)
            except BaseException as error:
                if is_task_cancellation(error) and not (self.abandoned or self._session.ended):
                    detach(self.close)
                raise
            if step["state"] == "COMPLETED" or self.abandoned:
                # The reply has a result if Prism masked a secret in it.
                return {"result": outcome.get("result"), **step}
            # After a failure, `step` waits for the backoff or the operator, or returns the recorded error.

    async def record_changes(self) -> None:
        """Record the argument changes of an attempt without a result."""
        try:
            await self.records.record_unfinished()
        except ApiError as error:
            self._session.halt(f"cannot record what step {self.mutations.step} changed: {error}; fix that")

    def note_return(self) -> None:
        """Record the arguments as the program gets them back. A replay checks them at the same point."""
        (self.records.record_return if self.has_run else self.records.check_return)()

    async def close(self) -> None:
        """End the attempt of a cancelled task. An open step would block saves and suspension."""
        import asyncio

        if "token" not in self._request:
            return
        if not self.attempt:
            step = await self._session.call("step", {**self._request, "wait": False})
            if step["state"] != "RUNNING":
                return
            self.attempt = Attempt(step)
        outcome = self.outcome or self._failure(self.attempt, asyncio.CancelledError(), retry=True)
        await self._session.call("finish", outcome)

    async def _execute(self, attempt: Attempt, progress: StepProgress | None) -> Json:
        if self._session.output:
            self._session.output.end()
        try:
            result = await self._result(attempt, progress)
        except Cancelled as error:
            await self._session.call("finish", self._failure(attempt, error, retry=True))
            raise
        except AttemptEnd as end:
            return attempt._outcome(error=end.fields, **attempt._effects)
        except _TimedOut as error:
            print(f"prism: step {attempt.name}: {error}", file=sys.stderr)
            return attempt._outcome(error={"message": str(error), "timed_out": True})
        except Exception as error:
            print(f"prism: attempt {attempt.number} of step {attempt.name} failed", file=sys.stderr)
            print_traceback(error)
            if self.abandoned:
                raise
            return self._failure(
                attempt, error, retry=not isinstance(error, _PERMANENT) and self._retries(error)
            )
        return attempt._outcome(result=result, **attempt._effects)

    async def _result(self, attempt: Attempt, progress: StepProgress | None) -> Any:
        """Return the function's result together with its changes."""
        self.mutations.watch()
        self.has_run, edits = True, self._session.attribute_edits
        with edits.watching(self.mutations) if edits else nullcontext():
            value = await (call_user(progress.outcome) if progress else self._call())
        encode = None if progress and progress.is_encoded else self._encode
        result = self.mutations.attach(_recordable(value, encode))
        return edits.attach(attempt.name, result) if edits else result

    async def _call(self) -> Any:
        # Blocking code cannot be stopped, so Prism replaces the process at its timeout.
        if "timeout" not in self._request or BLOCKING.get():
            return await call_user(self._function)
        import asyncio

        limit, expired = seconds(self._request["timeout"]), []
        task = asyncio.create_task(call_user(self._function))
        timer = task.get_loop().call_later(limit, lambda: expired.append(task.cancel()))
        try:
            return await task
        except (asyncio.CancelledError, Exception):
            if any(expired) and not self.abandoned:
                raise _TimedOut(f"the attempt did not finish within {limit:g}s") from None
            raise
        finally:
            timer.cancel()

    async def _finish(self, attempt: Attempt, outcome: Json) -> Json:
        try:
            return await self._session.call("finish", outcome)
        except ApiError as error:
            # A refused outcome leaves the step open. Its effect has happened, so it must not be retried.
            return await self._session.call("finish", self._failure(attempt, error, retry=False))

    def _failure(self, attempt: Attempt, error: BaseException, *, retry: bool) -> Json:
        # Only carried-over calls need the distinction, and released programs expect the base class's name.
        if isinstance(error, UnrecordableResult) and not (self._session.has_handler or CALL_MEMO.get()):
            error = PermanentError(*error.args)
        failure: Json = {"message": describe(error), "retry": retry}
        # An invalid delay may be the reason that Prism has refused the first outcome.
        if retry and attempt.retry_after is not None and self._session.has_turns:
            failure["retry_after"] = span(attempt.retry_after)
        if self._session.replays:
            failure["kind"] = (isinstance(error, StepFailed) and error.type) or type(error).__name__
        return attempt._outcome(error=failure)


def detach(work: Callable[[], Async[object]]) -> None:
    """Clean up after a cancelled task in the background."""
    import asyncio

    async def run() -> None:
        with suppress(ApiError, Cancelled, Stopped):
            await work()

    task = asyncio.create_task(run())
    _background.add(task)
    task.add_done_callback(_background.discard)
