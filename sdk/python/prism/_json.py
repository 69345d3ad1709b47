"""Encodes values as JSON."""

from __future__ import annotations

import hashlib
import json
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
