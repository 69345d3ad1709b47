"""Makes each request to an MCP server a step. A server connects only when such a step really runs."""

from __future__ import annotations

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from agents import AgentsException
from agents.mcp import MCPUtil
from agents.mcp.server import MCPServer
from mcp import types
from pydantic import TypeAdapter

from ..agents.previews import preview
from ..agents.scope import current, in_agent
from ..agents.steps import current_step
from .model_steps import run_model_step
from .openai_agents_policies import own_policy, policy_of_model, policy_of_tool, step_request, tool_policy
from .provider_errors import is_transient

Method = Callable[..., Awaitable[Any]]
_RESULTS: dict[str, Any] = {
    "list_tools": list[types.Tool],
    "call_tool": types.CallToolResult,
    "list_prompts": types.ListPromptsResult,
    "get_prompt": types.GetPromptResult,
    "list_resources": types.ListResourcesResult,
    "list_resource_templates": types.ListResourceTemplatesResult,
    "read_resource": types.ReadResourceResult,
}
_CONNECTION = "_prism_connection"
# The server whose own method is running. Its calls of itself and of its base classes pass through.
_inside: ContextVar[MCPServer | None] = ContextVar("prism_mcp_server", default=None)


class _LazyConnection:
    """A connection in a task of its own, because the task that opens an MCP client must also close it."""

    def __init__(self, server: MCPServer) -> None:
        self._server = server
        self._task: asyncio.Task[None] | None = None

    async def open(self) -> None:
        if not self._task or self._task.done():
            self._ready: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()
            self._closing = asyncio.Event()
            self._task = asyncio.create_task(self._hold(self._ready, self._closing))
        if error := await asyncio.shield(self._ready):
            raise ConnectionError(f"cannot connect to an MCP server: {error}") from error

    async def _hold(self, ready: asyncio.Future[Exception | None], closing: asyncio.Event) -> None:
        _inside.set(self._server)
        failure: Exception = ConnectionError("the connection was cancelled")
        try:
            await self._server.connect()  # type: ignore[no-untyped-call]
            ready.set_result(None)
            await closing.wait()
        except Exception as error:
            failure = error
        finally:
            try:
                with suppress(Exception):
                    await self._server.cleanup()  # type: ignore[no-untyped-call]
            finally:
                if not ready.done():
                    ready.set_result(failure)

    async def close(self) -> None:
        if self._task and not self._task.done():
            self._closing.set()
            if not self._ready.done():
                self._task.cancel()
            await asyncio.wait([self._task])


def install() -> None:
    """Wrap the methods of all server classes, including those that the program defines later."""
    classes: list[type] = [MCPServer]
    for kind in classes:
        classes += kind.__subclasses__()
        _wrap_class(kind)
    hook: Any = classmethod(_init_subclass)
    MCPServer.__init_subclass__ = hook  # type: ignore[method-assign]
    convert = MCPUtil.to_function_tool

    def to_function_tool(tool: types.Tool, server: MCPServer, *args: Any, **kwargs: Any) -> Any:
        return tool_policy(**own_policy(server, tool.name))(convert(tool, server, *args, **kwargs))

    MCPUtil.to_function_tool = staticmethod(to_function_tool)  # type: ignore[method-assign]


def _init_subclass(kind: type, /, **options: Any) -> None:
    super(MCPServer, kind).__init_subclass__(**options)  # type: ignore[misc]
    _wrap_class(kind)


def _wrap_class(kind: type) -> None:
    for name in ("connect", "cleanup", *_RESULTS):
        method = inspect.getattr_static(kind, name)
        if not hasattr(method, "prism_wrapped"):
            setattr(kind, name, _wrap(name, method))


def _wrap(name: str, method: Method) -> Method:
    @functools.wraps(method)
    async def wrapper(server: MCPServer, /, *args: Any, **kwargs: Any) -> Any:
        call = functools.partial(method, server, *args, **kwargs)
        if _inside.get() is server or not in_agent():
            return await call()
        if name == "connect" and not current().attempt:
            vars(server).setdefault(_CONNECTION, _LazyConnection(server))
            return None
        if name == "cleanup" and _CONNECTION in vars(server):
            return await vars(server).pop(_CONNECTION).close()
        if name not in _RESULTS:
            return await call()
        if current().attempt:
            return await _send(server, call)
        arguments = [*inspect.signature(method).bind(server, *args, **kwargs).arguments.values()][1:]
        return await _request(server, name, call, [] if name == "list_tools" else arguments)

    vars(wrapper)["prism_wrapped"] = True
    return wrapper


async def _send(server: MCPServer, call: Method) -> Any:
    if connection := vars(server).get(_CONNECTION):
        await connection.open()
    token = _inside.set(server)
    try:
        return await call()
    finally:
        _inside.reset(token)


async def _request(server: MCPServer, name: str, call: Method, arguments: list[Any]) -> Any:
    scope, codec, has_effect = current(), TypeAdapter(_RESULTS[name]), name == "call_tool"
    policy = policy_of_tool(server, arguments[0]) if has_effect else policy_of_model()

    async def attempt() -> Any:
        try:
            result = await _send(server, call)
        except Exception:
            # A listing precedes each model request, so it replaces a connection that has broken.
            if name == "list_tools" and (connection := vars(server).get(_CONNECTION)):
                await connection.close()
            raise
        return codec.dump_python(result, mode="json", by_alias=True, exclude_none=True)

    def retries(error: Exception) -> bool:
        if has_effect:
            return current_step().number < policy["max_attempts"]
        # The library reports a broken connection as a `UserError`, like the lack of `connect`.
        if name == "list_tools":
            return _CONNECTION in vars(server) or not isinstance(error, AgentsException)
        return is_transient(error)

    # The name of a server can contain its address, which may differ in the next process.
    request = step_request(scope, f"mcp.{name}", arguments, policy, preview({"arguments": arguments}))
    return codec.validate_python(await run_model_step(scope, request, attempt, retries))
