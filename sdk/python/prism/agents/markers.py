"""Markers, which tell a replay a fact through their name alone."""

from __future__ import annotations

import os

from .._dual import block
from .scope import Scope


def mark(scope: Scope, name: str) -> None:
    """Record a marker. This blocks, so that it precedes the program's next call."""
    request = {"name": name, "stash": scope.stash, "skippable": True, "cleanup": True, "wait": False}
    block(scope.session.send("step", {**request, "sleep": {"for": 0}, "token": os.urandom(8).hex()}))
