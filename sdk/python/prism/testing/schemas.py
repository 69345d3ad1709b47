"""Checks the structure of calls and replies. Pydantic checks its own constraints when it decodes them."""

from __future__ import annotations

from typing import Any

from ..errors import ApiError
from .records import AgentRecord

_TYPES = {type(None): "null", bool: "boolean", str: "string", list: "array", dict: "object"}


def check_call(callee: AgentRecord, method: str, body: Any) -> None:
    """Refuse a call that an agent with declared methods does not accept."""
    if not callee.methods:
        return
    if method not in callee.methods:
        known = ", ".join(sorted(callee.methods))
        raise ApiError("invalid", f'agent {callee.name} has no method "{method}"; use one of {known}')
    if problem := _problem(callee.methods[method].get("input"), body):
        raise ApiError(
            "invalid", f'the input for method "{method}" of agent {callee.name} is invalid: {problem}'
        )


def reply_problem(callee: AgentRecord, method: str | None, result: Any) -> str | None:
    """Return why a result does not fit its method."""
    problem = _problem(callee.methods.get(method or "", {}).get("output"), result)
    return problem and f'the result of method "{method}" of agent {callee.name} is invalid: {problem}'


def _problem(schema: Any, value: Any) -> str | None:
    if not isinstance(schema, dict):
        return f"{value!r:.80} is not allowed" if schema is False else None
    kinds = {_TYPES[type(value)]} if type(value) in _TYPES else {"number", "" if value % 1 else "integer"}
    expected = schema.get("type", list(kinds))
    if kinds.isdisjoint([expected] if isinstance(expected, str) else expected):
        return f"{value!r:.80} is not of type {expected}"
    if value not in schema.get("enum", [value]) or value != schema.get("const", value):
        return f"{value!r:.80} is not an allowed value"
    if all(_problem(option, value) for option in schema.get("anyOf", [True])):
        return f"{value!r:.80} fits none of the alternatives"
    parts: list[tuple[Any, Any]] = []
    if isinstance(value, dict):
        if missing := [name for name in schema.get("required", ()) if name not in value]:
            return f'"{missing[0]}" is required'
        known, other = schema.get("properties", {}), schema.get("additionalProperties")
        if other is False and (unknown := value.keys() - known.keys()):
            return f'"{min(unknown)}" is not allowed'
        parts = [(known.get(name, other), item) for name, item in value.items()]
    elif isinstance(value, list):
        if not schema.get("minItems", 0) <= len(value) <= schema.get("maxItems", len(value)):
            return f"{value!r:.80} has the wrong length"
        first = schema.get("prefixItems", [])
        parts = list(zip(first + [schema.get("items")] * len(value), value))
    return next(filter(None, (_problem(*part) for part in parts)), None)
