"""Converts a model's response to and from its record, which is the same with and without streaming."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Any

from agents import Model, ModelResponse
from agents.usage import Usage, _response_usage_to_usage, deserialize_usage, serialize_usage
from openai._models import construct_type
from openai.types.responses import ResponseOutputItem, ResponseStreamEvent

from ..agents.session import Json

# Older versions of the library lack some of these.
_DECISIONS = ("checkpoint_reason", "end_turn")
_OPTIONAL = ("request_id", "raw_usage", *_DECISIONS)
_EMPTY_ITEMS: Json = {
    "message": {"content": []},
    "function_call": {"arguments": ""},
    "reasoning": {"summary": []},
}


def dump_response(response: ModelResponse) -> Json:
    """Return the record of a whole response."""
    output = response._ordered_output() if hasattr(response, "_ordered_output") else response.output
    optional = {name: getattr(response, name, None) for name in _OPTIONAL}
    return _record(response.response_id, output, response.usage, optional)


def dump_stream(last: Any, items: list[Any]) -> Json:
    """Return the record of a stream. Some providers list the items only as they complete."""
    response, control = last.response, getattr(last, "_agents_control", None)
    optional = {name: getattr(control, name, None) for name in _DECISIONS}
    optional.update(request_id=getattr(response, "_request_id", None), model=response.model)
    return _record(response.id, response.output or items, usage_of(response), optional)


def usage_of(response: Any) -> Usage:
    """Return the usage in a streamed response."""
    return _response_usage_to_usage(response.usage) if response.usage else Usage(requests=1)


def _record(id: str | None, output: Any, usage: Usage, optional: Json) -> Json:
    items = [
        item.model_dump(mode="json", by_alias=True, exclude_unset=True, warnings=False) for item in output
    ]
    present = {name: value for name, value in optional.items() if value is not None}
    return {"id": id, "output": items, "usage": serialize_usage(usage), **present}


def load_response(record: Json) -> ModelResponse:
    """Rebuild a whole response. As in the provider's client, nothing is validated."""
    output = [construct_type(type_=ResponseOutputItem, value=item) for item in record["output"]]
    build: Any = getattr(ModelResponse, "_from_provider_output", ModelResponse)
    optional = {name: record[name] for name in _OPTIONAL if name in record}
    response: ModelResponse = build(
        output=output, usage=deserialize_usage(record["usage"]), response_id=record["id"], **optional
    )
    return response


def load_events(record: Json) -> Iterator[Any]:
    """Rebuild a stream, with one delta for each text."""
    numbers = itertools.count()

    def event(kind: str, **fields: object) -> Any:
        value = {"type": f"response.{kind}", "sequence_number": next(numbers), **fields}
        return construct_type(type_=ResponseStreamEvent, value=value)

    head = {"id": record["id"], "object": "response", "model": record.get("model", ""), "tools": []}
    yield event("created", response={**head, "status": "in_progress", "output": []})
    for index, item in enumerate(record["output"]):
        for kind, fields in _item_events(item):
            yield event(kind, output_index=index, **fields)
    usage = {name: record["usage"][name] for name in ("input_tokens", "output_tokens", "total_tokens")}
    usage.update(
        {name: record["usage"][name][0] for name in ("input_tokens_details", "output_tokens_details")}
    )
    last = event(
        "completed", response={**head, "status": "completed", "output": record["output"], "usage": usage}
    )
    last.response._request_id = record.get("request_id")
    decisions = {name: record[name] for name in _DECISIONS if name in record}
    yield Model.with_turn_decision(last, **decisions) if decisions else last


def _item_events(item: Json) -> Iterator[tuple[str, Json]]:
    place = {"item_id": item.get("id")}
    yield "output_item.added", {"item": {**item, **_EMPTY_ITEMS.get(item["type"], {})}}
    if item["type"] == "function_call":
        yield "function_call_arguments.delta", {**place, "delta": item["arguments"]}
        yield "function_call_arguments.done", {**place, "arguments": item["arguments"], "name": item["name"]}
    for index, part in enumerate(item.get("summary") or () if item["type"] == "reasoning" else ()):
        yield "reasoning_summary_text.delta", {**place, "summary_index": index, "delta": part["text"]}
    for index, part in enumerate(item.get("content") or ()):
        inner, field = {**place, "content_index": index}, "refusal" if part["type"] == "refusal" else "text"
        if part["type"] in ("output_text", "reasoning_text", "refusal"):
            yield "content_part.added", {**inner, "part": {**part, field: ""}}
            yield f"{part['type']}.delta", {**inner, "delta": part[field], "logprobs": []}
            yield f"{part['type']}.done", {**inner, field: part[field], "logprobs": []}
            yield "content_part.done", {**inner, "part": part}
    yield "output_item.done", {"item": item}
