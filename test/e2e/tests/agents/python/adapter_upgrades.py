"""Replays changed programs of both frameworks against a journal in memory."""

import os
import tempfile
import unittest
from contextlib import suppress

import prism
from langgraph.graph import START, StateGraph
from langgraph.types import Command, Send, interrupt
from memory_agent import MemoryAgent
from prism.errors import Stopped
from prism.langgraph import PrismSaver, invoke
from prism.pydantic_ai import PrismDurability
from pydantic_ai import Agent, RunContext, Tool
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel


def model(messages, info):
    if len(messages) > 1:
        return ModelResponse([TextPart("done")])
    return ModelResponse([ToolCallPart("buy", {"item": item}) for item in ("tea", "jam")])


def buy(ctx: RunContext[list], item: str):
    ctx.deps.append(item)


def buy_many(item: str, count: int):
    pass


@prism.step
def mail(text):
    pass


def shop(tool=buy, name="buy", prompt="shop", added=False):
    tools = [Tool(tool, name=name, sequential=True)]
    bot = Agent(FunctionModel(model), name="bot", tools=tools, capabilities=[PrismDurability()])

    async def main():
        cart = []
        with suppress(Exception):
            if added:
                mail((await bot.run("added", deps=[])).output)
            await bot.run(prompt, deps=cart)
        await prism.sleep.aio(0)
        mail(prompt)
        return cart

    return main


def review(node, shape, resume):
    def main():
        builder = StateGraph(str).add_node(node, lambda _: interrupt("?"))
        builder.add_conditional_edges(START, lambda _: Send(node, "") if shape == "send" else node)
        if shape == "subgraph":
            builder = StateGraph(str).add_node("inner", builder.compile()).add_edge(START, "inner")
        graph = builder.compile(checkpointer=PrismSaver())
        invoke(graph, "draft")
        return resume and invoke(graph, Command(resume="yes"))

    return main


class Upgrades(unittest.TestCase):
    def test_deps_survive_a_replay_with_an_edited_prompt(self):
        agent = MemoryAgent()
        self.assertCountEqual(cart := agent.run(shop()), ["tea", "jam"])
        self.assertEqual(agent.run(shop(prompt="edited")), cart)

    def test_a_changed_tool_or_added_run_halts_before_any_step(self):
        agent = MemoryAgent()
        cart, steps = agent.run(shop()), list(agent.steps)
        for changed, text in [(shop(name="order"), "`buy`"), (shop(buy_many), "`buy`"), (shop(added=True), "patched")]:
            self.assertRaisesRegex(Stopped, text, agent.run, changed)
        self.assertEqual((agent.run(shop()), list(agent.steps)), (cart, steps))

    def test_a_renamed_node_halts_until_it_is_restored(self):
        for shape in ("edge", "send", "subgraph"):
            with self.subTest(shape), tempfile.TemporaryDirectory() as os.environ["PRISM_AGENT_DIR"]:
                agent = MemoryAgent()
                agent.run(review("review", shape, False))
                self.assertRaisesRegex(Stopped, "`review`", agent.run, review("check", shape, True))
                self.assertEqual(agent.run(review("review", shape, True)), "yes")


unittest.main()
