"""Keeps the failures of a run's MCP connection inside steps, where they are recorded and retried."""

from __future__ import annotations

import sys
from typing import Any

from pydantic_ai import RunContext
from pydantic_ai.durable_exec import DurableOperationId, ToolsetGetInstructionsId

from ..agents.carried_calls import CALL_MEMO
from ..agents.scope import Scope
from ..agents.session import Json
from ..errors import describe
from .model_steps import run_model_step

# Journals hold this label.
_CONNECT = "mcp.connect"


class McpConnection:
    """The connection that the library opens in a run's first MCP step, and closes at the run's end."""

    def __init__(self, held: Any) -> None:
        self._held = held
        vars(held)["aclose"] = self._close

    @classmethod
    def of(cls, operation: DurableOperationId, ctx: RunContext[Any] | None) -> McpConnection | None:
        """Return the connection that an operation uses."""
        kind = getattr(operation, "toolset_kind", None)
        if not ctx or not (kind == "mcp" or isinstance(operation, ToolsetGetInstructionsId)):
            return None
        held = (ctx._run_held_toolsets or {}).get(getattr(operation, "toolset_id", ""))
        return cls(held) if held else None

    async def open_before(self, scope: Scope, step: str, options: Json) -> None:
        """Connect in a step of its own, because the tool call's `step` gets only one attempt."""
        if step in scope.session.history.sequences or not scope.session.replays:
            return
        if (memo := CALL_MEMO.get()) and memo.has_outcome(step):
            return
        opened = False

        async def connect() -> None:
            nonlocal opened
            await self.drop_if_broken()
            await self._held.entered()
            opened = True

        # A recorded connection is gone, but a recorded failure must be raised again.
        while scope.recorded_at(_CONNECT, step, None) is not None or not (opened or self._is_open()):
            request = {**scope.request(_CONNECT, step, ordered=True), "skippable": True, "preview": ""}
            await run_model_step(scope, {**request, **options}, connect)

    async def drop_if_broken(self) -> None:
        """Let the next attempt connect again."""
        if not self._is_open():
            await self._close(None, None, None)

    def _is_open(self) -> bool:
        return bool(self._held._entered and self._held.toolset.client.is_connected())

    async def _close(self, *outcome: object) -> None:
        try:
            await type(self._held).aclose(self._held, *outcome)
        except Exception as error:
            # A step has reported it. A replay has no connection to close, so the run must not fail.
            print(f"prism: the connection to an MCP server was broken: {describe(error)}", file=sys.stderr)
