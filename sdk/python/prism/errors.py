"""Exceptions of the SDK."""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .compute.agents import Delivery


class PrismError(Exception):
    """Base class of the errors that a program may handle."""


class UsageError(PrismError):
    """The program uses the SDK in a way that cannot work or cannot be replayed."""


class ApiError(PrismError):
    """Prism refused a request. `reason` is machine-readable, such as `mailbox_full`.

    `cause` is more specific, if there is one.
    """

    def __init__(
        self, reason: str, message: str, status: int | None = None, cause: str | None = None
    ) -> None:
        super().__init__(reason, message)
        self.reason, self.message, self.status, self.cause = reason, message, status, cause

    def __str__(self) -> str:
        return f"{self.message} ({self.reason})"


class WorkFailed(PrismError):
    """A command, task, job or sandbox did not succeed. `reason` is machine-readable, such as `timeout`."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)
        self.reason, self.message = reason, message

    def __str__(self) -> str:
        return f"{self.message} ({self.reason})"


class AgentBlocked(PrismError):
    """An agent needs an operator. The message or call stays queued, so do not send it again.

    `state` is `PARKED`, `PAUSED` or `FAILED`. To keep waiting, use `delivery.result(wait_if_blocked=True)`.
    """

    def __init__(self, delivery: Delivery, state: str, reason: str | None, message: str | None) -> None:
        super().__init__(delivery, state, reason, message)
        self.delivery, self.state, self.reason, self.message = delivery, state, reason, message

    def __str__(self) -> str:
        cause = ": ".join(filter(None, (self.reason, self.message)))
        return (
            f"agent {self.delivery.agent} is {self.state.lower()}{f' ({cause})' if cause else ''}; "
            f"{self.delivery} stays queued until `prismctl agent resume {self.delivery.agent}`"
        )


class TurnFailed(PrismError):
    """A message or call got no result. `type` names the exception that the agent raised, if any."""

    def __init__(self, agent: str, code: str, message: str, type: str | None = None) -> None:
        super().__init__(agent, code, message)
        self.agent, self.code, self.message, self.type = agent, code, message, type

    def __str__(self) -> str:
        return f"agent {self.agent}: {self.message} ({self.code})"


class StepFailed(PrismError):
    """The journal records an error for a step. Every replay raises it again.

    `type` is the class name of the exception that failed the step, such as `FileNotFoundError`.
    """

    def __init__(self, step: str, code: str, message: str, type: str | None = None) -> None:
        super().__init__(step, code, message)
        self.step, self.code, self.message, self.type = step, code, message, type

    def __str__(self) -> str:
        return f"step {self.step} failed: {self.message}"


class StepTimeout(StepFailed):
    """A step or action reached its timeout."""


class StepCancelled(StepFailed):
    """The program cancelled the step or its fiber."""


class AdoptionConflict(StepFailed):
    """Adopting a fork would lose the actor's own work, or a step needs the files after `prism.adopt`."""


class PermanentError(PrismError):
    """Raise this in a step to fail it without another attempt. The caller gets `StepFailed`."""


class UnrecordableResult(PermanentError):
    """A step's function has returned a value that the journal cannot hold."""


class Cancelled(BaseException):
    """The agent was cancelled. Only steps inside `with prism.cleanup()` can still run."""


class Stopped(BaseException):
    """This process must exit, because another replaced it or the agent was parked."""


def describe(error: BaseException) -> str:
    """Return an exception's type and message, bounded and valid as UTF-8."""
    return f"{type(error).__name__}: {error}"[:4096].encode(errors="replace").decode()


def print_traceback(error: BaseException) -> None:
    """Print an exception to standard error without the SDK's own frames."""
    import traceback

    report, package = traceback.TracebackException.from_exception(error), os.path.dirname(__file__) + os.sep
    report.stack[:] = [frame for frame in report.stack if not frame.filename.startswith(package)]
    sys.stderr.write("".join(report.format()))


def leaves(error: BaseException) -> list[BaseException]:
    """Flatten the exception groups that task groups raise."""
    return [leaf for inner in getattr(error, "exceptions", ()) for leaf in leaves(inner)] or [error]
