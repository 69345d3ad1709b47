"""The outcomes of a call, as the program sees them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Literal, Optional, get_args

from ..errors import StepFailed

ErrorCode = Literal[
    "failed",
    "rejected",
    "canceled",
    "timeout",
    "abandoned",
    "unreachable",
    "untrusted",
    "denied",
    "refused",
    "unsupported",
    "task_not_found",
    "too_large",
    "peer_error",
]
ERROR_CODES = get_args(ErrorCode)


class A2AError(StepFailed):
    """A call got no reply. `code` gives the reason, and `task` is the remote task's ID if it is known."""

    def __init__(self, step: str, code: str, message: str, task: str | None = None) -> None:
        super().__init__(step, code, message, "A2AError")
        self.task = task

    def __str__(self) -> str:
        return f"{self.message} ({self.code})"


@dataclass(frozen=True)
class A2AReply:
    """A remote agent's result or question. `task` is `None` if it answered with a plain message."""

    state: Literal["completed", "input_required", "auth_required"]
    task: Optional[str]
    context: Optional[str]
    # The parts of the direct reply, or of the task's status message.
    message: list[dict[str, Any]]
    artifacts: list[dict[str, Any]]

    @property
    def needs_input(self) -> bool:
        """Whether the task waits for an answer, or for someone to log in."""
        return self.state != "completed"

    @property
    def parts(self) -> list[dict[str, Any]]:
        """The A2A parts of a completed task's artifacts, or else those of the message."""
        return [part for group in self._groups() for part in group]

    @property
    def text(self) -> str:
        """The text of `parts`, with a newline between artifacts."""
        texts = ("".join(part.get("text") or "" for part in group) for group in self._groups())
        return "\n".join(filter(None, texts))

    @property
    def data(self) -> Any:
        """The JSON value of the first data part, or `None`."""
        return next((part["data"] for part in self.parts if "data" in part), None)

    def _groups(self) -> list[list[dict[str, Any]]]:
        if self.artifacts and not self.needs_input:
            return [artifact.get("parts") or [] for artifact in self.artifacts]
        return [self.message]
