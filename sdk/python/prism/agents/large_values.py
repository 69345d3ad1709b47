"""Notices any change to a large attribute, in one pass over its pointers and without encoding it."""

from __future__ import annotations

from collections.abc import Set
from itertools import zip_longest
from typing import Any

from .snapshots import BLOCK_ITEMS, PointerSnapshot


class LargeValue:
    """The state of a value. A list is split into blocks, so that an append renews only the last one."""

    def __init__(self, blocks: list[PointerSnapshot]) -> None:
        self._blocks = blocks
        self.value: Any = None

    def renew(self, value: Any, ignored: Set[int]) -> None:
        """Note the current state, except that of the objects with the IDs in `ignored`."""
        self.value, parts = value, _parts(value)
        self._blocks = [
            block if block and block.is_reusable(part, ignored) else PointerSnapshot(part, ignored)
            for part, block in zip_longest(parts, self._blocks[: len(parts)])
        ]

    def unknown(self) -> list[Any]:
        """Return the objects of unknown kinds that `renew` has found, or would have without `ignored`."""
        blocks = zip(self._blocks, _parts(self.value))
        return [
            it
            for block, part in blocks
            for it in (PointerSnapshot(part) if block.is_partial else block).unknown
        ]

    def has_changed(self) -> bool:
        """Return whether the value has changed since `renew`."""
        parts = _parts(self.value)
        return len(parts) != len(self._blocks) or not all(
            map(PointerSnapshot.has_same_pointers, self._blocks, parts)
        )


def _parts(value: Any) -> list[list[Any]]:
    items = value if type(value) is list else [value]
    return [items[at : at + BLOCK_ITEMS] for at in range(0, len(items), BLOCK_ITEMS)]
