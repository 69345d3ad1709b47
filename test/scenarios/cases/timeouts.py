import asyncio

import prism
from outside import effect


@prism.step(timeout="200ms", on_exhausted="raise")
async def hang() -> None:
    effect("hang")
    await asyncio.sleep(3600)


@prism.step
async def done() -> None:
    effect("done")


async def block() -> None:
    async with prism.fiber("block"):
        await prism.sleep.aio("10ms")
        await prism.receive.aio()


@prism.agent
async def impatient() -> list:
    expired = []
    for name, work in (
        ("step", hang),
        ("wait", lambda: prism.receive.aio(timeout="50ms")),
        ("block", lambda: asyncio.wait_for(block(), 0.2)),
    ):
        try:
            await work()
        except (prism.StepTimeout, asyncio.TimeoutError):
            expired.append(name)
    await done()
    return [*expired, (await prism.receive.aio()).body]


main = impatient
