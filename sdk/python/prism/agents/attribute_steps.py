"""Records the attribute edits of a step that has no result to carry them, in a step of their own."""

from __future__ import annotations

import os

from .._dual import block
from .._json import digest
from ..errors import ApiError, describe
from .attribute_records import split_record
from .policy import prepare
from .scope import Scope, labelled
from .session import Json

# Journals hold these labels.
_FAILED, _CANCELLED = "prism.attributes", "prism.cancelled"


async def record_failed(scope: Scope, failed: str) -> None:
    """Record or repeat the edits of a step that has failed."""
    from .attempt import run_step
    from .pins import BOOKKEEPING

    edits = scope.session.attribute_edits
    if not edits or scope.attempt or scope.memo or failed.startswith(f"{scope.prefix}{_FAILED}:"):
        return
    is_new = edits.has_unrecorded() and failed not in scope.session.history.sequences
    if is_new or scope.recorded_at(_FAILED, failed, None) is not None:
        request = {**scope.request(_FAILED, failed, ordered=True), **BOOKKEEPING}
        await run_step(scope, request, lambda: None, lambda _: False)


def record_cancelled(scope: Scope, cancelled: str, *, has_run: bool) -> None:
    """Record or repeat the edits of a cancelled step, before its cancellation becomes final.

    This blocks, because a cancelled task may be cancelled again at its next `await`.
    """
    session, edits = scope.session, scope.session.attribute_edits
    if not edits or not scope.is_ordered() or session.stopping:
        return
    # If a crash precedes the final cancellation, the step runs again and gets a further record.
    name, latest = scope.qualify(labelled(_CANCELLED, digest(cancelled))), None
    while name in session.history:
        name, latest = f"{name}+", name if name in session.history.sequences else latest
    try:
        if has_run and (latest or edits.has_unrecorded()):
            step = block(record_result(scope, name, edits.attach(name, None)))
        elif latest:
            step = block(session.send("wait", {"steps": [latest]}))
        else:
            return
    except ApiError as error:
        return edits.refuse_unrecorded(describe(error))
    if record := split_record(step)[1]:
        edits.restore(step["name"], record, is_nested=False, is_skippable=bool(scope.memo))


async def record_result(scope: Scope, name: str, result: object) -> Json:
    """Record a step that a replay need not ask for, outside the order of the program's calls."""
    from .pins import BOOKKEEPING

    request = {"name": name, "stash": scope.stash, "skippable": True, "cleanup": True, **BOOKKEEPING}
    prepare(scope.session, request)
    step = await scope.session.send("step", {**request, "token": os.urandom(8).hex(), "wait": False})
    if step["state"] != "RUNNING":
        raise ApiError("conflict", f"step {name} is {step['state']}")
    outcome = {"name": name, "attempt": step["attempt"], "effect_key": step["effect_key"], "result": result}
    await scope.session.send("finish", outcome)
    return outcome
