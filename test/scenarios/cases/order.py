import asyncio

import prism
from outside import effect


@prism.step
async def rank(place: int, subject: str) -> str:
    effect("rank")
    return f"{place}:{subject}"


@prism.agent
async def order() -> list:
    arrived, ranked = [], []

    async def branch(subject: str) -> None:
        await prism.receive.aio(subject)
        arrived.append(subject)
        ranked.append(await rank(len(arrived), subject))

    await asyncio.gather(*map(branch, "abc"))
    await prism.receive.aio("end")
    return ranked


main = order
