"""Builds the conformance suite's agent with LangGraph."""

from __future__ import annotations

from typing import Any

import openai
from driver import Chat, Reply, Setup, Tool
from langchain.agents import create_agent
from langchain_core.tools import StructuredTool
from langchain_openai import ChatOpenAI
from prism.langgraph import PrismSaver, invoke


class LangGraphDriver:
    # The thread holds the history.
    history_hint = list[str]
    provider_error = openai.APIStatusError
    reports_delegates = False
    model_label = "model.request"

    def __init__(self, *, stream: bool = False) -> None:
        self._stream = stream

    def tool_label(self, tool: str) -> str:
        return "tool"

    def chat(self, setup: Setup) -> Chat:
        model = ChatOpenAI(model="mock", base_url=setup.url, api_key="unused", max_retries=0)
        expert = create_agent(model)

        async def ask(item: str) -> str:
            """Ask the expert."""
            return (await expert.ainvoke({"messages": [item]}))["messages"][-1].text

        tools = [*map(_tool, setup.tools), *([ask] if setup.delegate else [])]
        graph = create_agent(model, tools, system_prompt=setup.instructions, checkpointer=PrismSaver())

        async def run(history: Any, text: str) -> Reply:
            messages = (await invoke.aio(graph, {"messages": [text]}, stream=self._stream))["messages"]
            start = max(index for index, message in enumerate(messages) if message.type == "human")
            tokens = sum(it.usage_metadata["total_tokens"] for it in messages[start:] if it.type == "ai")
            return Reply(str(messages[-1].text), tokens, history)

        return run


def _tool(tool: Tool) -> StructuredTool:
    async def call(item: str) -> str:
        """Act on an item."""
        return await tool.function(item)

    return StructuredTool.from_function(coroutine=call, name=tool.name, metadata={"prism": tool.policy})
