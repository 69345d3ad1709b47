"""Lets a graph continue after a provider outage, a failed tool or a cancelled turn."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from langchain_core.messages import AIMessage, ToolMessage
from langgraph.constants import END
from langgraph.prebuilt.tool_node import ToolInvocationError, ToolNode
from langgraph.pregel import NodeBuilder
from langgraph.pregel._loop import PregelLoop
from langgraph.types import RetryPolicy

from ..errors import PrismError, StepFailed, StepTimeout, describe
from .langgraph_tasks import GraphRun
from .provider_errors import is_permanent

# For the outages that no step retries. These attempts span two minutes.
OUTAGE_POLICY = RetryPolicy(initial_interval=0.5, max_interval=30, max_attempts=10, jitter=False)
_INTERRUPTED = "The tool call was interrupted before it returned a result. It may have taken effect."
_FATAL_KINDS = (None, "PermanentError", "UnrecordableResult", "UsageError")
_CLOSER = "prism_close_tool_calls"


class _NoSave:
    """A finished future, for blocking and async code."""

    def result(self) -> None:
        pass

    def __await__(self) -> Iterator[None]:
        return iter(())


# A subgraph inherits the durability `sync`, and waits for this future even if it has no checkpointer.
PregelLoop._put_checkpoint_fut = _NoSave()  # type: ignore[assignment]


def _is_outage(error: Exception) -> bool:
    """Recognize only errors of model clients, because a retry repeats the node's other effects."""
    if hasattr(error, "prism_attempted") or is_permanent(error):
        return False
    kinds = {kind.__name__ for kind in type(error).__mro__}
    is_client_error = not kinds.isdisjoint(("APIStatusError", "APIConnectionError"))
    return is_client_error or getattr(error, "is_retryable", False) is True


def _report_to_model(error: Exception) -> str:
    if isinstance(error, ToolInvocationError):
        return error.message
    if isinstance(error, StepFailed) and error.type not in _FATAL_KINDS:
        return error.message
    if isinstance(error, StepTimeout) and error.step.rpartition("/")[2].startswith("tool:"):
        return error.message
    if isinstance(error, PrismError):
        raise error
    return describe(error)


def with_defaults(graph: Any, run: GraphRun) -> Any:
    """Add error handling to the nodes that have none of their own."""
    default = vars(ToolNode([])).get("_handle_tool_errors")
    for each in [graph, *(subgraph for _, subgraph in graph.get_subgraphs(recurse=True))]:
        for name, node in getattr(each, "nodes", {}).items():
            if isinstance(node.bound, ToolNode):
                run.tool_nodes.add(name)
                if vars(node.bound).get("_handle_tool_errors") is default:
                    node.bound._handle_tool_errors = _report_to_model

    def retry_on(error: Exception) -> bool:
        run.retries += _is_outage(error)
        return _is_outage(error)

    policy = OUTAGE_POLICY._replace(retry_on=retry_on)
    return graph if graph.retry_policy else graph.copy({"retry_policy": [policy]})


def close_tool_calls(graph: Any, config: Any, input: Any) -> None:
    """Answer the calls that an unfinished turn left open. Providers refuse a history with such calls."""
    state = graph.get_state(config)
    channels = state.values if isinstance(state.values, dict) else {"__root__": state.values}
    for channel, messages in channels.items():
        if not isinstance(messages, list) or not (turn := _last_tool_turn(messages)):
            continue
        given = input.get(channel) if isinstance(input, dict) else input
        answered = set(map(_answers, [*turn, *(given if isinstance(given, list) else [given])]))
        closing = [
            ToolMessage(_INTERRUPTED, tool_call_id=call["id"], name=call["name"], status="error")
            for call in turn[0].tool_calls
            if call["id"] not in answered
        ]
        if state.tasks:
            # This keeps the results of finished tasks, which a new input would discard.
            graph.update_state(config, None, as_node=END)
        if closing:
            # An update in the name of a real node would run that node's edges.
            closer = NodeBuilder().subscribe_only(channel).write_to(channel).build()
            replaces = type(graph.channels[channel]).__name__ == "LastValue"
            graph.copy({"nodes": {**graph.nodes, _CLOSER: closer}}).update_state(
                config, messages + closing if replaces else closing, as_node=_CLOSER
            )


def _answers(message: Any) -> object:
    return (
        message.get("tool_call_id") if isinstance(message, dict) else getattr(message, "tool_call_id", None)
    )


def _last_tool_turn(messages: list[Any]) -> list[Any]:
    """Return the model's last message and its answers, if the history ends with tool calls."""
    for index in reversed(range(len(messages))):
        if not _answers(message := messages[index]):
            return messages[index:] if isinstance(message, AIMessage) and message.tool_calls else []
    return []
