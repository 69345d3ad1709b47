"""Compares a value with what its JSON decodes to.

Conversions that the program asked for are no difference: a value takes the type that its hint names,
a value without a hint takes its JSON form, and a model decides how its own fields are written.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Literal, NamedTuple, Union

from ._hints import ARRAY_TYPES, is_record, item_hints, members, split
from ._json import dumps
from ._models import dump_model, stored_fields

SCALARS = (type(None), bool, int, float, str)
SETS = (set, frozenset)
ARRAYS = (list, tuple, deque, *SETS)


class Part(NamedTuple):
    """A field, item or entry. `key` is a field's JSON key, or else a position."""

    label: object
    key: Union[str, int]
    hint: Any
    value: Any


def parts(hint: Any, value: Any) -> list[Part]:
    """Return the parts of a value, with the hints that `hint` gives them."""
    kind, args = split(hint)
    if is_record(kind) and isinstance(value, kind):
        return [
            Part(name, key, field, getattr(value, name, None)) for name, key, field in stored_fields(hint)
        ]
    if isinstance(value, Mapping):
        hints = {key: field for _, key, field in stored_fields(hint)}
        other = args[1] if len(args) == 2 and not hints else Any
        return [Part(key, n, hints.get(key, other), item) for n, (key, item) in enumerate(value.items())]
    if isinstance(value, ARRAYS):
        return [Part(n, n, *pair) for n, pair in enumerate(zip(item_hints(hint, len(value)), value))]
    return []


def fitting(hint: Any, value: Any) -> list[Any]:
    """Return the members of `hint` that `value` can belong to, the closest first."""

    def distance(member: Any) -> int | None:
        kind, args = split(member)
        if kind is Literal:
            return 0 if value in args else None
        if hasattr(kind, "__required_keys__"):
            return 0 if isinstance(value, dict) and kind.__required_keys__ <= value.keys() else None
        if kind in type(value).__mro__:
            return type(value).__mro__.index(kind)
        similar = (
            isinstance(value, ARRAYS)
            if kind in ARRAY_TYPES
            else Mapping in getattr(kind, "__mro__", ()) and isinstance(value, Mapping)
        )
        return len(type(value).__mro__) if similar else None

    options = members(hint)
    ranked = sorted((rank, n) for n, rank in enumerate(map(distance, options)) if rank is not None)
    return [options[n] for _, n in ranked]


def conforms(hint: Any, value: Any) -> bool:
    """Return whether a value and the items in it have the types that `hint` names."""
    return split(hint)[0] is Any or any(
        is_record(type(value)) or all(conforms(part.hint, part.value) for part in parts(member, value))
        for member in fitting(hint, value)
    )


def member_of(hint: Any, value: Any) -> Any:
    """Return the member of `hint` that describes `value`, or `None` if the hint converts it."""
    options = fitting(hint, value)
    if len(options) > 1:
        return next((member for member in options if conforms(member, value)), options[0])
    return options[0] if options else None


def difference(hint: Any, value: Any, back: Any, path: str = "value", in_model: bool = False) -> str | None:
    """Describe the first place at which `back` is not `value`."""
    same_type = type(value) is type(back)
    if same_type and type(value) in SCALARS and value == back:
        return None
    if split(hint)[0] is Any:
        return None if in_model or (same_type and value == back) else _needs_hint(value, path)
    if (member := member_of(hint, value)) is None:
        return None
    kind = split(member)[0]
    if is_record(kind) and kind is not type(value) and not in_model:
        kind = member = type(value)
    exact = kind is Literal or kind in type(value).__mro__
    if exact and type(back) is not kind and not same_type and (kind is not Literal or value != back):
        return f"{path} would come back as {type(back).__name__} instead of {type(value).__name__}"
    changed = None
    if hasattr(kind, "model_validate_json") and not in_model:
        in_model = dump_model(value) == dump_model(back)
    if isinstance(value, SETS) or isinstance(back, SETS):
        changed = same_type and value != back and conforms(member, value) and not in_model
    elif before := parts(member, value):
        after = {part.label: part.value for part in parts(member, back)}
        return _among_parts(member, before, after, path, in_model)
    elif same_type and not in_model and not is_record(kind):
        # Times in different kinds of zone are never equal during a change of the clocks.
        changed = value != back and (
            str(value) != str(back) if isinstance(value, datetime) else value == value
        )
    return f"{path} would change when it is read back" if changed else None


def _among_parts(
    hint: Any, before: list[Part], after: dict[Any, Any], path: str, in_model: bool
) -> str | None:
    if len(before) != len(after):
        return None if in_model else f"{path} would come back with {len(after)} entries, not {len(before)}"
    keys = (split(hint)[1] or (Any,))[0]
    for part, label in zip(before, after):
        where = f"{path}.{part.label}" if isinstance(part.key, str) else f"{path}[{part.label!r}]"
        if part.label in after:
            label = part.label
        elif found := difference(keys, part.label, label, f"the key of {where}", in_model):
            return found
        if found := difference(part.hint, part.value, after[label], where, in_model):
            return found
    return None


def _needs_hint(value: Any, path: str) -> str | None:
    try:
        dumps(value)
    except TypeError as error:
        return f"{path} needs a type hint, without which {error}"
    return None
