"""Encodes a value so that its hint rebuilds it, and proves that by decoding it."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ._codec import decode, to_typed_json
from ._compare import SCALARS, SETS, difference, member_of, parts
from ._hints import ADAPTED, TAG, VALUE, choices, is_record, is_tagged, members, name_of, split
from ._json import dumps, untagged
from ._models import adapter, dump_adapted, load_adapted, stored_fields

_UNKNOWN = object()


def encode(hint: Any, value: Any, *, shared: bool = False) -> Any:
    """Return the JSON value that decodes to `value`, or raise `TypeError` with the cause.

    The plain format does not depend on what is installed, so Pydantic's is used only where it does
    better. For a value that is `shared` with other agents, it is the last resort.
    """
    adapts = not shared and "pydantic" in sys.modules
    if adapts and not is_plain(value):
        with suppress(Exception):
            return _adapted(hint, value)[0]
    # Validators and constructors are the program's code, and can raise anything.
    try:
        data, back = _verified(hint, value, untagged(value), decode)
    except Exception as error:
        with suppress(Exception):
            return _adapted(hint, value)[0]
        raise TypeError(str(error)) from error
    with suppress(Exception):
        if adapts and back != value:
            adapted, back = _adapted(hint, value)
            return adapted if back == value else data
    return data


def encode_adapted(hint: Any, value: Any) -> Any:
    """Like `encode`, but always in Pydantic's format."""
    return _adapted(hint, value)[0]


def is_plain(value: Any) -> bool:
    """Return whether a value can be stored without a hint."""
    with suppress(TypeError, ValueError):
        return bool(dumps(value))
    return False


def converted(value: Any) -> Any:
    """Convert a value to the types of JSON, including its keys."""
    if isinstance(value, SCALARS):
        return value
    if isinstance(value, dict):
        return {converted(key): converted(item) for key, item in value.items()}
    if isinstance(value, (list, tuple, *SETS)):
        items = list(map(converted, value))
        return sorted(items, key=dumps) if isinstance(value, SETS) else items
    return converted(to_typed_json(value))


def _adapted(hint: Any, value: Any) -> tuple[Any, Any]:
    if split(hint) in ((Any, ()), (dict, ())) or member_of(hint, value) is None or not adapter(hint):
        raise TypeError(f"Pydantic cannot store the value as {name_of(hint)}")
    data, back = _verified(hint, value, dump_adapted(hint, value), load_adapted)
    # Pydantic converts more freely than the plain format does, such as NaN to null and "1" to 1.
    if back != value and untagged(back) != untagged(value):
        raise TypeError("Pydantic would change the value")
    return {ADAPTED: data}, back


def _verified(hint: Any, value: Any, data: Any, load: Callable[[Any, Any], Any]) -> tuple[Any, Any]:
    back = _UNKNOWN
    # Each decoding gets a copy, because constructors may change their arguments.
    with suppress(Exception):
        back = load(hint, json.loads(dumps(data)))
    tagged = _tag(hint, value, back, data, load is load_adapted)
    if back is _UNKNOWN or tagged is not data:
        back = load(hint, json.loads(dumps(tagged)))
    if found := difference(hint, value, back):
        raise TypeError(found)
    return tagged, back


def _tag(hint: Any, value: Any, back: Any, data: Any, in_model: bool) -> Any:
    """Add tags where `data` is ambiguous, or return it as it is. Without tags it decodes to `back`."""
    if value is None or (type(value) in SCALARS and type(back) is type(value)):
        return data
    if (member := member_of(hint, value)) is None:
        return data
    kind = split(member)[0]
    # Pydantic writes a subclass as the class that the field declares.
    if is_record(kind) and kind is not type(value) and not in_model:
        kind = member = type(value)
    inner = _tag_parts(member, value, back, data, in_model)
    rivals = [other for other in members(hint) if other not in (member, type(None))]
    if not rivals:
        return inner
    wrong = inner is not data or back is _UNKNOWN or difference(member, value, back, in_model=in_model)
    if not wrong and not any(_is_twin(member, rival, data) for rival in rivals):
        return inner
    name = next((name for name, choice in choices(hint).items() if choice == member), name_of(member))
    inline = is_record(kind) and isinstance(inner, dict) and not is_tagged(inner)
    return {TAG: name, **(inner if inline else {VALUE: inner})}


def _is_twin(member: Any, rival: Any, data: Any) -> bool:
    """Return whether only the order of a union, which an upgrade can change, tells two classes apart."""
    if not isinstance(data, dict) or not (is_record(split(member)[0]) and is_record(split(rival)[0])):
        return False
    with suppress(Exception):
        if data.keys() == {key for _, key, _ in stored_fields(rival)}:
            decode(rival, json.loads(dumps(data)))
            return True
    return False


def _tag_parts(hint: Any, value: Any, back: Any, data: Any, in_model: bool) -> Any:
    in_model = in_model or hasattr(value, "model_validate_json")
    if isinstance(value, SETS):
        if value == back:
            return data
        value, back = list(value) if in_model else sorted(value, key=lambda v: dumps(untagged(v))), _UNKNOWN
    before, after = parts(hint, value), {part.key: part.value for part in parts(hint, back)}
    if getattr(value, "__pydantic_root_model__", False):
        return _tag(before[0].hint, value.root, after.get("root", _UNKNOWN), data, True)
    if not isinstance(data, (dict, list)):
        return data
    slots = dict(enumerate(data)) if isinstance(data, list) else dict(data)
    keys, changed = list(slots), False
    for part in before:
        key: Any = keys[part.key] if isinstance(part.key, int) and len(keys) == len(before) else part.key
        if key in slots:
            slots[key] = _tag(part.hint, part.value, after.get(part.key, _UNKNOWN), data[key], in_model)
            changed = changed or slots[key] is not data[key]
    if not changed:
        return data
    return list(slots.values()) if isinstance(data, list) else slots
