"""Runs one prompt in a coding agent's process, over the Agent Client Protocol. Nothing here is durable."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Optional, cast

import acp
from acp import schema

MESSAGE_BYTES_MAX = 64 << 20


@dataclass
class ToolCall:
    """A command or edit that needs permission. `details` is JSON, and is the same if the call is repeated."""

    id: str
    title: str
    details: str
    # Whether the details have the call's input or edits, without which different calls could look the same.
    is_exact: bool


@dataclass
class Progress:
    """The agent's work up to its next `request`, or up to the end of the prompt."""

    text: str = ""
    finished_calls: list[str] = field(default_factory=list)
    request: Optional[ToolCall] = None
    stop_reason: Optional[str] = None


class AcpProcess:
    """An ACP client. The agent stores its own conversation, and `session_file` has that conversation's ID."""

    def __init__(self, command: list[str], repository: Path, session_file: Path) -> None:
        self._command, self._repository, self._session_file = command, str(repository), session_file
        self._task: asyncio.Task[str] | None = None
        # `None` follows the last event.
        self._events: asyncio.Queue[Any] = asyncio.Queue()
        self._calls: dict[str, dict[str, Any]] = {}
        self._answers: dict[str, asyncio.Future[bool]] = {}

    def start(self, prompt: str) -> None:
        self._task = asyncio.create_task(self._run(prompt))

    def answer(self, call: ToolCall, is_approved: bool) -> bool:
        """Answer a request, and return whether this process was waiting for that answer."""
        if (pending := self._answers.pop(call.id, None)) is None:
            return False
        if not pending.done():
            pending.set_result(is_approved)
        return True

    async def advance(self, show: Callable[[str], Awaitable[None]]) -> Progress:
        """Wait until the agent needs permission or has exited."""
        assert self._task, "the process was not started"
        progress = Progress()
        while (event := await self._events.get()) is not None:
            if isinstance(event, ToolCall):
                progress.request = event
                return progress
            if isinstance(event, schema.AgentMessageChunk):
                if isinstance(event.content, schema.TextContentBlock):
                    progress.text += event.content.text
                    await show(event.content.text)
            elif isinstance(event, schema.ToolCallStart):
                progress.text += "\n\n" if progress.text and not progress.text.endswith("\n") else ""
                await show(f"\n[{event.title}]\n")
            elif isinstance(event, schema.ToolCallProgress) and event.status in ("completed", "failed"):
                progress.finished_calls.append(event.tool_call_id)
        progress.stop_reason = await self._task
        return progress

    async def stop(self) -> None:
        if self._task:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def _run(self, prompt: str) -> str:
        try:
            return await self._converse(prompt)
        finally:
            self._events.put_nowait(None)

    async def _converse(self, prompt: str) -> str:
        env = {name: value for name, value in os.environ.items() if not name.startswith("PRISM_")}
        # This client has only the two callbacks that the protocol requires.
        client, limits = cast(acp.Client, self), {"limit": MESSAGE_BYTES_MAX}
        async with acp.spawn_agent_process(client, *self._command, env=env, transport_kwargs=limits) as (
            agent,
            _,
        ):
            await agent.initialize(protocol_version=acp.PROTOCOL_VERSION)
            if self._session_file.exists():
                session = self._session_file.read_text()
                await agent.resume_session(session_id=session, cwd=self._repository)
            else:
                session = (await agent.new_session(cwd=self._repository)).session_id
            blocks: list[Any] = [schema.TextContentBlock(type="text", text=prompt)]
            response = await agent.prompt(session_id=session, prompt=blocks)
            self._remember(session)
        return response.stop_reason

    def _remember(self, session: str) -> None:
        # An agent may store a session only once it has begun a prompt, and could not resume it before.
        if not self._session_file.exists():
            self._session_file.write_text(session)

    def _merge(self, call: schema.ToolCallStart | schema.ToolCallUpdate) -> dict[str, Any]:
        """Return all that is known of a call, because each message has only the fields that changed."""
        known = self._calls.setdefault(call.tool_call_id, {})
        known |= call.model_dump(
            mode="json", include={"title", "kind", "locations", "raw_input"}, exclude_none=True
        )
        edits = [part for part in call.content or () if isinstance(part, schema.FileEditToolCallContent)]
        if edits:
            known["edits"] = [edit.model_dump(mode="json", exclude_none=True) for edit in edits]
        return known

    async def session_update(self, session_id: str, update: object, **_: Any) -> None:
        if isinstance(update, (schema.ToolCallStart, schema.ToolCallProgress)):
            self._merge(update)
        self._events.put_nowait(update)

    async def request_permission(
        self,
        session_id: str,
        tool_call: schema.ToolCallUpdate,
        options: list[schema.PermissionOption],
        **_: Any,
    ) -> acp.RequestPermissionResponse:
        self._remember(session_id)
        known = self._merge(tool_call)
        title = " ".join([known.get("title", "A tool"), *(edit["path"] for edit in known.get("edits", ()))])
        is_exact = "raw_input" in known or "edits" in known
        call = ToolCall(tool_call.tool_call_id, title, json.dumps(known, sort_keys=True), is_exact)
        pending = self._answers[call.id] = asyncio.get_running_loop().create_future()
        self._events.put_nowait(call)
        # With `allow_always`, the agent could repeat the call after a crash without asking.
        kind = "allow_once" if await pending else "reject_once"
        for option in options:
            if option.kind == kind:
                selected = schema.AllowedOutcome(outcome="selected", option_id=option.option_id)
                return acp.RequestPermissionResponse(outcome=selected)
        return acp.RequestPermissionResponse(outcome=schema.DeniedOutcome(outcome="cancelled"))
