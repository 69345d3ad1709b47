"""Keeps the prompts and tool calls of a recorded Pydantic AI run as they were, across upgrades."""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass, field

from .._dual import block
from ..agents.attempt import run_step
from ..agents.attribute_records import split_record
from ..agents.pins import BOOKKEEPING
from ..agents.scope import Scope, current
from ..agents.session import Json
from ..errors import UsageError
from .runs import recorded_runs


@dataclass
class Prompt:
    """A run's prompt as the model first saw it."""

    scope: Scope
    text: object
    edited: bool = False
    needs_step: bool = False
    # The step options of the code that started the outermost run. A tool's own do not apply to a delegate.
    step_defaults: Json = field(default_factory=dict)
    # The tools of the recorded calls that the replay has yet to make, by label.
    due_calls: dict[str, str] = field(default_factory=dict)

    def check_calls(self) -> None:
        """Halt if the library refused a recorded call, which would replace its result in the history."""
        for tool in self.due_calls.values():
            self.scope.session.halt(
                f"the recorded run {self.scope.path} called the tool `{tool}`, which is now missing or "
                "rejects the call; keep the tool's name and parameters until a stash drops that run"
            )

    async def record(self) -> None:
        """Wait until the first request: a run that is cancelled earlier would capture no messages."""
        if self.needs_step and current() is self.scope:
            self.needs_step = False
            request = {**self.scope.request("prompt", None, "prompt"), **BOOKKEEPING, "skippable": True}
            await run_step(self.scope, request, lambda: self.text, lambda _: False)


RUN_PROMPT: ContextVar[Prompt | None] = ContextVar("prism_prompt", default=None)


def pin_prompt(parent: Scope, name: str, text: object) -> Prompt:
    """Select a run's fiber. If an upgrade has edited the prompt of a recorded run, use the old one."""
    if not parent.is_ordered() or parent.skippable:
        return Prompt(parent.child(name), text)
    history = parent.session.history
    runs = recorded_runs(history)
    parent.session.guard = runs.guard
    try:
        scope = parent.child(runs.select(name))
    except UsageError as error:
        parent.session.halt(str(error))
    if scope.path != name and parent.turn and parent.session.turn_listeners is not None:
        parent.session.turn_listeners.append(runs.end_turn)
    step = scope.qualify("prompt")
    # Files and images are too large to record. The step still shows which runs overlap.
    prompt = Prompt(scope, text if isinstance(text, str) else None)
    prompt.needs_step = step in history or scope.path not in runs
    if scope.path != name and step in history.sequences:
        prompt.text = split_record(block(scope.session.send("wait", {"steps": [step]})))[0]
        prompt.edited = prompt.text is not None
    return prompt
