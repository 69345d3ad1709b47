"""Drops the fields that an upgrade has removed from a recorded value."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any, Union

from ._codec import decode
from ._hints import ADAPTED, TAG, VALUE, is_record, is_tagged, item_hints, members, split, untag
from ._json import dumps
from ._models import stored_fields


def prune(hint: Any, data: Any) -> Any:
    """Return a JSON value without the fields that its classes refuse."""
    kind, args = split(hint)
    if not isinstance(data, (dict, list)) or _fits(hint, data):
        return data
    if isinstance(data, dict) and ADAPTED in data:
        return {ADAPTED: prune(hint, data[ADAPTED])}
    if getattr(kind, "__pydantic_root_model__", False):
        return prune(kind.model_fields["root"].annotation, data)
    if isinstance(data, dict) and is_tagged(data):
        return {TAG: data[TAG], VALUE: prune(*untag(hint, data))}
    if kind is Union:
        return _prune_union(hint, data)
    if isinstance(data, list):
        hints = item_hints(hint, len(data))
        return list(map(prune, hints, data)) if len(hints) == len(data) else data
    fields = {key: field for _, key, field in stored_fields(hint)}
    if is_record(kind) and getattr(kind, "model_config", {}).get("extra") != "allow":
        return {key: prune(fields[key], item) for key, item in data.items() if key in fields}
    other = args[1] if len(args) == 2 and not fields else Any
    return {key: prune(fields.get(key, other), item) for key, item in data.items()}


def _prune_union(hint: Any, data: Any) -> Any:
    """Prune only if one member fits, because a guess could change the value's class."""
    fitting = []
    for member in members(hint):
        with suppress(TypeError):
            if _fits(member, pruned := prune(member, data)):
                fitting.append(pruned)
    return fitting[0] if len(fitting) == 1 else data


def _fits(hint: Any, data: Any) -> bool:
    with suppress(TypeError, ValueError, ArithmeticError):
        decode(hint, json.loads(dumps(data)))  # A constructor may change its arguments.
        return True
    return False
