"""Encodes Pydantic models in the form that their validation reads back."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping
from typing import Any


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
        target = _input_name(value, name, fields[name]) if key in names else key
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
    raise TypeError(f"{type(model).__name__}.{name} is read only from an alias path; set populate_by_name")
