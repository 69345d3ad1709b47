"""Encodes values as JSON."""

from __future__ import annotations

import hashlib
import json
from contextlib import suppress
from typing import Any


def _convert(value: object) -> Any:
    from ._codec import to_json

    return to_json(value)


_OPTIONS: dict[str, Any] = dict(default=_convert, allow_nan=False, ensure_ascii=False, separators=(",", ":"))
_PLAIN = json.JSONEncoder(**_OPTIONS)
_SORTED = json.JSONEncoder(**_OPTIONS, sort_keys=True)


def dumps(value: object) -> bytes:
    """Encode a value. Raises `TypeError` or `ValueError` if JSON cannot represent it."""
    return _PLAIN.encode(value).encode()


def digest(value: object) -> str:
    """Return a hash that is the same in every process. Journals depend on it, so it must not change."""
    return hashlib.sha256(_SORTED.encode(value).encode(errors="surrogatepass")).hexdigest()


def restore(hint: Any, value: Any) -> Any:
    """Like `decode`, but load the codec only if the value needs converting."""
    if hint is Any or hint is type(value):
        return value
    from ._codec import decode

    return decode(hint, value)


def restore_recorded(hint: Any, value: Any) -> Any:
    """Like `restore`, for a value that an earlier program may have stored with more fields."""
    if hint is Any or hint is type(value):
        return value
    with suppress(TypeError, ValueError):
        return restore(hint, value)
    from ._removed_fields import prune

    return restore(hint, prune(hint, value))


def store(hint: Any, value: Any, *, shared: bool = False) -> Any:
    """Return the JSON value from which `restore` rebuilds `value`, or raise `TypeError` with the cause."""
    if hint is Any or (hint is type(value) and hint in (type(None), bool, int, float, str, list, dict)):
        if value is None or type(value) in (str, bool):
            return value
        with suppress(TypeError, ValueError):
            return json.loads(dumps(value).decode())
    from ._encode import encode

    return encode(hint, value, shared=shared)


def untagged(value: Any) -> Any:
    """Return a value as plain JSON, for a reader without its hint."""
    with suppress(TypeError):
        return json.loads(dumps(value))
    from ._encode import converted

    return json.loads(dumps(converted(value)))
