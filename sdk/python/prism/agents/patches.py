"""Lets an upgraded program follow its old path while it replays old steps."""

from __future__ import annotations

from .._dual import block
from .scope import current
from .session import result_of


def patched(name: str) -> bool:
    """Return false while replaying steps that were recorded before this call was added, then true.

    Each call is recorded, so in a loop the old turns keep the old path and later turns take the new
    one. It does not wait for other steps, so async code calls it without `await`.
    """
    scope = current()
    scope.session.require_replay("prism.patched")
    request = scope.request("patched", name, f"patched.{name}")
    return bool(result_of(block(scope.session.poll("step", {**request, "patch": True, "preview": ""}))))
