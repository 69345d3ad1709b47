"""Takes type hints apart, and names the members of unions."""

from __future__ import annotations

import functools
import types
from collections import abc
from typing import Annotated, Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints

# An ambiguous value names its type under TAG. An object keeps its fields; another value goes under VALUE.
TAG, VALUE = "$prism.type", "$prism.value"
# Holds a value in the format of Pydantic's `TypeAdapter`.
ADAPTED = "$prism.pydantic"

ARRAY_TYPES = (list, tuple, set, frozenset, abc.Sequence, abc.Collection, abc.Iterable)
OBJECT_TYPES = (dict, abc.Mapping, abc.MutableMapping)


def split(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    """Return a hint's base type and arguments, looking through aliases."""
    if type(hint) is type and hint is not object:
        return hint, ()
    kind, args = get_origin(hint) or hint, get_args(hint)
    if kind is Annotated:
        return split(args[0])
    for alias in ("__supertype__", "__value__"):
        if hasattr(hint, alias):
            return split(getattr(hint, alias))
    if kind is object or isinstance(kind, TypeVar):
        return Any, ()
    if kind is getattr(types, "UnionType", Union):
        return Union, args
    return type(None) if kind is None else kind, args


@functools.cache
def field_hints(kind: Any) -> dict[str, Any]:
    """Return the hints of a class's attributes."""
    return get_type_hints(kind)


def bound_hints(hint: Any) -> dict[str, Any]:
    """Return the hints of a class's attributes, with the arguments of a generic class filled in."""
    kind, args = split(hint)
    if not args:
        return field_hints(kind)
    given = dict(zip(getattr(kind, "__parameters__", ()), args))

    def bind(field: Any) -> Any:
        if isinstance(field, TypeVar):
            return given.get(field, Any)
        free = get_args(field) and getattr(field, "__parameters__", ())
        return field[tuple(map(bind, free))] if free else field

    return {name: bind(field) for name, field in field_hints(kind).items()}


def item_hints(hint: Any, count: int) -> tuple[Any, ...]:
    """Return the hints for an array of `count` items. A tuple of fixed length ignores `count`."""
    kind, args = split(hint)
    if hasattr(kind, "_fields"):
        return tuple(field_hints(kind).get(name, Any) for name in kind._fields)
    return args if kind is tuple and args and ... not in args else (args or (Any,))[:1] * count


def is_record(kind: Any) -> bool:
    """Return whether `kind` is a dataclass or a Pydantic model."""
    return hasattr(kind, "__dataclass_fields__") or hasattr(kind, "model_validate_json")


def members(hint: Any) -> list[Any]:
    """Return the members of a union and of the unions in it, or else the hint itself."""
    kind, args = split(hint)
    return [member for arg in args for member in members(arg)] if kind is Union else [hint]


def name_of(hint: Any) -> str:
    """Name a type without its module, so that it can move. Journals hold these names."""
    kind, args = split(hint)
    if kind is Union:
        return "|".join(sorted(map(name_of, members(hint))))
    name = kind.__name__ if isinstance(kind, type) else repr(kind).rpartition(".")[2]
    if kind is Literal or not args:
        return name
    # A recursive alias has no end, so an alias stands for itself.
    parts = [arg.__name__ if hasattr(arg, "__value__") else name_of(arg) for arg in args if arg is not ...]
    return f"{name}[{','.join(parts)}]"


def choices(hint: Any) -> dict[str, Any]:
    """Return the types that a tag may select: the members of `hint` and their loaded subclasses."""
    found: dict[str, Any] = {}
    pending = members(hint)
    for member in pending:
        kind = split(member)[0]
        found.setdefault(name_of(member), member)
        if is_record(kind):
            found.setdefault(f"{kind.__module__}.{kind.__qualname__}", member)
            pending += kind.__subclasses__()
    return found


def is_tagged(data: Any) -> bool:
    """Return whether a JSON value names its type."""
    return isinstance(data, dict) and TAG in data


def untag(hint: Any, data: dict[str, Any]) -> tuple[Any, Any]:
    """Return the type that a tagged value names, and the value without its tag."""
    known = choices(hint)
    if data[TAG] not in known:
        raise TypeError(f"expected {name_of(hint)}, got {data[TAG]}; add that type to the hint")
    return known[data[TAG]], data.get(VALUE, {key: item for key, item in data.items() if key != TAG})
