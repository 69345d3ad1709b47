"""Converts many values of one type at once, so that the loops over them run in C.

The items of lists, the entries of objects and each field of a dataclass form a column, which is checked
by the set of its types. Every container in a result is new, so a result can change without its source.
"""

from __future__ import annotations

import functools
import math
from collections.abc import Callable
from itertools import chain, compress, islice
from operator import itemgetter
from typing import Any, Union

from ._hints import ADAPTED, TAG, bound_hints, members, split

_SCALARS = frozenset((type(None), bool, int, float, str))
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
    from ._codec import decode

    if (fields := _field_names(hint)) and _are_objects(values) and set(map(tuple, values)) == {fields}:
        kind, hints = split(hint)[0], bound_hints(hint)
        columns = [
            _convert(hints.get(name, Any), list(map(itemgetter(name), values)), _decode_each)
            for name in fields
        ]
        return list(map(kind, *columns))
    return [decode(hint, value) for value in _convert(Any, values, _keep_objects)]


def _keep_objects(hint: Any, values: list[Any]) -> list[Any]:
    """Copy objects that have tags."""
    return _convert_objects(Any, values, _keep_objects)


def _convert(hint: Any, values: list[Any], fallback: _Fallback) -> list[Any]:
    """Return `values` itself if it holds only scalars that need no conversion."""
    (kind, args), types = split(hint), set(map(type, values))
    allowed = _SCALARS if kind is Any else _SCALARS.intersection(split(each)[0] for each in members(hint))
    if types <= allowed:
        is_finite = float not in types or all(math.isfinite(it) for it in values if type(it) is float)
        return values if is_finite or fallback is not _refuse else fallback(hint, values)
    if kind is Any and len(types) > 1:
        return _convert_by_type(hint, values, types - allowed, fallback)
    if fallback is _refuse and not types & _SCALARS and len(set(map(id, values))) < len(values):
        raise _Irregular  # In a cycle, each column would be larger than the last.
    if kind is Union and type(None) in allowed and len(members(hint)) == 2 and not _has_tags(values):
        [option] = [member for member in members(hint) if split(member)[0] is not type(None)]
        return _convert_by_type(option, values, types - {type(None)}, fallback)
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


def _convert_by_type(hint: Any, values: list[Any], types: set[type], fallback: _Fallback) -> list[Any]:
    """Convert the values of each of these types as a column, and keep the others."""
    result, found = list(values), list(map(type, values))
    if fallback is _refuse and float in found:
        _convert(float, [value for value in values if type(value) is float], fallback)
    for kind in types:
        mask = [each is kind for each in found]
        converted = _convert(hint, list(compress(values, mask)), fallback)
        for index, value in zip(compress(range(len(mask)), mask), converted):
            result[index] = value
    return result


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


def _field_names(hint: Any) -> tuple[str, ...]:
    kind = split(hint)[0]
    return _positional_fields(kind) if isinstance(kind, type) else ()


@functools.cache
def _positional_fields(kind: Any) -> tuple[str, ...]:
    """Return the fields of a dataclass whose constructor takes exactly those, in their order."""
    names = tuple(getattr(kind, "__dataclass_fields__", ()))
    code = getattr(kind.__init__, "__code__", None)
    is_plain = code and type(kind) is type and not issubclass(kind, dict)
    return names if is_plain and code and code.co_varnames[1 : code.co_argcount] == names else ()
