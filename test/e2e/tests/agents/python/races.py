"""Timeouts, cancellation and handled errors. Each idle stop replays the decisions before it."""

import asyncio

import prism


@prism.step(writes=True)
async def hang() -> None:
    await asyncio.Event().wait()


@prism.step(max_attempts=2, backoff={"initial": "10ms"}, on_exhausted="raise")
async def read(path: str) -> None:
    raise FileNotFoundError(path)


@prism.step(timeout="50ms", on_exhausted="raise")
async def slow() -> None:
    await asyncio.Event().wait()


async def error_of(awaitable) -> str:
    try:
        await awaitable
    except (prism.StepFailed, asyncio.TimeoutError) as error:
        return getattr(error, "type", None) or type(error).__name__
    return "none"


@prism.agent
async def main() -> str:
    with prism.fiber("turn") as turn:
        task = asyncio.create_task(prism.approval.aio("Continue?"))
    seen = [await error_of(asyncio.wait_for(hang(), 0.1))]
    await turn.cancel.aio()
    seen += [
        await error_of(task),
        await error_of(read("notes")),
        await error_of(slow()),
    ]
    seen.append(await error_of(asyncio.wait_for(prism.receive.aio(), 2)))
    message = await asyncio.wait_for(prism.receive.options(name="last").aio(), 3600)
    return " ".join([*seen, message.body])


main.run()
