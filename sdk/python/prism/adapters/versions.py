"""Refuses an unsupported framework, before an import of its adapter fails with an obscure error."""

from __future__ import annotations

import re
from importlib.metadata import version

# Each adapter's package, the oldest version that it supports, and the first that it does not.
_SUPPORTED = {
    # Older versions do not number a node's attempts, which tells a retry from a repeated call.
    "langgraph": ("langgraph", "1.1.3", "2"),
    # Minor releases change the functions that the adapter wraps.
    "openai_agents": ("openai-agents", "0.27", "0.31"),
    "pydantic_ai": ("pydantic-ai-slim", "2.80", "3"),
}


def require_supported(adapter: str) -> None:
    """Raise `ImportError` unless an adapter supports the installed version of its framework."""
    package, oldest, limit = _SUPPORTED[adapter]
    if not _numbers(oldest) <= _numbers(installed := version(package)) < _numbers(limit):
        raise ImportError(
            f"prism.{adapter} does not support {package} {installed}; install '{package}>={oldest},<{limit}'"
        )


def _numbers(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", text)]
