"""Keeps the saved fields that the running version's classes lack, as after a rollback."""

from __future__ import annotations

from collections import defaultdict, deque
from typing import Any

from .._hints import ADAPTED, TAG
from .._json import dumps


def with_unknown_fields(saved: Any, known: Any, new: Any) -> Any:
    """Add to `new` the fields that `saved` lost when it was loaded, and encoded again as `known`."""
    saved, known = _unwrapped(saved), _unwrapped(known)
    if saved == known:
        return new
    if isinstance(new, dict) and ADAPTED in new:
        return {ADAPTED: with_unknown_fields(saved, known, new[ADAPTED])}
    if all(isinstance(it, dict) for it in (saved, known, new)) and known.get(TAG) == new.get(TAG):
        merged = {key: with_unknown_fields(saved.get(key), known.get(key), new[key]) for key in new}
        # With other keys, the value is of another class.
        if known.keys() == new.keys():
            merged.update({key: saved[key] for key in saved if key not in known and key != TAG})
        return merged
    if all(isinstance(it, list) for it in (saved, known, new)) and len(saved) == len(known):
        # Items can move, so only an equal item is known to be the same one.
        items: dict[bytes, deque[Any]] = defaultdict(deque)
        for before, item in zip(saved, known):
            items[dumps(item)].append(with_unknown_fields(before, item, item))
        return [same.popleft() if (same := items.get(dumps(item))) else item for item in new]
    return new


def _unwrapped(data: Any) -> Any:
    return data[ADAPTED] if isinstance(data, dict) and ADAPTED in data else data
