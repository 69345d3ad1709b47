"""Sleeps, approvals, commands, jobs and sweeps."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Optional

from .actions import Action, Duration, Plan, span

if TYPE_CHECKING:
    from datetime import datetime
    from pathlib import PurePath


class Approval(NamedTuple):
    """A person's decision. It is true only if they approved."""

    id: str
    outcome: Literal["approved", "denied", "expired"]
    by: Optional[str]
    comment: Optional[str]

    def __bool__(self) -> bool:
        return self.outcome == "approved"


class CommandResult(NamedTuple):
    """How a command ended, with the last 256 KiB of each output."""

    exit_code: int
    stdout: str
    stderr: str
    timed_out: bool
    truncated: bool


@Action
def sleep(duration: Duration) -> Plan[None]:
    """Wait for a number of seconds, or a duration such as `30d`."""
    return Plan("sleep", {"for": span(duration)})


@Action
def sleep_until(when: datetime | float) -> Plan[None]:
    """Wait until a time, given with a time zone or in Unix seconds."""
    if not isinstance(when, (int, float)):
        if when.utcoffset() is None:
            raise ValueError(f"{when} has no time zone; set `tzinfo`")
        when = when.timestamp()
    return Plan("sleep", {"until": round(when * 1000)})


@Action
def approval(prompt: str, details: object = None, *, timeout: Duration | None = None) -> Plan[Approval]:
    """Wait for an answer from `prismctl agent approve` or the dashboard."""
    fields: dict[str, object] = {"prompt": prompt, "timeout": span(timeout)}
    if details is not None:
        fields["details"] = details
    return Plan("approval", fields, lambda result: Approval._make(map(result.get, Approval._fields)))


@Action
def command(
    argv: Sequence[str | PurePath],
    *,
    env: Mapping[str, str] | None = None,
    cwd: str | PurePath | None = None,
    timeout: Duration | None = None,
    on_crash: Literal["park", "retry"] = "park",
    max_attempts: int = 3,
    writes: bool = True,
    socket: bool = True,
) -> Plan[CommandResult]:
    """Run a command in the agent's sandbox. Commands run one at a time unless `writes` is false.

    With `socket=False`, the command cannot call Prism as the agent. It still shares the agent's files.
    """
    if isinstance(argv, str):
        raise TypeError('argv must be a list; for a shell command, use ["sh", "-c", TEXT]')
    action: dict[str, Any] = {"argv": argv, "env": env, "cwd": cwd, "timeout": span(timeout)}
    if not socket:
        action["socket"] = False
    return Plan(
        "command",
        action,
        lambda result: CommandResult._make(map(result.get, CommandResult._fields)),
        on_crash=on_crash,
        max_attempts=max_attempts,
        writes=writes,
    )


@Action
def run_job(spec: Mapping[str, Any]) -> Plan[dict[str, Any]]:
    """Submit a job spec and return the finished job's ID, state and results."""
    return Plan("job", dict(spec))


@Action
def run_sweep(spec: Mapping[str, Any]) -> Plan[dict[str, Any]]:
    """Submit a sweep spec and return the finished sweep's ID, state and best trial."""
    return Plan("sweep", dict(spec))
