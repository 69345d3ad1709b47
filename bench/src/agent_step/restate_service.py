"""Restate's side of the benchmark: a handler that runs steps."""

import os
import time
from typing import Any

import restate

RANDOM_TEXT = os.urandom(4096).hex()
service = restate.Service(os.environ["SERVICE"])


def unique_text(size: int) -> str:
    """Return a new text, without the time that so many random bytes would add to the step."""
    return f"{time.time_ns():016x}{RANDOM_TEXT[16:size]}"


async def empty() -> None:
    """A coroutine, because the SDK would move a plain function to another thread."""


async def result_2_kib() -> str:
    return unique_text(2048)


async def result_8_kib() -> str:
    return unique_text(8192)


async def run_steps(context: restate.Context, request: dict[str, Any]) -> list[int]:
    step = globals()[request["kind"]]
    times = [time.time_ns()]
    for _ in range(request["steps"]):
        await context.run_typed(request["kind"], step)
        times.append(time.time_ns())
    return times


service.handler()(run_steps)
app = restate.app([service], protocol="bidi")
