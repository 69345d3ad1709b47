"""Converts the results of models and tools to JSON and back, through the checkpointer's serializer.

MessagePack is rewritten instead of wrapped, so that people can read the journal and Prism can mask it.
"""

from __future__ import annotations

import base64
import math
from typing import Any, NamedTuple

import ormsgpack
from langgraph.checkpoint.serde.base import SerializerProtocol
from langgraph.types import Command

from ..agents.session import Json
from ..errors import UsageError

_OPTION = ormsgpack.OPT_NON_STR_KEYS


class _Extension(NamedTuple):
    code: int
    data: bytes


def dump_result(serde: SerializerProtocol, value: Any) -> Json:
    """Encode a value. If that is impossible, only a replay fails, because the effect has happened."""
    try:
        kind, data = serde.dumps_typed(value)
        record = {"type": kind, "value": _to_json(_unpack(data) if kind == "msgpack" else bytes(data))}
    except Exception:
        return {"unrecordable": type(value).__name__}
    # The serializer turns tuples into lists, which LangGraph would not take for channels and their values.
    if isinstance(value, Command) and isinstance(value.update, (list, tuple)):
        record["pairs"] = all(isinstance(item, tuple) for item in value.update)
    return record


def load_result(serde: SerializerProtocol, record: Json, step: str) -> Any:
    """Decode what `dump_result` returned."""
    if kind := record.get("unrecordable"):
        raise UsageError(f"step {step} returned a {kind}, which cannot be replayed; return serializable data")
    data = _from_json(record["value"])
    value = serde.loads_typed((record["type"], _pack(data) if record["type"] == "msgpack" else data))
    if record.get("pairs"):
        value.update[:] = map(tuple, value.update)
    return value


def _unpack(data: bytes) -> Any:
    return ormsgpack.unpackb(data, ext_hook=_Extension, option=_OPTION)


def _pack(value: Any) -> bytes:
    return ormsgpack.packb(value, option=_OPTION)


def _to_json(value: Any) -> Any:
    if isinstance(value, _Extension):
        return {"$extension": [value.code, _to_json(_unpack(value.data))]}
    if isinstance(value, (list, tuple)):
        return [_to_json(item) for item in value]
    if isinstance(value, dict):
        if all(isinstance(key, str) and not key.startswith("$") for key in value):
            return {key: _to_json(item) for key, item in value.items()}
        return {"$map": _to_json([*value.items()])}
    if isinstance(value, bytes):
        return {"$bytes": base64.b64encode(value).decode()}
    if isinstance(value, float) and not math.isfinite(value):
        return {"$float": str(value)}
    return value


def _from_json(value: Any) -> Any:
    if isinstance(value, list):
        return [_from_json(item) for item in value]
    if not isinstance(value, dict):
        return value
    if "$extension" in value:
        return ormsgpack.Ext(value["$extension"][0], _pack(_from_json(value["$extension"][1])))
    if "$map" in value:
        return {tuple(key) if isinstance(key, list) else key: item for key, item in _from_json(value["$map"])}
    if "$bytes" in value:
        return base64.b64decode(value["$bytes"])
    if "$float" in value:
        return float(value["$float"])
    return {key: _from_json(item) for key, item in value.items()}
