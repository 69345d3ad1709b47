"""Renders the start of a step's arguments for people. Prism masks and shortens the text."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

# Enough for Prism to see a whole secret before it shortens the text.
_CHARS_MAX = 16384
_PIECES_MAX = 400
_encode = json.JSONEncoder(ensure_ascii=False).encode


def preview(arguments: Mapping[str, object]) -> str:
    """Return compact JSON that may be cut off. The cost does not grow with the arguments."""
    if not arguments:
        return ""
    text = ""
    for count, piece in enumerate(_pieces(arguments)):
        text += piece
        if len(text) >= _CHARS_MAX or count >= _PIECES_MAX:
            break
    return text[:_CHARS_MAX].encode(errors="replace").decode()


def _pieces(value: Any) -> Iterator[str]:
    if hasattr(value, "get_secret_value"):
        yield '"***"'
    elif value is None or isinstance(value, (str, int, float)):
        yield _encode(value[:_CHARS_MAX] if isinstance(value, str) else value)
    elif isinstance(value, (bytes, bytearray)):
        yield f'"{len(value)} bytes"'  # Prism could not mask a secret in Base64.
    elif isinstance(value, Mapping):
        yield "{"
        for index, (key, item) in enumerate(value.items()):
            yield f"{',' if index else ''}{_encode(str(key)[:_CHARS_MAX])}:"
            yield from _pieces(item)
        yield "}"
    elif isinstance(value, (list, tuple, set, frozenset)):
        yield "["
        for index, item in enumerate(value):
            yield "," if index else ""
            yield from _pieces(item)
        yield "]"
    else:
        yield from _pieces(_unpack(value))


def _unpack(value: Any) -> Any:
    from .._codec import to_json

    kind = type(value)
    if fields := getattr(kind, "model_fields", None) or getattr(kind, "__dataclass_fields__", None):
        shown = (
            name for name, field in fields.items() if field.repr and not getattr(field, "exclude", False)
        )
        return {name: getattr(value, name, None) for name in shown}
    try:
        return to_json(value)
    except (TypeError, ValueError):
        return kind.__name__
