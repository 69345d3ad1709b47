"""Restate's side of the benchmark: a handler that runs empty steps."""

import os
import time

import restate

service = restate.Service(os.environ["SERVICE"])


async def empty() -> None:
    """A coroutine, because the SDK would move a plain function to another thread."""


async def run_steps(context: restate.Context, steps: int) -> list[int]:
    times = [time.time_ns()]
    for _ in range(steps):
        await context.run_typed("empty", empty)
        times.append(time.time_ns())
    return times


service.handler()(run_steps)
app = restate.app([service], protocol="bidi")
