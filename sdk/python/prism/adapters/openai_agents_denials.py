"""Applies `late_denials` to the input of an OpenAI Agents SDK request."""

from __future__ import annotations

from typing import Any

from ..agents.scope import Scope
from .late_denials import ToolResults, earlier_runs, prefixed
from .openai_agents_outputs import plain_output


def correct_denials(scope: Scope, input: Any, tools: list[Any]) -> Any:
    """Return the input to send. The given items belong to the program's history, and stay as they are."""
    if isinstance(input, str) or not (runs := earlier_runs(scope)):
        return input
    results, names = ToolResults[int](), {}
    for index, item in enumerate(input):
        if not isinstance(item, dict):
            continue
        if item.get("role") == "assistant":
            results.add_answer()
        elif item.get("type") == "function_call":
            names[item["call_id"]] = [item["name"]]
        elif item.get("type") == "function_call_output":
            # With `previous_response_id`, only the provider has the call that names the tool.
            for name in names.get(item["call_id"]) or [tool.name for tool in tools]:
                results.add(name, item["call_id"], index)
    corrected = list(input)
    for index, text in results.corrections(runs, plain_output).items():
        corrected[index] = {**input[index], "output": prefixed(text, input[index]["output"], "input_text")}
    return corrected
