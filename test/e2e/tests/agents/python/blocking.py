"""A plain step blocks the event loop right after a replay, while another task has an open step."""

import asyncio

import prism


@prism.step
def note() -> None:
    pass


async def first() -> None:
    await prism.receive.aio(subject="first")
    note()
    prism.send(prism.info().name, None, subject="second")


@prism.agent
async def main() -> None:
    await asyncio.gather(first(), prism.receive.aio(subject="second"))


main.run()
