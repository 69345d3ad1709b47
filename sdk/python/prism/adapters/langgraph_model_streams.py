"""Makes `model.stream` and `model.astream` in a graph steps. A replay yields the response as one chunk.

A step cannot span the yields of a generator, so it runs in a thread or task of its own.
"""

from __future__ import annotations

import asyncio
import functools
import queue
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import Any

from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessageChunk
from langchain_core.outputs import ChatGeneration, ChatResult

from .._dual import block
from .langgraph_models import ModelRequest, chat_result, scope_for


class _Response:
    """Collects the chunks of a request, and passes them to the reader."""

    def __init__(self, request: ModelRequest, deliver: Callable[[Any], None]) -> None:
        self._request, self._deliver = request, deliver
        self._chunks: list[Any] = []
        # Whether the reader has left. The step then records the response so far.
        self.closed = False

    def add(self, chunk: Any) -> None:
        self._request.has_output = True
        self._chunks.append(chunk)
        self._deliver(chunk)

    def result(self) -> ChatResult:
        first, *rest = self._chunks
        return ChatResult(generations=[ChatGeneration(message=first + rest if rest else first)])

    async def record(self, read: Callable[[], Any]) -> None:
        """Run the step. The reader gets `None` at its end."""
        try:
            if (result := await self._request.run(read)).replayed:
                message = chat_result(result).generations[0].message
                self._deliver(AIMessageChunk(content=message.content) if result.notes is None else message)
        finally:
            self._deliver(None)


def _stream(request: ModelRequest, start: Callable[[], Any]) -> Iterator[Any]:
    chunks: queue.Queue[Any] = queue.Queue()
    response = _Response(request, chunks.put)

    def read() -> ChatResult:
        for chunk in start():
            response.add(chunk)
            if response.closed:
                break
        return response.result()

    with ThreadPoolExecutor(1) as pool:
        step = pool.submit(copy_context().run, lambda: block(response.record(read)))
        try:
            while (chunk := chunks.get()) is not None:
                yield chunk
        finally:
            response.closed = True
    step.result()


async def _astream(request: ModelRequest, start: Callable[[], Any]) -> AsyncIterator[Any]:
    chunks: asyncio.Queue[Any] = asyncio.Queue()
    response = _Response(request, chunks.put_nowait)

    async def read() -> ChatResult:
        async for chunk in start():
            response.add(chunk)
            if response.closed:
                break
        return response.result()

    step = asyncio.create_task(response.record(read))
    try:
        while (chunk := await chunks.get()) is not None:
            yield chunk
    except asyncio.CancelledError:
        step.cancel()
        raise
    finally:
        response.closed = True
        await asyncio.wait([step])
    step.result()


@functools.cache
def install() -> None:
    """Hook both methods. They do not pass through those that `invoke` uses."""

    def hook(native: Callable[..., Any], recorded: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(native)
        def stream(model: BaseChatModel, input: Any, config: Any = None, **options: Any) -> Any:
            streams = model._should_stream(async_api=recorded is _astream, **{**options, "stream": True})
            if not (streams and (scope := scope_for(model))):
                return native(model, input, config, **options)
            request = ModelRequest(scope, model, model._convert_input(input).to_messages(), options)
            start = functools.partial(native, request.sender, request.sent, config, **options)
            return recorded(request, start)

        return stream

    BaseChatModel.stream = hook(BaseChatModel.stream, _stream)  # type: ignore[method-assign]
    BaseChatModel.astream = hook(BaseChatModel.astream, _astream)  # type: ignore[method-assign]
