"""Stores sequences and long byte strings so that similar ones share most of their objects.

Both are cut at points that depend only on the nearby content. An insertion or deletion therefore
changes only the objects around it.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Sequence

from .langgraph_objects import ObjectStore

_GROUP, _CHUNK = "group", "chunk"
_GROUP_MIN, _GROUP_MAX = 2, 64
_CHUNK_BYTES_MIN, _CHUNK_BYTES_MAX = 64, 16 << 10
_MIXER = 0x9E3779B97F4A7C15
# Matches at one in 1,024 positions of random bytes.
_BOUNDARY = re.compile(b"\x55[\x40-\x7f]")
_INDEXED = "all chunks"


def content_key(data: bytes) -> bytes:
    """Return a digest for `ObjectStore.known`."""
    return hashlib.blake2b(data, digest_size=16).digest()


def add_sequence(objects: ObjectStore, numbers: Sequence[int]) -> int:
    """Store a tree of groups with these leaves, and return its root."""
    while len(numbers) > _GROUP_MIN:
        numbers = [_add_group(objects, group) for group in _groups(numbers)]
    return _add_group(objects, tuple(numbers))


def read_sequence(objects: ObjectStore, root: int) -> Iterator[int]:
    """Yield the leaves of a tree."""
    children = objects.get(root)[2]
    objects.known[tuple(children)] = root
    for child in children:
        if objects.get(child)[0] == _GROUP:
            yield from read_sequence(objects, child)
        else:
            yield child


def _groups(numbers: Sequence[int]) -> Iterator[tuple[int, ...]]:
    start = 0
    for end, number in enumerate(numbers, 1):
        is_boundary = (number * number * _MIXER >> 56) & 7 == 0
        if (is_boundary and end - start >= _GROUP_MIN) or end - start == _GROUP_MAX or end == len(numbers):
            yield tuple(numbers[start:end])
            start = end


def _add_group(objects: ObjectStore, children: tuple[int, ...]) -> int:
    if children not in objects.known:
        objects.known[children] = objects.add(_GROUP, None, children)
    return objects.known[children]


def add_bytes(objects: ObjectStore, data: bytes) -> int:
    """Store a byte string as a sequence of chunks."""
    # Each byte of the product depends on the eight before it, which makes it a fast rolling hash.
    mixed = (int.from_bytes(data, "little") * _MIXER).to_bytes(len(data) + 8, "little")
    numbers, start = [], 0
    while start < len(data):
        found = _BOUNDARY.search(mixed, start + _CHUNK_BYTES_MIN, start + _CHUNK_BYTES_MAX)
        chunk = data[start : found.end() if found else start + _CHUNK_BYTES_MAX]
        if (key := content_key(chunk)) not in objects.known:
            objects.known[key] = objects.add(_CHUNK, chunk)
        numbers.append(objects.known[key])
        start += len(chunk)
    return add_sequence(objects, numbers)


def read_bytes(objects: ObjectStore, root: int) -> bytes:
    """Return the byte string that `add_bytes` stored."""
    chunks = []
    for number in read_sequence(objects, root):
        chunks.append(objects.get(number)[1])
        objects.known[content_key(chunks[-1])] = number
    return b"".join(chunks)


def index_chunks(objects: ObjectStore) -> None:
    """Find the chunks and groups of earlier processes, also those that this one has not loaded."""
    if _INDEXED not in objects.known:
        for number, (kind, payload, children) in objects:
            if kind in (_CHUNK, _GROUP):
                objects.known.setdefault(content_key(payload) if kind == _CHUNK else tuple(children), number)
        objects.known[_INDEXED] = 0
