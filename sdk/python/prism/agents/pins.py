"""Records values of the program, so that an upgrade changes them only for future steps."""

from __future__ import annotations

from typing import Any

from .._dual import Operation, T
from .._json import restore_recorded, store
from .attempt import LocalStep
from .patches import patched
from .policy import prepare
from .scope import current
from .session import Json, result_of
from .waits import Call, perform

# The options of a step without effects, which an upgrade may add or remove.
BOOKKEEPING = {"on_crash": "retry", "max_attempts": 10, "writes": False, "preview": ""}
_UNSET: Any = object()


@Operation
async def pin(name: str, value: T, *, before: T = _UNSET, hint: Any = None) -> T:
    """Record `value`, and return the recorded value on a replay. Call it once in each turn.

    Args:
        before: The value for the turns that ran before an upgrade added this call.
        hint: The type to rebuild the value as. Default: the type of `value`.
    """
    scope = current()
    session, history = scope.session, scope.session.history
    if hint is None:
        hint = Any if value is None or type(value) in (bool, int, float, str, list, dict) else type(value)
    if before is not _UNSET:
        session.require_replay("the option `before`")
    request = {**scope.request("pin", name, f"pin.{name}", ordered=True), **BOOKKEEPING}
    record: Json = {}
    if request["name"] not in history.sequences:
        record["value"] = store(hint, value)
        if session.replays and not scope.attempt and history.is_ahead():
            with scope.child(f"{request['name']}.added"):
                record["added"] = not patched(name)
        if record.get("added") and before is not _UNSET:
            record["value"] = store(hint, before)
    if session.replays:
        request["skippable"] = True
    prepare(session, request)
    # A pin that is added to an old turn finishes late, so it takes no place in the order of outcomes.
    step = LocalStep(scope, request, lambda: record, lambda _: False)
    record = result_of(await perform(scope, Call("other", [request["name"]], step.run)))
    # `before` also corrects an upgrade that added the call and changed the value at once.
    stored = store(hint, before) if record.get("added") and before is not _UNSET else record["value"]
    result: T = restore_recorded(hint, stored)
    return result
