"""A serializer that stores each item of a list once, however many checkpoints contain the list."""

from __future__ import annotations

import copy
from contextlib import suppress
from typing import Any

from langchain_core.messages import BaseMessage
from langgraph.checkpoint.serde.base import SerializerProtocol
from langgraph.checkpoint.serde.encrypted import EncryptedSerializer
from langgraph.types import Send

from .langgraph_chunks import add_bytes, add_sequence, content_key, index_chunks, read_bytes, read_sequence
from .langgraph_objects import ObjectStore

# The type of a row whose value is the number of an object.
REFERENCE = "prism"
_LEAF, _CHUNKED, _LIST, _DICT, _SEND = "leaf", "chunked", "list", "dict", "send"
_DEPTH_MAX = 6
_LIST_ITEMS_MIN = 8
# Compression removes the repeats of smaller values.
_LEAF_BYTES_MAX = 8 << 10


def plain_serializer(serde: SerializerProtocol) -> SerializerProtocol:
    """Return the serializer without its encryption, which gives other bytes each time."""
    return serde.serde if isinstance(serde, EncryptedSerializer) else serde


def add_serialized(objects: ObjectStore, kind: str, data: bytes) -> int:
    """Store the output of a serializer."""
    if len(data) > _LEAF_BYTES_MAX:
        return objects.add(_CHUNKED, kind, [add_bytes(objects, data)])
    return objects.add(_LEAF, (kind, bytes(data)))


def _has_list(value: Any, depth: int) -> bool:
    """Return whether a value is or contains a list whose items are worth storing apart."""
    kind = type(value)
    if depth > _DEPTH_MAX:
        return False
    if kind is dict:
        return any(type(key) is str and _has_list(item, depth + 1) for key, item in value.items())
    if kind is list and value and not isinstance(value[0], (int, float)):
        return len(value) >= _LIST_ITEMS_MIN or isinstance(value[0], (BaseMessage, Send))
    return kind is Send and _has_list(value.arg, depth + 1)


class SharingSerializer:
    """Splits values into objects, and passes the parts to the program's serializer."""

    def __init__(self, objects: ObjectStore, serde: SerializerProtocol) -> None:
        self._objects, self._serde, self._plain = objects, serde, plain_serializer(serde)
        # Savers with different keys may share a file.
        self._cipher = id(getattr(serde, "cipher", None))
        # The messages that were stored already. If they came from the store, a load would only copy them.
        self._unchanged: dict[int, BaseMessage] = {}

    def dumps_typed(self, obj: Any) -> tuple[str, bytes]:
        return REFERENCE, b"%d" % self._add(obj, 0)

    def loads_typed(self, data: tuple[str, bytes]) -> Any:
        return self._load(int(data[1])) if data[0] == REFERENCE else self._serde.loads_typed(data)

    def _add(self, value: Any, depth: int) -> int:
        objects = self._objects
        if not _has_list(value, depth):
            return self._add_leaf(value)
        if type(value) is list:
            kind, children = _LIST, [add_sequence(objects, [self._add(item, depth + 1) for item in value])]
        elif type(value) is Send:
            shell = copy.copy(value)
            shell.arg = None
            kind, children = _SEND, [self._add_leaf(shell), self._add(value.arg, depth + 1)]
        else:
            keys = [key for key, item in value.items() if type(key) is str and _has_list(item, depth + 1)]
            rest = self._add_leaf([{**value, **dict.fromkeys(keys)}, keys])
            kind, children = _DICT, [rest, *(self._add(value[key], depth + 1) for key in keys)]
        if (key := (kind, *children)) not in objects.known:
            objects.known[key] = objects.add(kind, None, children)
        return objects.known[key]

    def _add_leaf(self, value: Any) -> int:
        objects, key = self._objects, self._key(value)
        if key not in objects.known:
            kind, data = self._serde.dumps_typed(value)
            # Such a value may be an object that contains the history.
            if len(data) > _LEAF_BYTES_MAX and not isinstance(value, BaseMessage):
                index_chunks(objects)
            objects.known[key] = add_serialized(objects, kind, data)
        elif BaseMessage in type(value).__mro__:
            self._unchanged[objects.known[key]] = value
        return objects.known[key]

    def _key(self, value: Any) -> object:
        """Identify a value by its content, because a node may change a message in place."""
        kind, data = self._plain.dumps_typed(value)
        return self._cipher, kind, content_key(data)

    def _load(self, number: int) -> Any:
        objects = self._objects
        if number in self._unchanged and number in objects.loaded:
            return self._unchanged.pop(number)
        kind, payload, children = objects.get(number)
        if kind in (_LEAF, _CHUNKED):
            stored = tuple(payload) if kind == _LEAF else (payload, read_bytes(objects, children[0]))
            value = self._serde.loads_typed(stored)
            objects.loaded.add(number)
            with suppress(TypeError):  # The value can be loaded, but no longer stored.
                objects.known[self._key(value)] = number
            return value
        objects.known[(kind, *children)] = number
        if kind == _LIST:
            return [self._load(item) for item in read_sequence(objects, children[0])]
        shell, *parts = map(self._load, children)
        if kind == _SEND:
            shell.arg = parts[0]
            return shell
        return {**shell[0], **dict(zip(shell[1], parts))}
