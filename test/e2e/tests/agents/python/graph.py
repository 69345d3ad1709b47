"""A graph that is killed inside a node in each of two turns, and again at the end."""

import operator
import os
from typing import Annotated, TypedDict

import prism
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt
from model import ask
from openai import OpenAI
from outside_world import kill_once
from prism.langgraph import PrismSaver, invoke


class State(TypedDict):
    topic: str
    notes: Annotated[list[str], operator.add]


@prism.step
def nonce() -> str:
    return os.urandom(8).hex()


def plan(state):
    """Only the checkpointer protects this model call."""
    client = OpenAI(base_url=os.environ["MODEL_URL"], api_key="unused")
    reply = client.chat.completions.create(
        model="stand-in", messages=[{"role": "user", "content": state["topic"]}]
    )
    return {"notes": [reply.choices[0].message.content]}


def draft(state):
    return {"notes": [ask(nonce())]}


def review(state):
    before = ask(nonce())
    kill_once(state["topic"])
    assert interrupt("Continue?") == "yes"
    return {"notes": [before, ask(nonce())]}


@prism.agent
async def main():
    builder = StateGraph(State).add_sequence([plan, draft, review]).add_edge(START, "plan")
    graph = builder.compile(checkpointer=PrismSaver())
    assert invoke(graph, {"topic": "tides"})["__interrupt__"][0].value == "Continue?"
    first = invoke(graph, Command(resume="yes"))
    await invoke.aio(graph, {"topic": "wind"})
    second = await invoke.aio(graph, Command(resume="yes"))
    kill_once("end")
    return [len(set(turn["notes"])) for turn in (first, second)]


main.run()
