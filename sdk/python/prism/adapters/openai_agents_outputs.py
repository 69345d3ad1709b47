"""Converts a tool's output to and from its record. The model must get the same text from both."""

from __future__ import annotations

import json
import typing
from contextlib import suppress
from typing import Any

from agents import FunctionTool, ToolOutputFileContent, ToolOutputImage, ToolOutputText
from pydantic_core import to_jsonable_python

from .._json import dumps, restore_recorded, store
from ..agents.session import Json

_RESERVED = "$prism.tool"
_CONTENTS = (ToolOutputText, ToolOutputImage, ToolOutputFileContent)


def dump_output(tool: FunctionTool, output: Any, details: Json) -> Any:
    """Return plain JSON as it is, so that an operator's `resume --result` has the same form."""
    if isinstance(output, _CONTENTS):
        output = _content(output)
    elif isinstance(output, (list, tuple)) and any(isinstance(part, _CONTENTS) for part in output):
        output = [_content(part) for part in output]
    record = {name: value for name, value in details.items() if value}
    if not _is_json(output):
        with suppress(TypeError, ValueError):
            if (hint := _return_hint(tool)) is not Any:
                record["typed"] = store(hint, output)
        has_schema = getattr(tool, "output_json_schema", None)
        output = to_jsonable_python(output, by_alias=True) if has_schema else _text(output)
    if record or (isinstance(output, dict) and _RESERVED in output):
        return {_RESERVED: record, "output": output}
    return output


def load_output(tool: FunctionTool, recorded: Any) -> tuple[Any, Json]:
    """Return the output and its details. An object that the return hint cannot rebuild becomes its text."""
    if not (isinstance(recorded, dict) and _RESERVED in recorded):
        return recorded, {}
    details = recorded[_RESERVED]
    if "typed" in details and (hint := _return_hint(tool)) is not Any:
        with suppress(TypeError, ValueError):
            output = restore_recorded(hint, details["typed"])
            # The text of a rebuilt object can differ, as that of a set does in another process.
            if not isinstance(recorded["output"], str) or _text(output) == recorded["output"]:
                return output, details
    return recorded["output"], details


def plain_output(recorded: Any) -> Any:
    """Return the output as JSON, without its details."""
    return recorded["output"] if isinstance(recorded, dict) and _RESERVED in recorded else recorded


def _content(part: Any) -> Any:
    return part.model_dump(mode="json", exclude_none=True) if isinstance(part, _CONTENTS) else part


def _text(output: object) -> str:
    return str(output).encode(errors="replace").decode()


def _is_json(output: object) -> bool:
    """Equality alone would take an enumeration for its value."""
    with suppress(TypeError, ValueError):
        return repr(json.loads(dumps(output))) == repr(output)
    return False


def _return_hint(tool: FunctionTool) -> Any:
    if agent := tool._agent_instance:
        return agent.output_type or Any
    with suppress(AttributeError, NameError, TypeError):
        return typing.get_type_hints(tool.__wrapped__).get("return", Any)
    return Any
