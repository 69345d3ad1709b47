"""Wraps a step's result together with the changes to an actor's attributes, and unwraps it."""

from __future__ import annotations

from typing import Any

from .._json import digest

_KEY = "$prism.attributes"
# A kept outcome has this field if an operator skipped its turn, which then could not note its undone changes.
SKIPPED = "turn_skipped"


def with_record(step: str, result: Any, record: dict[str, Any]) -> Any:
    """Return the value to record for a step."""
    return {"result": result, _KEY: {**record, "step": digest(step)}}


def split_record(step: dict[str, Any]) -> tuple[Any, dict[str, Any] | None]:
    """Return a step's result and its record. The step's digest keeps outside data from counting as one."""
    recorded: Any = step.get("result")
    record = recorded.get(_KEY) if isinstance(recorded, dict) else None
    if isinstance(record, dict) and record.get("step") == digest(step.get("name")):
        return recorded["result"], record
    return recorded, None
