"""Leaves the retries of a model request to its step."""

from __future__ import annotations

import functools
from typing import Any

# The default of the OpenAI, Anthropic and Groq clients. Any other value is the program's choice.
_CLIENT_RETRIES = 2


def disable_client_retries(durable_model: Any) -> None:
    """A client's own retries would triple the step's, and wait in a running process."""
    if _retries_by_default(durable_model.wrapped):
        for name in ("request", "request_stream"):
            vars(durable_model)[name] = functools.partial(_send_once, getattr(durable_model, name))


def _retries_by_default(model: Any) -> bool:
    if "max_retries" in (model.settings or {}):
        return False
    if fallbacks := getattr(model, "models", None):
        return all(map(_retries_by_default, fallbacks))
    return getattr(getattr(model, "client", None), "max_retries", None) == _CLIENT_RETRIES


def _send_once(send: Any, messages: Any, model_settings: Any, *args: Any, **kwargs: Any) -> Any:
    return send(messages, {"max_retries": 0, **(model_settings or {})}, *args, **kwargs)
