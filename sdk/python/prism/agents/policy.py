"""Durations, and the options of a step that Prism enforces."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, TypedDict, Union

from ..errors import UsageError
from .session import Json, Session

if TYPE_CHECKING:
    from datetime import timedelta

Duration = Union[str, float, "timedelta"]

# The options that `prepare` converts.
POLICY_OPTIONS = ("timeout", "backoff", "on_exhausted")
_UNITS = {"ms": 0.001, "": 1, "s": 1, "m": 60, "h": 3600, "d": 86400}


class Backoff(TypedDict, total=False):
    """The delay between attempts. By default it starts at 0.5 seconds and doubles up to 30."""

    initial: Duration
    max: Duration
    factor: float


def span(duration: Duration | None) -> str | float | None:
    """Return a duration as the API takes it: text such as `30s`, or seconds. Negative time is zero."""
    if duration is None or isinstance(duration, str):
        return duration
    return max(duration if isinstance(duration, (int, float)) else duration.total_seconds(), 0)


def seconds(accepted: str | float) -> float:
    """Convert a duration that Prism has accepted."""
    if isinstance(accepted, str):
        return sum(float(n) * _UNITS[unit] for n, unit in re.findall(r"([\d.]+)(ms|[smhd]|)", accepted))
    return accepted


def prepare(session: Session, request: Json) -> None:
    """Convert a request's options to the form that this cluster accepts."""
    for option in POLICY_OPTIONS:
        if (value := request.pop(option, None)) is not None:
            session.require_replay(f"the option `{option}`")
            if option == "backoff" and not isinstance(value, dict):
                raise UsageError(f'invalid backoff {value!r}; use a dict such as {{"initial": "5s"}}')
            request[option] = {k: span(v) for k, v in value.items()} if option == "backoff" else span(value)
    if not session.replays:
        request.pop("preview", None)
    elif request.get("writes") and request["name"] in session.history.sequences:
        request["writes"] = False  # A replayed step need not wait for other writers.
