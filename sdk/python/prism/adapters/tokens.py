"""Writes a model's tokens to the stream of the step that calls the model."""

from __future__ import annotations

from ..agents.attempt import Attempt
from ..agents.session import Session
from ..agents.steps import append
from ..errors import ApiError


async def relay(session: Session, attempt: Attempt, text: str) -> None:
    """Stream `text`, unless the step's own code streams. A refusal does not fail the model call."""
    if text and attempt.relays and not session.external:
        attempt.relayed += text
        try:
            # A token may end with half of a surrogate pair.
            await append(session, attempt, text.encode(errors="replace").decode())
        except ApiError:  # The stream is full, or the step has ended.
            attempt.relays = False
