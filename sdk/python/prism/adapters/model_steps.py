"""Runs a model request as a step that retries outages, and raises a refusal as the framework's own error."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from ..agents.attempt import run_step
from ..agents.scope import Scope
from ..agents.session import Json
from ..agents.steps import current_step
from ..errors import PrismError, StepFailed
from .failure_details import FailureDetails
from .openai_streams import whole_streams
from .provider_errors import is_permanent, retry_after

_FIELD_BYTES_MAX = 64 << 10


async def run_model_step(
    scope: Scope,
    request: Json,
    function: Callable[[], Awaitable[Any]],
    retries: Callable[[Exception], bool] = lambda _: True,
    arguments: Json | None = None,
    code: object = None,
) -> Any:
    """Like `run_step`. `retries` can rule out errors that are not a provider's refusal.

    An error that is not retried is raised with its own class and JSON attributes, in a replay too.
    It is also a `StepFailed`, which released programs catch.
    """
    details = FailureDetails(scope, request["name"])

    def can_retry(error: Exception) -> bool:
        return retries(error) and not is_permanent(error)

    async def attempt() -> Any:
        details.begin()
        try:
            with whole_streams():
                return await function()
        except Exception as error:
            if can_retry(error):
                current_step().retry_after = retry_after(error)
            elif not isinstance(error, PrismError):
                await details.record(_dump(error))
            raise

    try:
        return await run_step(scope, request, attempt, can_retry, None, arguments, shared=True, code=code)
    except StepFailed as failed:
        stored = details.read() if type(failed) is StepFailed else None
        if error := stored and _load(stored, failed):
            raise error from failed
        raise


def _dump(error: BaseException) -> Json:
    fields = {name: value for name, value in vars(error).items() if _is_json(value)}
    # Other attributes, such as the HTTP response, become the class's default or `None`.
    public = [name for name in vars(error) if name[0] != "_" and not hasattr(type(error), name)]
    return {
        "classes": [_class_key(kind) for kind in type(error).__mro__ if kind not in Exception.__mro__],
        "text": str(error)[:_FIELD_BYTES_MAX].encode(errors="replace").decode(),
        "fields": {**dict.fromkeys(public), **fields},
        "members": [_dump(member) for member in getattr(error, "exceptions", ())],
    }


def _load(stored: Json, failed: StepFailed) -> Exception | None:
    """Rebuild an error from the most specific of its classes that is loaded. Nothing is imported."""
    classes, text = _loaded_classes(), stored["text"]
    members = [_load(member, failed) or failed for member in stored["members"]]
    for base in filter(None, map(classes.get, stored["classes"])):
        with suppress(TypeError):  # The class is final, or `__new__` needs other arguments.
            namespace = {"__str__": lambda _: text, "__module__": base.__module__}
            kind: Any = type(base.__name__, (base, StepFailed), namespace)
            error: Exception = kind.__new__(kind, text, *([members] if members else []))
            vars(error).update({**vars(failed), **stored["fields"]})
            return error
    return None


def _loaded_classes() -> dict[str, type]:
    classes: list[type] = [Exception]
    for kind in classes:
        if kind is not StepFailed:
            classes += type.__subclasses__(kind)
    return {_class_key(kind): kind for kind in classes}


def _class_key(kind: type) -> str:
    """Include the bases, because Pydantic AI gives several classes one name."""
    return f"{kind.__module__}.{kind.__qualname__}({', '.join(base.__name__ for base in kind.__bases__)})"


def _is_json(value: object) -> bool:
    try:
        return len(json.dumps(value, allow_nan=False, ensure_ascii=False).encode()) <= _FIELD_BYTES_MAX
    except (TypeError, ValueError):
        return False
