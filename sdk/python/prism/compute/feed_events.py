"""The events of an agent's feed. Tell them apart by `type`, or by their class."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Literal, Union, get_args


@dataclass(frozen=True)
class TextEvent:
    """Text to append to that of the step with this `id`. `offset` is in bytes of UTF-8."""

    id: str
    step: str
    attempt: int
    offset: int
    text: str
    type: Literal["text"] = "text"


@dataclass(frozen=True)
class ResetEvent:
    """Drop the text of the step with this `id`, or without one the text of all steps."""

    id: str | None
    step: str | None
    reason: str
    type: Literal["reset"] = "reset"


@dataclass(frozen=True)
class StepEvent:
    """A step has finished. Its text is whole only if `stream` is `completed`. `error` is a code."""

    id: str
    step: str
    attempt: int | None
    kind: str
    state: str
    stream: str | None
    error: str | None
    approval: str | None
    type: Literal["step"] = "step"


@dataclass(frozen=True)
class ApprovalEvent:
    """An approval is pending until the step event with its `id`. Each connection repeats it."""

    id: str
    step: str
    prompt: str
    details: Any
    expires: int | None
    type: Literal["approval"] = "approval"


@dataclass(frozen=True)
class StateEvent:
    """The agent's state, such as `WAITING` or `PARKED`. Each connection repeats it."""

    state: str
    reason: str | None
    type: Literal["state"] = "state"


@dataclass(frozen=True)
class TurnEvent:
    """A turn has ended. `message` is the ID of the delivery that started it, and `error` is a code."""

    turn: int
    message: str
    state: str
    error: str | None
    type: Literal["turn"] = "turn"


@dataclass(frozen=True)
class EndEvent:
    """The last event. `reason` is `finished`, `deleted` or `unauthenticated`."""

    reason: str
    type: Literal["end"] = "end"


FeedEvent = Union[TextEvent, ResetEvent, StepEvent, ApprovalEvent, StateEvent, TurnEvent, EndEvent]
EVENT_CLASSES: dict[str, type[FeedEvent]] = {kind.type: kind for kind in get_args(FeedEvent)}
