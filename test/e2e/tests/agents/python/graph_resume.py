"""A graph that the program resumes after a cancellation, and an operator after each of two failures."""

import asyncio

import prism
from langgraph.graph import START, StateGraph
from outside_world import effect, is_released, kill_once
from prism.langgraph import PrismSaver, invoke


@prism.step
async def interrupted(name: str):
    if not prism.current_step().name.endswith("+"):
        await prism.send.aio(name, "stop")
        await asyncio.Event().wait()


@prism.step(retry_on=())
async def fragile():
    assert is_released("step")


async def node(state):
    prism.step(effect)("once")
    await interrupted(prism.info().name)
    assert is_released("node")
    await fragile()
    return {"done": True}


@prism.agent
async def main():
    graph = StateGraph(dict).add_node(node).add_edge(START, "node").compile(checkpointer=PrismSaver())
    first = asyncio.create_task(invoke.aio(graph, {}))
    await prism.receive.aio()
    first.cancel()
    result = await invoke.aio(graph, None)
    kill_once("end")
    return result["done"]


main.run()
