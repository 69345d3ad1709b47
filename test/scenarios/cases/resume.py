import asyncio

import prism
from outside import effect


@prism.step
async def build() -> str:
    effect("build")
    return "built"


@prism.step
async def ship() -> str:
    if effect("ship") == 1:
        raise prism.PermanentError("the port is closed")
    return "shipped"


@prism.agent
async def release() -> list:
    built = await build()
    shipped, message = await asyncio.gather(ship(), prism.receive.aio())
    return [built, shipped, message.body]


main = release
