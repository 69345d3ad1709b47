"""Builds the conformance suite's agent with the OpenAI Agents SDK."""

from __future__ import annotations

from typing import Any

import openai
from agents import Agent, Runner, TResponseInputItem, function_tool, set_tracing_disabled
from driver import Chat, Reply, Setup, Tool
from prism.openai_agents import tool_policy
from pydantic import BaseModel

set_tracing_disabled(True)


class Question(BaseModel):
    item: str


class OpenAIDriver:
    history_hint = list[TResponseInputItem]
    provider_error = openai.APIStatusError
    reports_delegates = True
    model_label = "model"

    def __init__(self, model_class: Any, *, stream: bool = False) -> None:
        self._model_class, self._stream = model_class, stream

    def tool_label(self, tool: str) -> str:
        return "tool"

    def chat(self, setup: Setup) -> Chat:
        model = self._model_class("mock", openai.AsyncOpenAI(base_url=setup.url, api_key="unused"))
        tools = [*map(_tool, setup.tools)]
        if setup.delegate:
            listener = (lambda _: None) if self._stream else None
            tools.append(
                Agent("expert", model=model).as_tool("ask", "", parameters=Question, on_stream=listener)
            )
        agent = Agent("chat", instructions=setup.instructions, model=model, tools=tools)

        async def run(history: Any, text: str) -> Reply:
            items = [*history, {"role": "user", "content": text}]
            if self._stream:
                result: Any = Runner.run_streamed(agent, items)
                async for _ in result.stream_events():
                    pass
            else:
                result = await Runner.run(agent, items)
            return Reply(
                result.final_output, result.context_wrapper.usage.total_tokens, result.to_input_list()
            )

        return run


def _tool(tool: Tool) -> Any:
    # By default, the library hides an error's text from the model.
    @tool_policy(**tool.policy)
    @function_tool(name_override=tool.name, failure_error_function=lambda _, error: str(error))
    async def call(item: str) -> str:
        return await tool.function(item)

    return call
