"""Runs a model request or a tool call as a step, without changing what its caller gets."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, Literal, NamedTuple
from weakref import WeakKeyDictionary

from langgraph.errors import GraphBubbleUp, ParentCommand

from .._dual import BLOCKING, Async, block, call_user
from .._json import digest
from ..agents.attempt import Attempt, run_step
from ..agents.scope import current
from ..agents.session import Json
from ..errors import StepCancelled, StepFailed
from .failures import dump_error, load_error
from .langgraph_outcomes import RETRY
from .langgraph_results import dump_result, load_result
from .langgraph_tasks import TaskScope
from .provider_errors import is_permanent

Kind = Literal["model", "tool"]
# The attempts of the steps that the adapter has added. The others are the program's.
ATTEMPTS: WeakKeyDictionary[Attempt, AddedStep] = WeakKeyDictionary()
# The key that tells a recorded result from one that an operator has supplied.
_OUTCOME = "langgraph"
_INTERRUPTED = {_OUTCOME: "interrupted"}


class CallResult(NamedTuple):
    """A call's value. `notes` is `None` if an operator supplied it."""

    value: Any
    notes: Json | None
    replayed: bool


def enclosing_kind(scope: TaskScope) -> Kind | None:
    """Return the kind of the innermost step around a scope, unless that step is the program's."""
    return ATTEMPTS[scope.attempt].kind if scope.attempt and scope.attempt in ATTEMPTS else None


def fingerprint(value: object) -> str:
    """Return a digest of a call's arguments, in which an object that JSON lacks counts as its type."""

    def describe(item: Any) -> Any:
        try:
            return digest(item)
        except (TypeError, ValueError):
            return type(item).__name__

    return digest(json.dumps(value, default=describe, skipkeys=True))


def blocking_or_async(function: Callable[[], Async[Any]]) -> Callable[[], Any]:
    """Return a coroutine function in the form that `call_user` accepts from the calling code."""
    return (lambda: block(function())) if BLOCKING.get() else function


class AddedStep:
    """One call. It takes a further step after an interrupt, or when a failed invocation is resumed."""

    def __init__(self, scope: TaskScope, kind: Kind, label: str, identity: str, options: Json) -> None:
        self._scope, self.kind, self._label, self._options = scope, kind, label, options
        # Identical calls are interchangeable, so their order does not matter.
        self._first = scope.request(label, identity, ordered=True)
        self.name: str = self._first["name"]
        # The fields that the call adds to the record of its result.
        self.notes: Json = {}
        # Whether the provider calls tools with effects, so that a failed request counts as a failed tool.
        self.has_hosted_tools = False
        # The program's function, if the call is a tool's.
        self.code: object = None
        self.retries: Callable[[Exception], bool] = lambda _: True
        # Whether an error is left to the node's retry policy, instead of being replayed.
        self.defers: Callable[[Exception], bool] = lambda _: False

    def guards(self, scope: TaskScope) -> bool:
        """Return whether a crash in this call parks the agent, and `scope` is directly inside it."""
        return self._options.get("on_crash") != "retry" and scope.memo is self._scope.memo

    async def run(self, function: Callable[[], Any]) -> CallResult:
        """Return the function's result or raise its exception, the recorded one if there is any."""
        scope, request, number = self._scope, self._first, 0
        while True:
            with scope.graph_run.database.transaction() as database:
                is_retried = database.outcomes.failure(request["name"]) == RETRY
            if is_retried:
                scope.memo.remember(request["name"], {"state": "COMPLETED", "result": _INTERRUPTED})
            elif result := await self._step({**request, **self._options}, function):
                return result
            number += 1
            request = scope.request(self._label, [scope.memo.relative(self.name), number], ordered=True)

    async def _step(self, request: Json, function: Callable[[], Any]) -> CallResult | None:
        scope, name, serde = self._scope, request["name"], self._scope.graph_run.serde
        live: list[Any] = []
        raised: list[Exception] = []

        async def attempt() -> Json:
            raised.clear()
            try:
                live.append(await self._call(function))
            except GraphBubbleUp as signal:
                raised.append(signal)
                if isinstance(signal, ParentCommand):
                    return {_OUTCOME: "parent", **dump_result(serde, signal.args[0]), "notes": self.notes}
                return _INTERRUPTED
            except Exception as error:
                raised.append(error)
                is_final = not (isinstance(error, StepCancelled) or self.defers(error))
                with scope.graph_run.database.transaction() as database:
                    database.outcomes.fail(name, dump_error(error) if is_final else RETRY)
                raise
            return {_OUTCOME: "returned", **dump_result(serde, live[0]), "notes": self.notes}

        try:
            record = await run_step(scope, request, blocking_or_async(attempt), self.retries, code=self.code)
        except StepCancelled:
            raise
        except StepFailed as failed:
            error = self._error_of(failed, raised)
        else:
            if not raised:
                return CallResult(live[0], self.notes, False) if live else self._replay(record, name)
            error = raised[0]
        raise error

    async def _call(self, function: Callable[[], Any]) -> Any:
        running = current()
        assert running.attempt
        ATTEMPTS[running.attempt] = self
        # The steps inside the call keep their names when it takes a further step.
        with running.child(self.name) as inner:
            # Parking would interrupt the enclosing step.
            inner.step_defaults = {**inner.step_defaults, "on_exhausted": "raise"}
            return await call_user(function)

    def _error_of(self, failed: StepFailed, raised: list[Exception]) -> Exception:
        with self._scope.graph_run.database.transaction() as database:
            stored = database.outcomes.failure(failed.step)
            if stored is None:
                stored = database.undo.calls.failure(failed.step)
        # A timeout or an operator fails a step without an exception.
        is_own = failed.code == "step_failed" and failed.type is not None
        error = failed if not is_own else raised[0] if raised else load_error(stored, failed)
        if error is failed:
            return error  # It names the step, so an operator's decision applies to that step.
        if self.kind == "tool" or (self.has_hosted_tools and not is_permanent(error)):
            self._scope.graph_run.tool_errors[failed.step] = error
        else:
            self._scope.graph_run.failed_requests.add(failed.step)
        if stored != RETRY:
            vars(error)["prism_attempted"] = True
        return error

    def _replay(self, record: Any, step: str) -> CallResult | None:
        if not (isinstance(record, dict) and _OUTCOME in record):
            return CallResult(record, None, True)
        if record == _INTERRUPTED:
            return None
        value = load_result(self._scope.graph_run.serde, record, step)
        if record[_OUTCOME] == "parent":
            raise ParentCommand(value)
        return CallResult(value, record["notes"], True)
