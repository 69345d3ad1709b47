"""The mock model's answers in the format of OpenAI's Responses API."""

from __future__ import annotations

import json
from typing import Any

Json = dict[str, Any]
_USAGE = {
    "input_tokens": 7,
    "output_tokens": 3,
    "total_tokens": 10,
    "input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0},
    "output_tokens_details": {"reasoning_tokens": 0},
}


def render(number: int, response: Json, stream: bool) -> tuple[str, Json]:
    """Return the body and the headers for a scripted success."""
    output: list[Json] = [
        {"type": "reasoning", "id": f"rs_{number}", "summary": [], "encrypted_content": "x"}
    ]
    if "text" in response:
        part = {"type": "output_text", "text": response["text"], "annotations": []}
        output.append(
            {
                "type": "message",
                "id": f"msg_{number}",
                "role": "assistant",
                "status": "completed",
                "content": [part],
            }
        )
    for index, call in enumerate(response.get("calls", ())):
        ids = {"id": f"fc_{number}_{index}", "call_id": f"call_{number}_{index}"}
        arguments = json.dumps({"item": call["item"]})
        output.append({"type": "function_call", **ids, "name": call["tool"], "arguments": arguments})
    whole = {"id": f"resp_{number}", "object": "response", "model": "mock", "output": output, "usage": _USAGE}
    if not stream:
        return json.dumps({**whole, "status": "completed"}), {}
    place = {"item_id": f"msg_{number}", "output_index": 1, "content_index": 0}
    events = [
        {
            "type": "response.created",
            "response": {**whole, "status": "in_progress", "output": [], "usage": None},
        },
        *(
            {"type": "response.output_text.delta", **place, "delta": each}
            for each in response.get("text", "")
        ),
        *(
            {"type": "response.output_item.done", "output_index": at, "item": it}
            for at, it in enumerate(output)
        ),
        {"type": "response.completed", "response": {**whole, "status": "completed"}},
    ]
    if response.get("ends") == "early":
        events.pop()
    elif code := response.get("fails"):
        failed = {**whole, "status": "failed", "error": {"code": code, "message": "scripted"}}
        events[-1] = {"type": "response.failed", "response": failed}
    return "".join(f"data: {json.dumps(event)}\n\n" for event in events), {
        "Content-Type": "text/event-stream"
    }
