"""Streams a reply from the OpenAI-compatible endpoint at MODEL_URL."""

import asyncio
import json
import os
import urllib.request
from collections.abc import Awaitable, Callable
from typing import Any

Message = dict[str, Any]


async def complete(
    messages: list[Message], tools: list[Any], on_text: Callable[[str], Awaitable[None]]
) -> Message:
    body = {"model": os.environ["MODEL"], "messages": messages, "tools": tools, "stream": True}
    url = os.environ["MODEL_URL"].rstrip("/") + "/chat/completions"
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    if key := os.environ.get("MODEL_KEY"):
        # urllib would pass an ordinary header on to the target of a redirect.
        request.add_unredirected_header("Authorization", f"Bearer {key}")
    response = await asyncio.to_thread(urllib.request.urlopen, request, timeout=120)
    reply: Message = {"role": "assistant", "content": ""}
    try:
        while line := await asyncio.to_thread(response.readline):
            if not line.startswith(b"data:"):
                continue
            if line[5:].strip() == b"[DONE]":
                return reply
            for choice in json.loads(line[5:])["choices"]:
                add_tool_calls(reply, choice["delta"].get("tool_calls") or [])
                if text := choice["delta"].get("content"):
                    reply["content"] += text
                    await on_text(text)
    finally:
        # After a cancellation, `close` waits for the thread that is still reading.
        asyncio.get_running_loop().run_in_executor(None, response.close)
    raise ConnectionError("the model's reply ended early")


def add_tool_calls(reply: Message, parts: list[Any]) -> None:
    for part in parts:
        calls = reply.setdefault("tool_calls", [])
        if part["index"] == len(calls):
            calls.append({"id": part["id"], "type": "function", "function": {"name": "", "arguments": ""}})
        for field in ("name", "arguments"):
            calls[part["index"]]["function"][field] += part.get("function", {}).get(field) or ""
