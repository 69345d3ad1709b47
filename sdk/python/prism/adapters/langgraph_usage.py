"""Charges a model's response to the step that requested it."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from ..agents.attempt import Attempt


def charge(attempt: Attempt, message: Any) -> None:
    """Count the tokens of a response, and its cost if that is known."""
    if usage := getattr(message, "usage_metadata", None):
        attempt.metered_tokens += usage["total_tokens"]
        attempt.metered_cost += _cost(usage, message.response_metadata)


def _cost(usage: Any, metadata: dict[str, Any]) -> float:
    """LangChain has no prices, so this needs the optional package `genai-prices`."""
    with suppress(ImportError, LookupError, ValueError):
        name = metadata.get("model_name") or metadata["model"]
        from genai_prices import Usage, calc_price

        cached = usage.get("input_token_details") or {}
        counts = Usage(
            input_tokens=usage["input_tokens"],
            output_tokens=usage["output_tokens"],
            cache_read_tokens=cached.get("cache_read") or 0,
            cache_write_tokens=cached.get("cache_creation") or 0,
        )
        return float(calc_price(counts, name).total_price)
    return 0.0
