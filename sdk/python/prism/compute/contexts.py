"""Reads the contexts file of `prismctl`."""

from __future__ import annotations

import importlib
import os
import sys
from pathlib import Path

from ..errors import UsageError


def load_context(name: str | None) -> dict[str, str]:
    """Return the named context, or the current one."""
    path = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "prism", "contexts.toml")
    toml = importlib.import_module("tomllib" if sys.version_info >= (3, 11) else "tomli")
    try:
        saved = toml.loads(path.read_text("utf-8-sig"))
    except FileNotFoundError:
        saved = {}
    except (OSError, ValueError) as error:
        raise UsageError(f"cannot read {path}: {error}") from None
    name = name or saved.get("current")
    if not name:
        raise UsageError("no server is configured; start `prismd dev`, or set PRISM_API and PRISM_TOKEN")
    if name not in saved.get("contexts", {}):
        raise UsageError(f"there is no context {name!r} in {path}; see `prismctl context ls`")
    return dict(saved["contexts"][name])
