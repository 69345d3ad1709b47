"""Converts values with Pydantic, in the form that its validation reads back."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Collection, Mapping
from typing import Any, Union

from ._hints import TAG, bound_hints, is_record, is_tagged, item_hints, members, name_of, split, untag
from ._json import dumps


def adapter(hint: Any) -> Any:
    """Return a `TypeAdapter` for `tuple[hint]`, or `None` if Pydantic is absent or cannot make one."""
    try:
        return _adapter(hint, repr(hint))  # Unions are equal in any order, but do not validate alike.
    except TypeError:  # The hint is not hashable.
        return _adapter.__wrapped__(hint, "")


@functools.lru_cache(1024)
def _adapter(hint: Any, _: str) -> Any:
    try:
        # A dataclass takes a configuration only from a type around it.
        config = {"ser_json_bytes": "base64", "val_json_bytes": "base64"}
        return __import__("pydantic").TypeAdapter(tuple.__class_getitem__((hint,)), config=config)
    except Exception:
        return None


def dump_adapted(hint: Any, value: Any) -> Any:
    """Return a value as the adapter for `hint` writes it."""
    dumped = adapter(hint).dump_python((value,), mode="json", by_alias=True, round_trip=True, warnings=False)
    return _as_input(value, dumped[0])


def load_adapted(hint: Any, data: Any) -> Any:
    """Validate a JSON value. Pydantic does not know tags, so it gets their values as finished objects."""
    text = dumps(data)
    tagged = TAG.encode() in text
    if not tagged and hasattr(hint, "model_validate_json"):
        return hint.model_validate_json(text)
    if not (validator := adapter(hint)):
        raise TypeError(
            f"the value was stored with Pydantic, which is missing or cannot read {name_of(hint)}"
        )
    if tagged:
        return validator.validate_python((_resolve_tags(hint, data),), strict=False)[0]
    return validator.validate_json(b"[%b]" % text)[0]


def _resolve_tags(hint: Any, data: Any) -> Any:
    kind, args = split(hint)
    if kind is Any or not isinstance(data, (dict, list)):
        return data
    if getattr(kind, "__pydantic_root_model__", False):
        return _resolve_tags(kind.model_fields["root"].annotation, data)
    if is_tagged(data) and (kind is Union or is_record(kind)):
        return load_adapted(*untag(hint, dict(data)))
    if kind is Union:
        options = [member for member in members(hint) if member is not type(None)]
        return _resolve_tags(options[0], data) if len(options) == 1 else data
    if isinstance(data, list):
        items = item_hints(hint, len(data))
        return list(map(_resolve_tags, items, data)) if len(items) == len(data) else data
    hints = {key: field for _, key, field in stored_fields(hint)}
    other = args[1] if len(args) == 2 and not hints else Any
    return {key: _resolve_tags(hints.get(key, other), item) for key, item in data.items()}


def stored_fields(hint: Any) -> list[tuple[str, str, Any]]:
    """Return the name, JSON key and hint of each stored field of a model, dataclass or `TypedDict`."""
    return _class_fields(hint) if isinstance(hint, type) else _fields(hint)


def _fields(hint: Any) -> list[tuple[str, str, Any]]:
    kind = split(hint)[0]
    if hasattr(kind, "model_validate_json"):
        fields = kind.model_fields.items()
        return [(name, _input_name(kind, name, f), f.annotation) for name, f in fields if not f.exclude]
    if not is_record(kind) and not hasattr(kind, "__required_keys__"):
        return []
    try:
        hints = bound_hints(hint)
    except NameError:  # Pydantic resolves more names than `typing` does.
        hints = {}
    names = [field.name for field in dataclasses.fields(kind)] if is_record(kind) else list(hints)
    return [(name, name, hints.get(name, Any)) for name in names]


_class_fields = functools.cache(_fields)


def dump_model(model: Any) -> Any:
    """Return a model as a JSON value."""
    return _as_input(model, model.model_dump(mode="json", by_alias=True, round_trip=True))


def _as_input(value: Any, dumped: Any) -> Any:
    """Rename output aliases, which validation would ignore in favour of the fields' defaults."""
    if hasattr(value, "get_secret_value") and dumped and dumped == str(value):
        raise TypeError(f"{type(value).__name__} would be stored as asterisks; keep it out of the model")
    if getattr(value, "__pydantic_root_model__", False):
        return _as_input(value.root, dumped)
    if isinstance(dumped, list) and isinstance(value, Collection) and len(value) == len(dumped):
        return list(map(_as_input, value, dumped))
    if not isinstance(dumped, dict):
        return dumped
    if isinstance(value, Mapping) and len(value) == len(dumped):
        return {
            key: _as_input(value.get(key, item), dumped[key]) for key, item in zip(dumped, value.values())
        }
    fields = getattr(type(value), "__pydantic_fields__", None) or getattr(type(value), "model_fields", {})
    if not fields and not dataclasses.is_dataclass(value):
        return dumped
    names: dict[str, str] = {field.serialization_alias or name: name for name, field in fields.items()}
    renamed = {}
    for key, item in dumped.items():
        name = names.get(key, str(key))
        target = _input_name(type(value), name, fields[name]) if key in names else key
        renamed[target] = _as_input(getattr(value, name, None), item)
    return renamed


def _input_name(model: Any, name: str, field: Any) -> str:
    config, alias = getattr(model, "model_config", {}), field.validation_alias
    if alias is None or config.get("validate_by_alias") is False:
        return name
    for choice in getattr(alias, "choices", [alias]):
        if isinstance(choice, str):
            return choice
    if config.get("populate_by_name") or config.get("validate_by_name"):
        return name
    raise TypeError(f"{model.__name__}.{name} is read only from an alias path; set populate_by_name")
