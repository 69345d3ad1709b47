"""Restate's side of the benchmark: a handler that runs steps."""

import os
import time
from typing import Any

import restate

service = restate.Service(os.environ["SERVICE"])


async def empty() -> None:
    """A coroutine, because the SDK would move a plain function to another thread."""


async def large_result() -> str:
    return os.urandom(1024).hex()


async def run_steps(context: restate.Context, request: dict[str, Any]) -> list[int]:
    step: Any = large_result if request["kind"] == "large_result" else empty
    times = [time.time_ns()]
    for _ in range(request["steps"]):
        await context.run_typed(request["kind"], step)
        times.append(time.time_ns())
    return times


service.handler()(run_steps)
app = restate.app([service], protocol="bidi")
