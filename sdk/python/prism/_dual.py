"""Serves blocking and async callers from one implementation.

The SDK consists of coroutines. Under `block`, their I/O blocks instead of suspending, so they run
without an event loop and without importing asyncio.
"""

from __future__ import annotations

import functools
import sys
import time
from collections.abc import Callable, Coroutine
from contextvars import ContextVar, copy_context
from typing import TYPE_CHECKING, Any, Generic, TypeVar

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")
else:
    P = TypeVar("P")  # Python 3.9 has no ParamSpec.
T = TypeVar("T")
Async = Coroutine[Any, Any, T]

BLOCKING = ContextVar("prism_blocking", default=False)
IO_THREAD_NAME = "prism-io"
_CO_COROUTINE = 0x80  # Importing `inspect` for this constant would take longer than loading the SDK.


def block(coroutine: Async[T]) -> T:
    """Run a coroutine of the SDK on the calling thread."""
    token = BLOCKING.set(True)
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    finally:
        BLOCKING.reset(token)
    raise RuntimeError("a blocking call tried to suspend")


def unwrap(function: Any) -> Any:
    """Return the function behind decorators and partial applications."""
    inner = (
        function.func if isinstance(function, functools.partial) else getattr(function, "__wrapped__", None)
    )
    return function if inner is None else unwrap(inner)


def is_async(function: Any) -> bool:
    """Return whether calling `function` gives a coroutine."""
    codes = (getattr(layer, "__code__", None) for layer in (function, unwrap(function)))
    return any(code and code.co_flags & _CO_COROUTINE for code in codes)


async def call_user(function: Callable[[], Any]) -> Any:
    """Call the program's own code, which may start an event loop."""
    blocking = BLOCKING.get()
    token = BLOCKING.set(False)
    try:
        result = function()
        if not isinstance(result, Coroutine):
            return result
        if blocking:
            result.close()
            raise TypeError("a plain function returned a coroutine; define it with `async def`")
        return await result
    finally:
        BLOCKING.reset(token)


async def pause(seconds: float) -> None:
    """Sleep without recording a step."""
    if BLOCKING.get():
        time.sleep(seconds)
    else:
        import asyncio

        await asyncio.sleep(seconds)


async def in_thread(function: Callable[[], T]) -> T:
    """Run blocking I/O. Each call gets a thread, because long polls would exhaust a pool."""
    if BLOCKING.get():
        return function()
    import asyncio
    import threading
    from concurrent.futures import Future

    future: Future[T] = Future()

    def work() -> None:
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(function())
            except BaseException as error:
                future.set_exception(error)

    threading.Thread(target=copy_context().run, args=(work,), name=IO_THREAD_NAME, daemon=True).start()
    return await asyncio.wrap_future(future)


class Operation(Generic[P, T]):
    """A function with two forms: `f(...)` blocks, and `await f.aio(...)` does not."""

    def __init__(self, function: Callable[P, Async[T]]) -> None:
        functools.update_wrapper(self, function)
        self.aio = function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return block(self.aio(*args, **kwargs))


class Method(Generic[P, T]):
    """Turns an async method into an `Operation` of its object."""

    def __init__(self, function: Callable[Concatenate[Any, P], Async[T]]) -> None:
        self._function: Any = function
        self.__doc__ = function.__doc__

    def __get__(self, instance: object, owner: object = None) -> Operation[P, T]:
        return Operation(self._function.__get__(instance, owner))


def is_task_cancellation(error: BaseException) -> bool:
    """Recognize `asyncio.CancelledError` without importing asyncio."""
    return isinstance(error, getattr(sys.modules.get("asyncio"), "CancelledError", ()))
