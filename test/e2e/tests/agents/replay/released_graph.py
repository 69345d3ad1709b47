"""A LangGraph conversation that is upgraded inside a node of its second turn."""

import operator
from typing import Annotated, TypedDict

import prism
from langgraph.graph import START, StateGraph
from prism.langgraph import PrismSaver, invoke
from released_world import mail, replay_again, upgrade


class State(TypedDict):
    turn: int
    notes: Annotated[list[str], operator.add]


def draft(state):
    return {"notes": [mail(f"draft-{state['turn']}")]}


def review(state):
    before = mail(f"review-{state['turn']}")
    if state["turn"] == 2:
        upgrade()
    return {"notes": [before, mail(f"publish-{state['turn']}")]}


@prism.agent
def main():
    builder = StateGraph(State).add_sequence([draft, review]).add_edge(START, "draft")
    graph = builder.compile(checkpointer=PrismSaver())
    turns = [mail(f"turn-{turn}", invoke(graph, {"turn": turn})) for turn in (1, 2, 3)]
    replay_again()
    return turns, graph.get_state({"configurable": {"thread_id": "main"}}).values


main.run()
