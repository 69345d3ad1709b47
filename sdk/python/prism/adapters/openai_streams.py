"""Raises an error when a stream of OpenAI's client closes before its response is complete.

Some compatible servers never report a finish reason, so the frameworks accept a stream without one.
Those servers still send `[DONE]`, which only the client sees.
"""

from __future__ import annotations

import functools
import json
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any

from .provider_errors import INCOMPLETE_STREAM

_REQUIRED = ContextVar("prism_requires_whole_streams", default=False)
_FINAL_TYPES = ("response.completed", "response.incomplete", "response.failed", "response.error", "error")


@contextmanager
def whole_streams() -> Iterator[None]:
    """Check the streams that the block reads. A program without the client does not import it."""
    openai = sys.modules.get("openai")
    if hasattr(getattr(openai, "AsyncStream", None), "_iter_events"):
        _install(openai)
    token = _REQUIRED.set(True)
    try:
        yield
    finally:
        _REQUIRED.reset(token)


def _is_final(data: str) -> bool:
    with suppress(ValueError, TypeError, AttributeError):
        event = json.loads(data)
        return bool(
            event.get("type") in _FINAL_TYPES
            or any(choice.get("finish_reason") for choice in event.get("choices") or ())
            # A background response outlives its stream, and the framework can reconnect to it.
            or (event.get("response") or {}).get("background")
        )
    return data.startswith("[DONE]")


def _needs_final_event(stream: Any) -> bool:
    return _REQUIRED.get() and stream.response.request.url.path.endswith(("/chat/completions", "/responses"))


@functools.cache
def _install(openai: Any) -> None:
    native, native_async = openai.Stream._iter_events, openai.AsyncStream._iter_events

    def events(stream: Any) -> Iterator[Any]:
        unfinished = _needs_final_event(stream)
        for event in native(stream):
            unfinished = unfinished and not _is_final(event.data)
            yield event
        if unfinished:
            raise openai.APIConnectionError(message=INCOMPLETE_STREAM, request=stream.response.request)

    async def async_events(stream: Any) -> AsyncIterator[Any]:
        unfinished, source = _needs_final_event(stream), native_async(stream)
        try:
            async for event in source:
                unfinished = unfinished and not _is_final(event.data)
                yield event
        finally:
            await source.aclose()
        if unfinished:
            raise openai.APIConnectionError(message=INCOMPLETE_STREAM, request=stream.response.request)

    openai.Stream._iter_events, openai.AsyncStream._iter_events = events, async_events
