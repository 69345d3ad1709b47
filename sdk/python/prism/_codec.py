"""Converts between JSON values and the types that hints name."""

from __future__ import annotations

import base64
import dataclasses
import json
import re
from collections import abc
from contextlib import suppress
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any, Literal, Union
from uuid import UUID

from ._hints import (
    ADAPTED,
    ARRAY_TYPES,
    OBJECT_TYPES,
    VALUE,
    bound_hints,
    is_record,
    is_tagged,
    item_hints,
    split,
    untag,
)
from ._json import dumps
from ._models import adapter, dump_adapted, dump_model, load_adapted

TEXT_TYPES = (Decimal, UUID, PurePath)
_BASIC_TYPES = (type(None), bool, int, float, str, bytes, date, time, *TEXT_TYPES)
_DURATION = r"(-?)P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:([\d.]+)S)?)?"


def to_json(value: Any) -> Any:
    """Convert one level of a value that the `json` module does not know."""
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "model_dump"):
        return dump_model(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=dumps)
    if isinstance(value, abc.Mapping):
        return dict(value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, TEXT_TYPES):
        return str(value)
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    raise TypeError(f"{type(value).__name__} cannot be stored as JSON")


def to_typed_json(value: Any) -> Any:
    """Like `to_json`, but also convert the types that only a hint can bring back."""
    if isinstance(value, timedelta):
        length = abs(value)
        return f"{'-' * (value.days < 0)}P{length.days}DT{length.seconds}.{length.microseconds:06}S"
    try:
        return to_json(value)
    except TypeError:
        if is_record(type(value)) or not adapter(type(value)):
            raise
        return dump_adapted(type(value), value)


def decode(hint: Any, value: Any) -> Any:
    """Convert a JSON value to the type `hint`. Raises `TypeError` or `ValueError` on a mismatch."""
    kind, args = split(hint)
    if kind is Any or (kind is type(value) and not args) or (kind is Literal and value in args):
        return value
    if isinstance(value, dict) and ADAPTED in value:
        return load_adapted(hint, value[ADAPTED])
    if is_tagged(value) and (kind is Union or is_record(kind) or VALUE in value):
        return decode(*untag(hint, value))
    if kind is Union:
        for option in sorted(args, key=lambda option: option is not type(value)):
            with suppress(TypeError, ValueError, ArithmeticError):
                return decode(option, value)
    elif kind is float and type(value) is int:
        return float(value)
    elif kind in ARRAY_TYPES and isinstance(value, list):
        hints = item_hints(hint, len(value))
        if len(hints) == len(value):
            return (kind if kind in (tuple, set, frozenset) else list)(map(decode, hints, value))
    elif kind in OBJECT_TYPES and isinstance(value, dict):
        keys, items = args or (Any, Any)
        return {_decode_key(keys, key): decode(items, item) for key, item in value.items()}
    elif isinstance(kind, type):
        return _decode_class(hint, kind, value)
    raise TypeError(f"expected {hint}, got {value!r:.80}")


def _decode_key(hint: Any, key: str) -> Any:
    try:
        return decode(hint, key)
    except (TypeError, ValueError):
        return decode(hint, json.loads(key))


def _decode_class(hint: Any, kind: Any, value: Any) -> Any:
    if hasattr(kind, "model_validate_json"):
        return load_adapted(kind, value)
    if issubclass(kind, Enum):
        return kind(value)
    if isinstance(value, str):
        if issubclass(kind, (date, time)):
            return kind.fromisoformat(value)
        if issubclass(kind, TEXT_TYPES):
            return kind(value)
        if kind is bytes:
            return base64.b64decode(value, validate=True)
        if kind is timedelta and (match := re.fullmatch(_DURATION, value)):
            days, hours, minutes, seconds = map(float, match.groups("0")[1:])
            return timedelta(days, seconds, minutes=minutes, hours=hours) * (-1 if match[1] else 1)
    if isinstance(value, list) and hasattr(kind, "_fields") and len(value) == len(kind._fields):
        return kind(**decode_fields(kind, dict(zip(kind._fields, value))))
    if isinstance(value, dict) and issubclass(kind, dict):
        return kind(decode_fields(kind, value))
    if isinstance(value, dict) and hasattr(kind, "__dataclass_fields__"):
        fields = decode_fields(hint, value)
        late = {
            f.name: fields.pop(f.name) for f in dataclasses.fields(kind) if not f.init and f.name in fields
        }
        instance = kind(**fields)
        for name, item in late.items():
            object.__setattr__(instance, name, item)
        return instance
    if needs_adapter(kind) and adapter(hint):
        return load_adapted(hint, value)
    raise TypeError(f"expected {kind.__name__}, got {value!r:.80}")


def needs_adapter(kind: Any) -> bool:
    """Return whether only Pydantic can convert a class."""
    known = kind in (*ARRAY_TYPES, *OBJECT_TYPES) or issubclass(kind, (tuple, dict, *_BASIC_TYPES))
    return not known and not is_record(kind)


def decode_fields(kind: Any, values: dict[str, Any]) -> dict[str, Any]:
    """Convert attribute values by the hints of the class `kind`."""
    hints = bound_hints(kind)
    return {name: decode(hints.get(name, Any), value) for name, value in values.items()}
