"""Converts between JSON values and the types that hints name."""

from __future__ import annotations

import base64
import dataclasses
import functools
import json
import types
from collections import abc
from contextlib import suppress
from datetime import date, time
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Annotated, Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from ._json import dumps
from ._models import dump_model

TEXT_TYPES = (Decimal, UUID, PurePath)
ARRAY_TYPES = (list, tuple, set, frozenset, abc.Sequence, abc.Collection, abc.Iterable)
OBJECT_TYPES = (dict, abc.Mapping, abc.MutableMapping)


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


def split(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    """Return a hint's base type and arguments, looking through aliases."""
    kind, args = get_origin(hint) or hint, get_args(hint)
    if kind is Annotated:
        return split(args[0])
    for alias in ("__supertype__", "__value__"):
        if hasattr(hint, alias):
            return split(getattr(hint, alias))
    if kind is object or isinstance(kind, TypeVar):
        return Any, ()
    if kind is getattr(types, "UnionType", Union):
        return Union, args
    return type(None) if kind is None else kind, args


@functools.cache
def field_hints(kind: Any) -> dict[str, Any]:
    """Return the hints of a class's attributes."""
    return get_type_hints(kind)


def decode(hint: Any, value: Any) -> Any:
    """Convert a JSON value to the type `hint`. Raises `TypeError` or `ValueError` on a mismatch."""
    kind, args = split(hint)
    if kind is Any or (kind is type(value) and not args) or (kind is Literal and value in args):
        return value
    if kind is Union:
        for option in sorted(args, key=lambda option: option is not type(value)):
            with suppress(TypeError, ValueError, ArithmeticError):
                return decode(option, value)
    elif kind is float and type(value) is int:
        return float(value)
    elif kind in ARRAY_TYPES and isinstance(value, list):
        hints = args if kind is tuple and args and ... not in args else (args or (Any,))[:1] * len(value)
        if len(hints) == len(value):
            return (kind if kind in (tuple, set, frozenset) else list)(map(decode, hints, value))
    elif kind in OBJECT_TYPES and isinstance(value, dict):
        keys, items = args or (Any, Any)
        return {_decode_key(keys, key): decode(items, item) for key, item in value.items()}
    elif isinstance(kind, type):
        return _decode_class(kind, value)
    raise TypeError(f"expected {hint}, got {value!r:.80}")


def _decode_key(hint: Any, key: str) -> Any:
    try:
        return decode(hint, key)
    except (TypeError, ValueError):
        return decode(hint, json.loads(key))


def _decode_class(kind: Any, value: Any) -> Any:
    if hasattr(kind, "model_validate_json"):
        return kind.model_validate_json(dumps(value))
    if issubclass(kind, Enum):
        return kind(value)
    if isinstance(value, str):
        if issubclass(kind, (date, time)):
            return kind.fromisoformat(value)
        if issubclass(kind, TEXT_TYPES):
            return kind(value)
        if kind is bytes:
            return base64.b64decode(value, validate=True)
    if isinstance(value, list) and hasattr(kind, "_fields") and len(value) == len(kind._fields):
        return kind(**decode_fields(kind, dict(zip(kind._fields, value))))
    if isinstance(value, dict) and issubclass(kind, dict):
        return kind(decode_fields(kind, value))
    if isinstance(value, dict) and hasattr(kind, "__dataclass_fields__"):
        fields = decode_fields(kind, value)
        late = {
            f.name: fields.pop(f.name) for f in dataclasses.fields(kind) if not f.init and f.name in fields
        }
        instance = kind(**fields)
        for name, item in late.items():
            object.__setattr__(instance, name, item)
        return instance
    raise TypeError(f"expected {kind.__name__}, got {value!r:.80}")


def decode_fields(kind: Any, values: dict[str, Any]) -> dict[str, Any]:
    """Convert attribute values by the hints of the class `kind`."""
    hints = field_hints(kind)
    return {name: decode(hints.get(name, Any), value) for name, value in values.items()}
