"""Converts many values of one type at once, so that the loops over them run in C.

The items of lists, the entries of objects and each field of a dataclass form a column, which is checked
by the set of its types. Every container in a result is new, so a result can change without its source.
"""

from __future__ import annotations

import functools
import math
from abc import ABCMeta
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from itertools import chain, compress, islice, repeat
from operator import is_, itemgetter
from typing import Any, Literal, Union

from ._changes import SCALARS
from ._hints import ADAPTED, TAG, bound_hints, members, split

_CO_VARKEYWORDS = 0x08
# Converts a column that the rules below do not cover.
_Fallback = Callable[[Any, list[Any]], list[Any]]


class _Irregular(Exception):
    """A value needs the codec."""


def decode_copy(hint: Any, data: Any) -> Any:
    """Like `decode`, but faster for long lists, and the result shares no container with `data`."""
    return _convert(hint, [data], _decode_each)[0]


def plain_copy(hint: Any, value: Any) -> list[Any]:
    """Return a list with a copy of `value` if that is already JSON that fits `hint`, or else an empty one."""
    try:
        return _convert(hint, [value], _refuse)
    except (_Irregular, RecursionError):
        return []


def _refuse(hint: Any, values: list[Any]) -> list[Any]:
    raise _Irregular


def _decode_each(hint: Any, values: list[Any]) -> list[Any]:
    if not any(map(_init_fields, members(hint))) or not _are_objects(values):
        return _decode_singly(hint, values)
    shapes, result = list(map(tuple, values)), list(values)
    for keys in dict.fromkeys(shapes):
        mask = list(map(keys.__eq__, shapes))
        _merge(result, mask, _decode_records(hint, keys, list(compress(values, mask))))
    return result


def _decode_singly(hint: Any, values: list[Any]) -> list[Any]:
    from ._codec import decode

    return [decode(hint, value) for value in _convert(Any, values, _keep_objects)]


def _decode_records(hint: Any, keys: tuple[str, ...], values: list[Any]) -> list[Any]:
    """Decode objects with the same keys as the first member that fits, which is the codec's choice."""
    for member in members(hint):
        if not (fields := _init_fields(member)):
            break
        if not fields.issuperset(keys):
            continue
        hints = bound_hints(member)
        columns = {key: list(map(itemgetter(key), values)) for key in keys}
        literals = [(split(hints.get(key)), column) for key, column in columns.items()]
        if any(kind is Literal and not any(map(args.__contains__, it)) for (kind, args), it in literals):
            continue
        with suppress(TypeError, ValueError, ArithmeticError):
            decoded = [_convert(hints.get(key, Any), column, _decode_each) for key, column in columns.items()]
            return _construct(split(member)[0], keys, decoded, len(values))
        break
    return _decode_singly(hint, values)


def _construct(kind: Any, keys: tuple[str, ...], columns: list[list[Any]], count: int) -> list[Any]:
    code = kind.__init__.__code__
    if keys and code.co_varnames[1 : code.co_argcount] == keys:
        return list(map(kind, *columns))
    return [kind(**dict(zip(keys, row))) for row in (zip(*columns) if keys else [()] * count)]


def _keep_objects(hint: Any, values: list[Any]) -> list[Any]:
    """Copy objects that have tags."""
    return _convert_objects(Any, values, _keep_objects)


def _convert(hint: Any, values: list[Any], fallback: _Fallback) -> list[Any]:
    """Return `values` itself if it holds only scalars that need no conversion."""
    (kind, args), types = split(hint), set(map(type, values))
    # In a union, the codec prefers the member that is exactly the value's type.
    allowed = (
        SCALARS if kind is Any else {it for it in SCALARS if it is kind or (kind is Union and it in args)}
    )
    if types <= allowed or (kind is Literal and types == {str} and set(values).issubset(args)):
        is_finite = float not in types or all(math.isfinite(it) for it in values if type(it) is float)
        return values if is_finite or fallback is not _refuse else fallback(hint, values)
    if len(types) > 1 and kind in (Any, Union):
        return _convert_by_type(hint, values, fallback)
    if fallback is _refuse and not types & SCALARS and len(set(map(id, values))) < len(values):
        raise _Irregular  # In a cycle, each column would be larger than the last.
    if kind is Union and len(args) == 2 and type(None) in args and not _has_tags(values):
        return _convert(args[args[0] is type(None)], values, fallback)
    if types == {list} and kind in (list, Any):
        items = list(chain.from_iterable(values))
        converted = _convert(args[0] if args else Any, items, fallback)
        if converted is items:
            return list(map(list, values))
        rest = iter(converted)
        return [list(islice(rest, len(value))) for value in values]
    if kind in (dict, Any) and (not args or args[0] is str) and _are_objects(values):
        return _convert_objects(args[1] if args else Any, values, fallback)
    return fallback(hint, values)


def _convert_by_type(hint: Any, values: list[Any], fallback: _Fallback) -> list[Any]:
    result, found = list(values), list(map(type, values))
    for kind in dict.fromkeys(found):
        mask = list(map(is_, found, repeat(kind)))
        column = list(compress(values, mask))
        if (converted := _convert(hint, column, fallback)) is not column:
            _merge(result, mask, converted)
    return result


def _merge(result: list[Any], mask: list[bool], values: list[Any]) -> None:
    """Put values in the places that `mask` selects."""
    deque(map(result.__setitem__, compress(range(len(mask)), mask), values), 0)


def _convert_objects(hint: Any, values: list[Any], fallback: _Fallback) -> list[Any]:
    entries = list(chain.from_iterable(map(dict.values, values)))
    converted = _convert(hint, entries, fallback)
    if converted is entries:
        return list(map(dict.copy, values))
    rest = iter(converted)
    return [dict(zip(value, rest)) for value in values]


def _are_objects(values: list[Any]) -> bool:
    """Return whether all values are dictionaries with text keys and without tags."""
    if set(map(type, values)) != {dict}:
        return False
    keys = set(chain.from_iterable(values))
    return set(map(type, keys)) <= {str} and keys.isdisjoint((TAG, ADAPTED))


def _has_tags(values: list[Any]) -> bool:
    objects = (value for value in values if type(value) is dict)
    return not {TAG, ADAPTED}.isdisjoint(chain.from_iterable(objects))


def _init_fields(hint: Any) -> frozenset[str]:
    kind = split(hint)[0]
    return _class_fields(kind) if isinstance(kind, type) else frozenset()


@functools.cache
def _class_fields(kind: Any) -> frozenset[str]:
    """Return the fields of a dataclass whose constructor takes exactly those."""
    fields, code = getattr(kind, "__dataclass_fields__", ()), getattr(kind.__init__, "__code__", None)
    if not fields or not code or type(kind) not in (type, ABCMeta) or issubclass(kind, dict):
        return frozenset()
    names = frozenset(code.co_varnames[1 : code.co_argcount + code.co_kwonlyargcount])
    return names if names == set(fields) and not code.co_flags & _CO_VARKEYWORDS else frozenset()
