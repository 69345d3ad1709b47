"""Computes the digests that a value had before its classes got further fields with defaults."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from itertools import chain, combinations, islice
from typing import Any

from ._codec import to_json
from ._hints import is_record
from ._json import digest
from ._models import stored_fields

# A class and a JSON key.
Field = tuple[type, str]
# The JSON objects in which each field has its default.
Defaults = dict[Field, list[dict[str, Any]]]
_GUESSES_MAX, _MISSES_MAX = 512, 16


class AddedFields:
    """Guesses which fields are new, because a journal holds only the digests of arguments."""

    def __init__(self) -> None:
        self._known: dict[tuple[Field, ...], None] = {}
        self._misses = 0

    def find(self, value: object, is_recorded: Callable[[str], bool]) -> str | None:
        """Return a recorded digest of `value` without some fields that have their defaults."""
        defaults: Defaults = {}
        data = _copy(value, value, defaults)
        if not defaults:
            return None
        guesses = islice(_guesses(tuple(defaults)), _GUESSES_MAX if self._misses < _MISSES_MAX else 0)
        for added in chain(list(self._known), guesses):
            removed = [(o, key, o.pop(key)) for kind, key in added for o in defaults.get((kind, key), ())]
            if removed and is_recorded(hashed := digest(data)):
                self._known[added] = None
                return hashed
            for owner, key, item in removed:
                owner[key] = item
        self._misses += 1
        return None


def _guesses(fields: tuple[Field, ...]) -> Iterator[tuple[Field, ...]]:
    # New fields usually come last.
    for start in reversed(range(len(fields))):
        yield fields[start:]
    for count in range(1, len(fields)):
        yield from combinations(fields[::-1], count)


def _copy(value: Any, data: Any, defaults: Defaults) -> Any:
    """Copy `data`, which is `value` or its dump, as JSON, and collect the fields with defaults."""
    if data is None or isinstance(data, (str, int, float)):
        return data
    if not isinstance(data, (dict, list, tuple)):
        data = to_json(data)
        return _copy(value if is_record(type(value)) else data, data, defaults)
    if getattr(value, "__pydantic_root_model__", False):
        return _copy(value.root, data, defaults)
    if isinstance(data, dict) and is_record(type(value)):
        copy = dict(data)
        for name, key, _ in stored_fields(type(value)):
            if key in copy:
                copy[key] = _copy(getattr(value, name), copy[key], defaults)
                if _has_default(value, name):
                    defaults.setdefault((type(value), key), []).append(copy)
        return copy
    if not isinstance(value, Collection) or len(value) != len(data):
        return data
    items = value.values() if isinstance(value, Mapping) else value
    if isinstance(data, dict):
        return {key: _copy(item, data[key], defaults) for item, key in zip(items, data)}
    return [_copy(item, dumped, defaults) for item, dumped in zip(items, data)]


def _has_default(record: Any, name: str) -> bool:
    field = (getattr(record, "__dataclass_fields__", None) or type(record).model_fields)[name]
    factory = field.default_factory
    # A function that uses other names may have effects, such as advancing a counter.
    code = getattr(factory, "__code__", None)
    is_constant = isinstance(factory, type) or (code and not code.co_names and not code.co_freevars)
    with suppress(Exception):
        return bool(getattr(record, name) == (factory() if is_constant else field.default))
    return False
