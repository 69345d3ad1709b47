"""The conversation with LangGraph."""

import asyncio
import os
import time

import prism
from conversation import STYLE, act, converse, is_down
from langchain_core.exceptions import ModelAPIError
from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from outside_world import effect
from prism.adapters import langgraph_errors
from prism.langgraph import PrismSaver, invoke

langgraph_errors.OUTAGE_POLICY = langgraph_errors.OUTAGE_POLICY._replace(initial_interval=0.005)


async def tool(text: str) -> str:
    """Act."""
    return await prism.step(act)(text)


def ask(text: str) -> str:
    """Wait in a thread."""
    prism.approval(text)
    return effect("approved")


async def model(state):
    messages = state["messages"]
    calls = [call["id"] for message in messages for call in getattr(message, "tool_calls", ())]
    assert calls == [message.tool_call_id for message in messages if message.type == "tool"]
    if messages[-1].type == "tool":
        return {"messages": AIMessage(messages[-1].content.partition(":")[0])}
    text = messages[-1].content.split()[1]
    if text == "outage":
        prism.step(effect)("once")
    if is_down(text):
        raise ModelAPIError("unavailable")
    if text == "broken":
        raise KeyError(effect(text))
    if text == "slow":
        await asyncio.to_thread(time.sleep, 2)  # Longer than `idle_after`, and not a step.
    if text == "styles":
        return {"messages": AIMessage(f"{messages[0].content}/{messages[-1].content}/{STYLE}")}
    call = {"name": "ask" if text == "ask" else "tool", "args": {"text": text}, "id": os.urandom(4).hex()}
    return {"messages": AIMessage("", tool_calls=[call])}


@prism.agent
async def main():
    builder = StateGraph(MessagesState).add_node(model).add_node(ToolNode([tool, ask]))
    builder.add_edge(START, "model").add_edge("tools", "model").add_conditional_edges("model", tools_condition)
    graph = builder.compile(checkpointer=PrismSaver())

    async def turn(prompt):
        return (await invoke.aio(graph, {"messages": [prompt]}))["messages"][-1].content

    return await converse(turn)


main.run()
