"""One user's conversation. Each message comes from a step that streams it to the page."""

import asyncio
import json
import os
import urllib.request
from typing import Any

import prism
from completions import Message, complete

TURNS_KEPT = 50
REPLIES_PER_TURN = 5
ITEM = {"type": "object", "properties": {"item": {"type": "string"}}, "required": ["item"]}
TOOLS = [
    {"type": "function", "function": {"name": "order", "description": "Buy an item", "parameters": ITEM}}
]


async def show(role: str, text: str) -> Message:
    await prism.stream.aio(text)
    return {"id": prism.current_step().effect_key, "role": role, "content": text}


@prism.step(on_crash="retry")
async def hear(text: str) -> Message:
    return await show("user", text)


@prism.step(on_crash="retry")
async def note(text: str) -> Message:
    return await show("note", text)


@prism.step(on_crash="retry", max_attempts=5)
async def answer(prompt: str, messages: list[Message]) -> Message:
    sent = [{k: v for k, v in old.items() if k != "id"} for old in messages if old["role"] != "note"]
    reply = await complete([{"role": "system", "content": prompt}, *sent], TOOLS, prism.stream.aio)
    return {"id": prism.current_step().effect_key, **reply}


# A crash between the request and its record repeats the request, with the same idempotency key.
@prism.step(on_crash="retry")
async def order(item: str) -> Message:
    headers = {"Content-Type": "application/json", "Idempotency-Key": prism.current_step().effect_key}
    request = urllib.request.Request(os.environ["SHOP_URL"], json.dumps({"item": item}).encode(), headers)
    with await asyncio.to_thread(urllib.request.urlopen, request, timeout=30):
        return await show("tool", f"Ordered {item}.")


async def use_tool(call: Any) -> Message:
    try:
        item = str(json.loads(call["function"]["arguments"])["item"])[:200]
    except (ValueError, KeyError, TypeError):
        result = await note("The order names no item.")
    else:
        approved = await prism.approval.aio(f"Order {item}?", timeout="1d")
        try:
            result = await (order(item) if approved else note("The order was not approved."))
        except prism.StepFailed:
            result = await note("The shop did not confirm the order.")
    return {**result, "role": "tool", "tool_call_id": call["id"]}


async def wait_for_stop(turn_id: str) -> None:
    # A click that arrives after its turn must not stop the next one.
    while (await prism.receive.aio("stop")).body != turn_id:
        pass


async def answer_unless_stopped(messages: list[Message], turn_id: str) -> Message:
    work = asyncio.ensure_future(answer(os.environ["PROMPT"], messages))
    stop = asyncio.ensure_future(wait_for_stop(turn_id))
    await asyncio.wait([work, stop], return_when=asyncio.FIRST_COMPLETED)
    work.cancel()
    stop.cancel()
    await asyncio.gather(work, stop, return_exceptions=True)
    if work.cancelled():
        stop.result()  # Raises if the wait ended for another reason.
        return await note("Stopped.")
    try:
        return work.result()
    except prism.StepFailed:
        return await note("The model is unavailable.")


class Chat(prism.Actor):
    turns: list[list[Message]] = []

    @prism.on_message
    async def say(self, text: str) -> None:
        turn = [await hear(text[:4000])]
        self.turns.append(turn)
        for _ in range(REPLIES_PER_TURN):
            messages = [message for each in self.turns for message in each]
            reply = await answer_unless_stopped(messages, turn[0]["id"])
            turn.append(reply)
            if "tool_calls" not in reply:
                break
            for call in reply["tool_calls"]:
                turn.append(await use_tool(call))
        del self.turns[:-TURNS_KEPT]

    @prism.method
    def stop(self, turn_id: str = "") -> None:
        """Ignore a click that arrives when its turn has ended."""

    @prism.method(read_only=True)
    def history(self) -> list[Message]:
        return [{key: old[key] for key in ("id", "role", "content")} for turn in self.turns for old in turn]


Chat.serve()
