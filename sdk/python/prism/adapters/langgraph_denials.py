"""Applies `late_denials` to the messages of a LangChain request."""

from __future__ import annotations

from typing import Any

from langchain_core.messages import AIMessage, BaseMessage, ToolMessage

from ..agents.carried_calls import call_key
from .langgraph_results import load_result
from .langgraph_tasks import TaskScope
from .late_denials import EarlierRuns, ToolResults, prefixed


def correct_denials(scope: TaskScope, messages: list[BaseMessage]) -> list[BaseMessage]:
    """Return the messages to send. The given ones belong to the graph's state, and stay as they are."""
    if not (runs := _earlier_runs(scope)):
        return messages
    results, names = ToolResults[int](), {}
    for index, message in enumerate(messages):
        if isinstance(message, AIMessage):
            names.update({call["id"]: call["name"] for call in message.tool_calls})
            if not message.tool_calls:
                results.add_answer()
        elif isinstance(message, ToolMessage):
            results.add(names.get(message.tool_call_id, message.name), message.tool_call_id, index)

    def content(recorded: Any) -> object:
        """Leave out a message's artifact and a `Command`, which are not for the model."""
        is_loadable = isinstance(recorded, dict) and "value" in recorded and "notes" in recorded
        value = load_result(scope.graph_run.serde, recorded, "") if is_loadable else None
        return value.content if isinstance(value, ToolMessage) else None

    corrected = list(messages)
    for index, text in results.corrections(runs, content).items():
        update = {"content": prefixed(text, messages[index].content, "text")}
        corrected[index] = messages[index].model_copy(update=update)
    return corrected


def _earlier_runs(scope: TaskScope) -> EarlierRuns | None:
    origin, carried = scope.graph_run.origin, scope.session.carried_calls
    if not (origin and carried) or scope.attempt:
        return None
    with scope.graph_run.database.transaction() as database:
        kept, seen = database.undo.calls.unclaimed(origin.thread), database.undo.calls.seen(origin.invocation)
    # `pending` learns of this invocation's calls only at its end.
    return EarlierRuns(
        kept, lambda call: call not in seen and carried.pending.may_have_run(call_key(origin.thread, call))
    )
