"""Pydantic AI agents that are killed inside a tool call, and again at the end."""

import asyncio
import os

import prism
from outside_world import effect, kill_once
from prism.pydantic_ai import PrismDurability
from pydantic_ai import Agent
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider


async def chunks(messages, info):
    yield effect("streamed")


model = OpenAIChatModel(
    "stand-in", provider=OpenAIProvider(base_url=os.environ["MODEL_URL"], api_key="unused")
)
shop = Agent(model, name="shop", capabilities=[PrismDurability()])
writer = Agent(model, name="writer", capabilities=[PrismDurability()])
speaker = Agent(FunctionModel(stream_function=chunks), name="speaker", capabilities=[PrismDurability()])


@shop.tool_plain
def charge() -> str:
    return effect("charged")


@shop.tool_plain(metadata={"prism": False})
async def confirm() -> str:
    return (await prism.approval.aio("Ship?", timeout=0.05)).outcome


@shop.tool_plain(sequential=True, metadata={"prism": {"on_crash": "retry"}})
def ship() -> str:
    kill_once("tool")
    return effect("shipped")


@prism.agent
async def main():
    prompts = ["tides", "wind"] if prism.info().fence == 1 else ["wind", "tides"]
    runs = await asyncio.gather(*map(writer.run, prompts))
    assert [run.output for run in runs] == [f"Reply to: {prompt}" for prompt in prompts]
    async with speaker.run_stream("Speak") as speech:
        assert await speech.get_output() == "streamed"
    order = await shop.run("Order a book")
    assert len(order.new_messages()) == 4
    kill_once("end")
    return {"output": order.output, "tokens": sum(run.usage.total_tokens for run in (*runs, speech, order))}


main.run()
