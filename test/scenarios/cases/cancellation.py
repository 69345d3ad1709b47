import asyncio

import prism
from outside import effect


@prism.step
async def hold(room: int) -> None:
    effect("hold")


@prism.step
async def free(room: int) -> None:
    effect("free")


async def book(room: int) -> None:
    await hold(room)
    try:
        await prism.receive.aio(f"confirm-{room}")
    finally:
        with prism.cleanup():
            await prism.sleep.aio(room / 10)
            await free(room)
    await hold(-room)


@prism.agent
async def bookings() -> None:
    await asyncio.gather(book(1), book(2))


main = bookings
