"""Stores an exception, so that a replay raises it again."""

from __future__ import annotations

import pickle
from contextlib import suppress
from typing import Any


def dump_error(error: Exception) -> bytes:
    """Pickle as much of an exception as loads again. Those of HTTP clients hold live objects."""
    with suppress(Exception):
        if str(pickle.loads(whole := pickle.dumps(error))) == str(error):
            return whole
    kind = next(filter(_survives, type(error).__mro__))
    args = error.args if _survives(error.args) else (str(error),)
    return pickle.dumps((kind, args, {name: item for name, item in vars(error).items() if _survives(item)}))


def load_error(data: bytes | None, otherwise: Exception) -> Exception:
    """Rebuild an exception, unless an upgrade has removed its class."""
    with suppress(Exception):
        stored = pickle.loads(data or b"")
        if isinstance(stored, Exception):
            return stored
        kind, args, attributes = stored
        error: Exception = kind.__new__(kind)
        error.args = args
        vars(error).update(attributes)
        return error
    return otherwise


def _survives(value: Any) -> bool:
    with suppress(Exception):
        pickle.loads(pickle.dumps(value))
        return True
    return False
