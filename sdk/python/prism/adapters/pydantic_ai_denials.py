"""Applies `late_denials` to the messages of a Pydantic AI request."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from pydantic_ai.messages import ModelMessage, ModelResponse, ToolReturnPart

from ..agents.scope import Scope
from .late_denials import ToolResults, earlier_runs


def correct_denials(scope: Scope, messages: list[ModelMessage]) -> list[ModelMessage]:
    """Return the messages to send. The given ones belong to the program's history, and stay as they are."""
    if not (runs := earlier_runs(scope)):
        return messages
    results = ToolResults[tuple[int, int]]()
    for index, message in enumerate(messages):
        if isinstance(message, ModelResponse) and not message.tool_calls:
            results.add_answer()
        for number, part in enumerate(message.parts):
            if isinstance(part, ToolReturnPart):
                results.add(part.tool_name, part.tool_call_id, (index, number))
    corrected: list[Any] = list(messages)
    for (index, number), text in results.corrections(runs, _return_value).items():
        parts = list(corrected[index].parts)
        content = parts[number].content
        content = f"{text}\n\n{content}" if isinstance(content, str) else [text, content]
        parts[number] = replace(parts[number], content=content)
        corrected[index] = replace(corrected[index], parts=parts)
    return corrected


def _return_value(recorded: Any) -> object:
    """Leave out the metadata of a `ToolReturn`. An operator's result is not in the library's format."""
    if not (isinstance(recorded, dict) and "kind" in recorded):
        return recorded
    result: Any = recorded.get("result", recorded.get("message"))
    is_wrapped = isinstance(result, dict) and result.get("kind") == "tool-return"
    return result.get("return_value") if is_wrapped else result
