"""Finds unfinished work that an upgraded graph has no place for. LangGraph would drop it silently."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from langgraph.constants import END
from langgraph.types import Send, StateSnapshot

_TRIGGER, _JOIN, _SENDS = "branch:to:", "join:", "__pregel_tasks"


def missing_parts(graph: Any, saver: Any, state: StateSnapshot) -> Iterator[str]:
    """Describe the nodes and edges that `state` waits for and `graph` lacks."""
    if not hasattr(graph, "nodes") or not (saved := saver.get_tuple(state.config)):
        return
    writes = [(channel, value) for _, channel, value in saved.pending_writes or ()]
    for channel, value in [*saved.checkpoint["channel_values"].items(), *writes]:
        nodes = []
        if channel.startswith(_TRIGGER):
            nodes = [channel.removeprefix(_TRIGGER)]
        elif channel == _SENDS:
            sends = value if isinstance(value, (list, tuple)) else [value]
            nodes = [send.node for send in sends if isinstance(send, Send)]
        elif channel.startswith(_JOIN) and channel not in graph.channels and any(value):
            sources, _, target = channel.removeprefix(_JOIN).rpartition(":")
            yield f"the edge from `{sources}` to `{target}`"
        yield from (f"the node `{node}`" for node in nodes if node != END and node not in graph.nodes)
    for task in state.tasks:
        # If a node calls several graphs, the checkpoint could belong to any of them.
        subgraphs = getattr(graph.nodes.get(task.name), "subgraphs", [])
        if isinstance(task.state, StateSnapshot) and len(subgraphs) == 1:
            yield from missing_parts(subgraphs[0], saver, task.state)
