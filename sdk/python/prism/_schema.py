"""Derives JSON Schemas from type hints."""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable
from datetime import date, time, timedelta
from enum import Enum
from typing import Any, Literal, Union, get_type_hints

from ._codec import TEXT_TYPES, needs_adapter
from ._hints import ARRAY_TYPES, OBJECT_TYPES, TAG, field_hints, split
from ._models import adapter

Schema = dict[str, Any]
_SCALARS = {type(None): "null", bool: "boolean", int: "integer", float: "number", str: "string"}
_TAGGED = {"type": "object", "required": [TAG]}


def method_schemas(function: Callable[..., Any]) -> dict[str, Schema]:
    """Describe a method's arguments, as an object, and its result."""
    hints = get_type_hints(function)
    parameters = list(inspect.signature(function).parameters.values())[1:]
    if any(p.kind not in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY) for p in parameters):
        raise TypeError(f"{function.__qualname__} must take only named parameters")
    required = [p.name for p in parameters if p.default is p.empty]
    arguments = _object({p.name: hints.get(p.name, Any) for p in parameters}, required, ())
    if not required:
        arguments["type"] = ["object", "null"]
    return {"input": arguments, "output": schema(hints.get("return", Any))}


def schema(hint: Any, enclosing: tuple[Any, ...] = ()) -> Schema:
    """Describe a type. The schema accepts anything where a type recurs; `decode` still checks there."""
    kind, args = split(hint)
    if kind is Any or hint in enclosing:
        return {}
    enclosing = (*enclosing, hint)
    if kind in _SCALARS:
        return {"type": _SCALARS[kind]}
    if kind is Literal:
        return {"enum": list(args)}
    parts = [schema(arg, enclosing) for arg in args if arg is not ...]
    if kind is Union:
        return {"anyOf": _or_tagged(parts)}
    if kind is tuple and args and ... not in args:
        return {"type": "array", "prefixItems": parts, "minItems": len(args), "maxItems": len(args)}
    if kind in ARRAY_TYPES:
        return {"type": "array", "items": parts[0] if parts else {}}
    if kind in OBJECT_TYPES:
        return {"type": "object", "additionalProperties": parts[1] if parts else {}}
    if not isinstance(kind, type):
        return {}
    described = _class_schema(kind, enclosing)
    if described.get("additionalProperties") is False and kind.__subclasses__():
        return {"anyOf": [described, _TAGGED]}
    return described


def _or_tagged(options: list[Schema]) -> list[Schema]:
    """Admit a tagged value, which `decode` checks, unless the JSON type alone selects a scalar option."""
    types = [str(option.get("type")) for option in options if option.get("type") != "null"]
    distinct = len(set(types) & set(_SCALARS.values())) == len(types)
    return options if len(types) < 2 or distinct else [*options, _TAGGED]


def _class_schema(kind: Any, enclosing: tuple[Any, ...]) -> Schema:
    if hasattr(kind, "model_json_schema"):
        model = kind.model_json_schema()
        return dict(_inline(model, model.pop("$defs", {})))
    if issubclass(kind, Enum):
        return {"enum": [member.value for member in kind]}
    if issubclass(kind, (bytes, date, time, timedelta, *TEXT_TYPES)):
        return {"type": "string"}
    hints = field_hints(kind)
    if hasattr(kind, "_fields"):
        return schema(tuple.__class_getitem__(tuple(hints.values())), enclosing)
    if hasattr(kind, "__required_keys__"):
        return _object(hints, sorted(kind.__required_keys__), enclosing)
    if dataclasses.is_dataclass(kind):
        fields, missing = dataclasses.fields(kind), dataclasses.MISSING
        required = [
            f.name for f in fields if f.init and f.default is missing and f.default_factory is missing
        ]
        return _object({f.name: hints[f.name] for f in fields}, required, enclosing)
    if needs_adapter(kind) and (adapted := adapter(kind)):
        outer = adapted.json_schema()
        return dict(_inline(outer["prefixItems"][0], outer.get("$defs", {})))
    raise TypeError(f"{kind.__name__} has no JSON Schema; use a dataclass")


def _object(hints: dict[str, Any], required: list[str], enclosing: tuple[Any, ...]) -> Schema:
    properties = {name: schema(hint, enclosing) for name, hint in hints.items()}
    return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}


def _inline(node: Any, definitions: Schema) -> Any:
    """Resolve references, which would break when the schema becomes part of another."""
    if isinstance(node, list):
        return [_inline(item, definitions) for item in node]
    if not isinstance(node, dict):
        return node
    if isinstance(node.get("$ref"), str):
        name = node["$ref"].rpartition("/")[2]
        return _inline(definitions[name], {**definitions, name: {}})
    node = {key: _inline(item, definitions) for key, item in node.items()}
    return {**node, "anyOf": _or_tagged(node["anyOf"])} if isinstance(node.get("anyOf"), list) else node
