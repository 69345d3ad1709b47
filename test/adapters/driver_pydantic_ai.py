"""Builds the conformance suite's agent with Pydantic AI."""

from __future__ import annotations

from typing import Any

import pydantic_ai
from driver import Chat, Reply, Setup, Tool
from prism.pydantic_ai import PrismDurability
from pydantic_ai import Agent, ModelHTTPError, ModelMessage, RunContext
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider


class PydanticDriver:
    history_hint = list[ModelMessage]
    provider_error = ModelHTTPError
    reports_delegates = True
    model_label = "model.request"

    def __init__(self, *, stream: bool = False) -> None:
        self._stream = stream

    def tool_label(self, tool: str) -> str:
        return "tool"

    def chat(self, setup: Setup) -> Chat:
        model = OpenAIChatModel("mock", provider=OpenAIProvider(base_url=setup.url, api_key="unused"))
        expert = Agent(model, name="expert", capabilities=[PrismDurability(stream=self._stream)])

        async def ask(ctx: RunContext[None], item: str) -> str:
            return (await expert.run(item, usage=ctx.usage)).output

        agent = Agent(
            model,
            name="chat",
            instructions=setup.instructions,
            tools=[*map(_tool, setup.tools), *([ask] if setup.delegate else [])],
            capabilities=[PrismDurability(stream=self._stream)],
        )

        async def run(history: Any, text: str) -> Reply:
            result = await agent.run(text, message_history=history)
            return Reply(result.output, result.usage.total_tokens, result.all_messages())

        return run


def _tool(tool: Tool) -> pydantic_ai.Tool[None]:
    async def call(item: str) -> str:
        return await tool.function(item)

    return pydantic_ai.Tool(call, name=tool.name, metadata={"prism": tool.policy})
