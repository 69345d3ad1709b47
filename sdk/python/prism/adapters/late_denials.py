"""Corrects the denial of a tool call that a failed or skipped turn has already run.

A framework writes a denial without calling the tool, so Prism first sees it in the next model request.
The correction changes only that request, on which no step's name depends. No tool runs after a denial.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, Generic, NamedTuple, TypeVar

from ..agents.attribute_records import split_record
from ..agents.carried_calls import TURN_SKIPPED, call_key, carried_calls_of
from ..agents.mutations import split_changes
from ..agents.scope import Scope
from ..agents.session import Json

Position = TypeVar("Position")
# Selects the part of a tool step's result that is meant for the model. `None` stands for no such part.
Render = Callable[[Any], object]

_HAS_RUN = "This call already ran in an earlier turn that failed. No denial can undo it."
_MAY_HAVE_RUN = (
    "This call may have run in an earlier turn that an operator skipped. A later denial did not undo it."
)
_PARTIAL = "Its result is not available, and it may not have finished."
# A large result may be the reason why the provider refused the failed turn's request.
_OUTCOME_CHARS_MAX = 4000


class EarlierRuns(NamedTuple):
    """The kept steps of the calls that have not been run again, and a test for those of skipped turns."""

    kept: dict[str, Json]
    may_have_run: Callable[[str], bool]


def earlier_runs(scope: Scope) -> EarlierRuns | None:
    """Return the runs that the actor's state knows of."""
    calls = carried_calls_of(scope)
    return EarlierRuns(calls.unclaimed(), calls.pending.may_have_run) if calls else None


class ToolResults(Generic[Position]):
    """The positions of the tool results in a model request. An ID that is reused means its latest call."""

    def __init__(self) -> None:
        self._positions: dict[tuple[object, object], Position] = {}
        self._unanswered: set[tuple[object, object]] = set()

    def add(self, tool: object, call_id: object, position: Position) -> None:
        """Note the next result."""
        self._positions[tool, call_id] = position
        self._unanswered.add((tool, call_id))

    def add_answer(self) -> None:
        """Note a final answer of the model. Calls that were denied before it still count as pending."""
        self._unanswered.clear()

    def corrections(self, runs: EarlierRuns, render: Render) -> dict[Position, str]:
        """Return the text to put before each result that ignores an earlier run."""
        texts = {}
        for key in self._positions if runs.kept else self._unanswered:
            steps = runs.kept.get(call := call_key(*key), {})
            if any((it.get("error") or {}).get("kind") != TURN_SKIPPED for it in steps.values()):
                texts[self._positions[key]] = f"{_HAS_RUN} {_outcome(steps, render)}"
            elif key in self._unanswered and runs.may_have_run(call):
                texts[self._positions[key]] = _MAY_HAVE_RUN
        return texts


def prefixed(correction: str, content: Any, text_type: str) -> Any:
    """Put a correction before a text, or before a list of parts whose text parts have this type."""
    if isinstance(content, list):
        return [{"type": text_type, "text": correction}, *content]
    return f"{correction}\n\n{content}"


def _outcome(steps: Json, render: Render) -> str:
    """Describe the tool's own step. The results of other steps, such as a login, are not for the model."""
    own = [step for name, step in steps.items() if name.startswith("/tool:") and name.count("/") == 1]
    if not own:
        return _PARTIAL
    step = own[-1]
    if step["state"] == "FAILED":
        return f"Its error: {step['error']['message'][:_OUTCOME_CHARS_MAX]}"
    result = render(split_changes(step["name"], split_record(step)[0])[0])
    if result is None:
        return _PARTIAL
    text = json.dumps(result, ensure_ascii=False)
    return f"Its result: {text[:_OUTCOME_CHARS_MAX]}{'...' if len(text) > _OUTCOME_CHARS_MAX else ''}"
