"""The short path for a blocking step whose arguments cannot change.

It covers a replay and a first attempt that succeeds, in straight-line code. On any other event it
hands its progress to `run_step`, which sends the last request again.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from json.encoder import encode_basestring as _quote
from types import CoroutineType
from typing import Any

from .._changes import SCALARS
from .._dual import BLOCKING
from .._json import dumps
from .attempt import Attempt, Encoder, StepProgress, encode_value
from .attribute_records import RECORD_KEY, split_record
from .carried_calls import CALL_MEMO
from .mutations import CHANGES_KEY, split_changes
from .policy import POLICY_OPTIONS, prepare
from .scope import RESOLVERS, Scope
from .session import Json


class RequestEncoder:
    """Encodes the requests of one function. Most of their fields equal those of the last one."""

    def __init__(self) -> None:
        self._last: tuple[Json, str] = {}, ""

    def encode(self, request: Json) -> bytes:
        """Return the request's JSON text."""
        fields = request.copy()
        name, preview = _quote(fields.pop("name")), _quote(fields.pop("preview", ""))
        hashed, token = fields.pop("input"), fields.pop("token")
        last, rest = self._last
        if fields != last:
            self._last = _, rest = fields, dumps(fields).decode()[1:]
        return f'{{"name":{name},"preview":{preview},"input":"{hashed}","token":"{token}",{rest}'.encode()


def is_plain(scope: Scope, request: Json, inputs: Json) -> bool:
    """Return whether no part of the SDK has to watch the step or order its outcome."""
    session = scope.session
    is_watched = session.attribute_edits or session.queries or session.dispatchers or scope.memo or RESOLVERS
    return (
        session.replays
        and not (is_watched or CALL_MEMO.get() or BLOCKING.get() or request.get("writes"))
        and (scope.joined or threading.get_ident() == session.main_thread.ident)
        and SCALARS.issuperset(map(type, inputs.values()))
    )


def run_plain(
    scope: Scope, request: Json, requests: RequestEncoder, function: Callable[[], Any], encode: Encoder
) -> Any:
    """Return the step's recorded result as a JSON value, or the `StepProgress` to continue from."""
    session, name = scope.session, request["name"]
    if not request.keys().isdisjoint(POLICY_OPTIONS):
        prepare(session, request)
    if output := session.output:
        output.note_step(name)
    session.history.reach((name,))
    token = request["token"] = os.urandom(8).hex()
    step = session.try_call("step", requests.encode(request))
    if step.get("state") == "RUNNING":
        if output:
            output.end()
        progress = StepProgress(token, Attempt(step))
        if not (step := _attempt(scope, progress, function, encode)):
            return progress
    elif step.get("state") != "COMPLETED":
        return StepProgress(token, None)
    if output:
        output.note_outcome(step.get("sequence"))
    result = step.get("result")
    # An earlier program may have recorded changes with the result.
    return split_changes(name, split_record(step)[0])[0] if type(result) is dict else result


def _attempt(scope: Scope, progress: StepProgress, function: Callable[[], Any], encode: Encoder) -> Json:
    """Return the completed step, or nothing after noting the function's outcome in `progress`."""
    attempt = progress.attempt
    assert attempt
    inner = scope.child(attempt.name)
    inner.attempt = attempt
    try:
        value = inner.run(function)
        if type(value) is CoroutineType:
            progress.value = value
            return {}
        result, text = encode_value(value, encode)
    except BaseException as error:
        progress.error = error
        return {}
    progress.value, progress.is_encoded = result, True
    if isinstance(result, dict) and (CHANGES_KEY in result or RECORD_KEY in result):
        return {}
    if attempt._effects or attempt.tokens or attempt.cost or attempt.metered_tokens or attempt.metered_cost:
        header = dumps(attempt._outcome(**attempt._effects)).decode()[:-1]
    else:
        name, key = _quote(attempt.name), _quote(attempt.effect_key)
        header = f'{{"name":{name},"attempt":{attempt.number},"effect_key":{key}'
    step = scope.session.try_call("finish", b'%b,"result":%b}' % (header.encode(), text))
    return step if step.get("state") == "COMPLETED" and "result" in step else {}
