"""What the conformance suite needs from each Python framework."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple, Protocol


class Tool(NamedTuple):
    """A tool with the one argument `item`. `policy` has the step options that its author sets."""

    name: str
    function: Callable[[str], Awaitable[str]]
    policy: dict[str, Any]


class Setup(NamedTuple):
    """One version of a program. With `delegate`, the tool `ask` passes its `item` to a second agent."""

    url: str
    instructions: str
    tools: list[Tool]
    delegate: bool


class Reply(NamedTuple):
    """A run's answer, the tokens that the framework reports for it, and the history for the next run."""

    text: str
    tokens: int
    history: Any


Chat = Callable[[Any, str], Awaitable[Reply]]


class Driver(Protocol):
    """Builds an agent as a user of the framework would."""

    # The type of the attribute that holds the history, which starts as an empty list.
    history_hint: Any
    # The exception that the framework raises for an HTTP error. It has a `status_code`.
    provider_error: type[Exception]
    # Whether the framework adds a delegate's tokens to those of the run.
    reports_delegates: bool
    # The label of a model request's step.
    model_label: str

    def tool_label(self, tool: str) -> str:
        """Return the label of a tool call's step."""

    def chat(self, setup: Setup) -> Chat:
        """Return a function of the history and the user's text. Each process calls this once."""
