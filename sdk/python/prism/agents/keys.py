"""The shared keys of the agent's namespace."""

from __future__ import annotations

from typing import Any, NamedTuple

from .actions import Action, Duration, Plan, span


class Key(NamedTuple):
    """A key's current value. Version 0 means absent, and `ok` is false after a version conflict."""

    value: Any
    version: int
    ok: bool

    def __bool__(self) -> bool:
        raise TypeError("the truth of a Key is ambiguous; test its `ok`, `version` or `value`")


def _key(result: dict[str, Any]) -> Key:
    return Key(result["value"], result["version"], result["ok"])


@Action
def get_key(key: str) -> Plan[Key]:
    """Read a key."""
    return Plan("get", {"key": key}, _key)


@Action
def set_key(key: str, value: object, *, if_version: int | None = None) -> Plan[Key]:
    """Write a key, unless `if_version` differs from its version."""
    return Plan("set", {"key": key, "value": value, "if_version": if_version}, _key)


@Action
def delete_key(key: str, *, if_version: int | None = None) -> Plan[Key]:
    """Delete a key, unless `if_version` differs from its version."""
    return Plan("set", {"key": key, "delete": True, "if_version": if_version}, _key)


@Action
def watch_key(key: str, after_version: int, *, timeout: Duration | None = None) -> Plan[Key]:
    """Wait for a key to change. Raises `StepTimeout` after `timeout`."""
    return Plan("watch", {"key": key, "after_version": after_version, "timeout": span(timeout)}, _key)
